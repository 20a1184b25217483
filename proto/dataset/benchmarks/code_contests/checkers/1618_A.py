"""1618_A: an answer is three positive numbers, in any order, whose seven subset sums are the given ones."""

from checker_prelude import Answer, Reader, check_cases


def check(case: Reader, answer: Answer) -> None:
    missing_sums = case.integers(7)
    a, b, c = answer.integers(3)

    for total in (a, b, c, a + b, a + c, b + c, a + b + c):
        if total in missing_sums:
            missing_sums.remove(total)
    answer.forbid(missing_sums, "the sums of the subsequences lack {}")
    answer.forbid([value for value in (a, b, c) if value < 1], "{} is not positive")


check_cases(check)
