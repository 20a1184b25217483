"""abc326_d: the output is Yes and a grid, or No.

Each row and each column has A, B and C once, and its first letter is the given one.
"""

from checker_prelude import Answer, NoSolution, Reader, check_single_case, require


def check(case: Reader, answer: Answer) -> None:
    size = case.integer()
    row_starts, column_starts = case.word(), case.word()
    if answer.skip(b"No"):
        raise NoSolution
    require(answer.skip(b"Yes"), "the answer starts with neither Yes nor No")
    rows = [answer.word() for _ in range(size)]

    require(all(len(row) == size for row in rows), "a row does not have N characters")
    check_lines("row", rows, row_starts)
    check_lines("column", ["".join(column) for column in zip(*rows)], column_starts)


def check_lines(kind: str, lines: "list[str]", starts: str) -> None:
    for number, (line, start) in enumerate(zip(lines, starts), 1):
        letters = line.replace(".", "")
        require(sorted(letters) == ["A", "B", "C"], f"the letters of {kind} {number} are not A, B and C")
        require(letters[0] == start, f"the first letter of {kind} {number} is not {start}")


check_single_case(check, keeps_case=True)
