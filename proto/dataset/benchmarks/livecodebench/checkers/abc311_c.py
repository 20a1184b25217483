"""abc311_c: the output is the length of a directed cycle, and its vertices in order."""

from checker_prelude import Answer, Reader, check_single_case, require


def check(case: Reader, answer: Answer) -> None:
    size = case.integer()
    successors = case.integers(size)
    cycle = answer.integers(answer.count())

    require(len(cycle) >= 2, "the cycle has fewer than two vertices")
    require(all(1 <= vertex <= size for vertex in cycle), "a vertex is not between 1 and N")
    require(len(set(cycle)) == len(cycle), "the cycle visits a vertex twice")

    targets = [successors[vertex - 1] for vertex in cycle]
    require(targets == cycle[1:] + cycle[:1], "the cycle uses an edge that is not in the graph")


check_single_case(check, keeps_case=True)
