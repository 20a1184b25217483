"""abc366_g: the output is Yes and a label for each vertex, or No.

The labels of each vertex's neighbours have the XOR 0.
"""

from checker_prelude import Answer, NoSolution, Reader, check_single_case, require


def check(case: Reader, answer: Answer) -> None:
    size, edge_count = case.integers(2)
    edges = case.rows(edge_count, 2)
    if answer.skip(b"No"):
        raise NoSolution
    require(answer.skip(b"Yes"), "the answer starts with neither Yes nor No")
    labels = answer.integers(size)

    require(all(1 <= label < 2**60 for label in labels), "a label is not between 1 and 2^60 - 1")

    totals = [0] * size
    for first, second in edges:
        totals[first - 1] ^= labels[second - 1]
        totals[second - 1] ^= labels[first - 1]
    for vertex, total in enumerate(totals, 1):
        require(total == 0, f"the neighbours of vertex {vertex} have the XOR {total}, not 0")


check_single_case(check, keeps_case=True)
