"""1604_D: an answer is an n from 1 to 2e18 for which n mod x equals y mod n."""

from checker_prelude import Answer, Input, Reader, check_cases, require, require_legal


def check(case: Reader, answer: Answer) -> None:
    x, y = case.integers(2)
    n = answer.integer()

    require_legal(x >= 1)
    require(1 <= n <= 2 * 10**18, "n is not between 1 and 2 * 10^18")
    require(n % x == y % n, "n mod x differs from y mod n")


def validate(test: Input) -> None:
    for _ in test.cases(10**5):
        x, y = test.row(x=(2, 10**9), y=(2, 10**9))
        test.require(x % 2 == 0 and y % 2 == 0, "x or y is odd")


check_cases(check, validate)
