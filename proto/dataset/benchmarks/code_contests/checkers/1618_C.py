"""1618_C: an answer is a number that divides exactly one of any two adjacent elements, or 0."""

from checker_prelude import Answer, Input, NoSolution, Reader, check_cases, require


def check(case: Reader, answer: Answer) -> None:
    values = case.integers(case.integer())
    divisor = answer.integer()
    if divisor == 0:
        raise NoSolution

    require(divisor >= 1, "d is negative")
    answer.forbid([divisor] if divisor > 10**18 else [], "{} is greater than 10^18")

    are_red = [value % divisor == 0 for value in values]
    alternates = all(is_red != is_next_red for is_red, is_next_red in zip(are_red, are_red[1:]))
    require(alternates, "two adjacent elements have the same color")


def validate(test: Input) -> None:
    for _ in test.cases(1000):
        test.array("a_i", test.integer("n", 2, 100), 1, 10**18)


check_cases(check, validate)
