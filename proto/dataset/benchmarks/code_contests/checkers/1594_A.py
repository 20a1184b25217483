"""1594_A: an answer is a range of at least two integers that add up to n."""

from checker_prelude import Answer, Input, Reader, check_cases, require


def check(case: Reader, answer: Answer) -> None:
    total = case.integer()
    left, right = answer.integers(2)

    require(left < right, "l is not less than r")
    require((left + right) * (right - left + 1) == 2 * total, "the integers from l to r do not add up to n")
    answer.forbid([end for end in (left, right) if abs(end) > 10**18], "{} is not between -10^18 and 10^18")


def validate(test: Input) -> None:
    for _ in test.cases(10**4):
        test.integer("n", 1, 10**18)


check_cases(check, validate)
