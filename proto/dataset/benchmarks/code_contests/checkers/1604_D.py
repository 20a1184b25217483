"""1604_D: an answer is an n from 1 to 2e18 for which n mod x equals y mod n."""

from checker_prelude import Answer, Reader, check_cases, require, require_legal


def check(case: Reader, answer: Answer) -> None:
    x, y = case.integers(2)
    n = answer.integer()

    require_legal(x >= 1)
    require(1 <= n <= 2 * 10**18, "n is not between 1 and 2 * 10^18")
    require(n % x == y % n, "n mod x differs from y mod n")


check_cases(check)
