"""1617_B: an answer is three different positive numbers that add up to n, the last the GCD of the others."""

from math import gcd

from checker_prelude import Answer, Input, Reader, check_cases, require


def check(case: Reader, answer: Answer) -> None:
    total = case.integer()
    a, b, c = answer.integers(3)

    require(min(a, b, c) >= 1, "a number is not positive")
    require(len({a, b, c}) == 3, "the numbers are not distinct")
    require(a + b + c == total, "the numbers do not add up to n")
    require(gcd(a, b) == c, "c is not the greatest common divisor of a and b")


def validate(test: Input) -> None:
    for _ in test.cases(10**5):
        test.integer("n", 10, 10**9)


check_cases(check, validate)
