"""abc343_a: the output is an integer from 0 to 9 other than A + B."""

from checker_prelude import Answer, Reader, check_single_case, require


def check(case: Reader, answer: Answer) -> None:
    total = sum(case.integers(2))
    digit = answer.integer()

    require(0 <= digit <= 9, "the number is not between 0 and 9")
    require(digit != total, "the number equals A + B")


check_single_case(check, keeps_case=True)
