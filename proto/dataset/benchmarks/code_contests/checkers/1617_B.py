"""1617_B: an answer is three different positive numbers that add up to n, the last the GCD of the others."""

from math import gcd

from checker_prelude import Answer, Reader, check_cases, require


def check(case: Reader, answer: Answer) -> None:
    total = case.integer()
    a, b, c = answer.integers(3)

    require(min(a, b, c) >= 1, "a number is not positive")
    require(len({a, b, c}) == 3, "the numbers are not distinct")
    require(a + b + c == total, "the numbers do not add up to n")
    require(gcd(a, b) == c, "c is not the greatest common divisor of a and b")


check_cases(check)
