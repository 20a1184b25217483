"""abc335_d: the output is a grid with T at its centre, whose other cells form a path numbered from 1."""

from checker_prelude import Answer, Reader, check_single_case, is_permutation, require


def check(case: Reader, answer: Answer) -> None:
    size = case.integer()
    centre = size * size // 2
    parts = answer.integers(centre)
    centre_word = answer.word()
    parts += answer.integers(centre)

    require(centre_word == "T", "the centre is not T")
    require(is_permutation(parts), "the parts are not a permutation of 1 to N^2 - 1")

    cells = [divmod(index, size) for index in range(size * size) if index != centre]
    path = [cell for _, cell in sorted(zip(parts, cells))]
    for part, ((row, column), (next_row, next_column)) in enumerate(zip(path, path[1:]), 1):
        distance = abs(row - next_row) + abs(column - next_column)
        require(distance == 1, f"parts {part} and {part + 1} are not adjacent")


check_single_case(check, keeps_case=True)
