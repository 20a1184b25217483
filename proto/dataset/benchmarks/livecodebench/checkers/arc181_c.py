"""arc181_c: the output is a binary grid whose rows increase in the order P, and columns in the order Q."""

from checker_prelude import Answer, Reader, check_single_case, require


def check(case: Reader, answer: Answer) -> None:
    size = case.integer()
    row_order = case.integers(size)
    column_order = case.integers(size)
    rows = [answer.word() for _ in range(size)]

    require(all(len(row) == size for row in rows), "a row does not have N characters")
    require(set("".join(rows)) <= {"0", "1"}, "a character is neither 0 nor 1")
    check_order("row", rows, row_order)
    check_order("column", ["".join(column) for column in zip(*rows)], column_order)


def check_order(kind: str, lines: "list[str]", order: "list[int]") -> None:
    for first, second in zip(order, order[1:]):
        require(lines[first - 1] < lines[second - 1], f"{kind} {first} is not less than {kind} {second}")


check_single_case(check, keeps_case=True)
