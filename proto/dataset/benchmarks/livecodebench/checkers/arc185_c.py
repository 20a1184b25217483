"""arc185_c: the output is three increasing positions whose values have the sum X, or -1."""

from checker_prelude import Answer, NoSolution, Reader, check_single_case, require


def check(case: Reader, answer: Answer) -> None:
    size, wanted = case.integers(2)
    # Of up to a million values, only three have to be parsed.
    values = case.take(size)
    if answer.skip(b"-1"):
        raise NoSolution
    first, second, third = answer.integers(3)

    require(1 <= first < second < third <= size, "the positions do not satisfy 1 <= i < j < k <= N")

    total = sum(int(values[position - 1]) for position in (first, second, third))
    require(total == wanted, f"the sum is {total}, not {wanted}")


check_single_case(check, keeps_case=True)
