"""1618_A: an answer is three positive numbers, in any order, whose seven subset sums are the given ones."""

from checker_prelude import Answer, Input, Reader, check_cases


def check(case: Reader, answer: Answer) -> None:
    missing_sums = case.integers(7)
    a, b, c = answer.integers(3)

    for total in (a, b, c, a + b, a + c, b + c, a + b + c):
        if total in missing_sums:
            missing_sums.remove(total)
    answer.forbid(missing_sums, "the sums of the subsequences lack {}")
    answer.forbid([value for value in (a, b, c) if value < 1], "{} is not positive")


def validate(test: Input) -> None:
    for _ in test.cases(5000):
        sums = test.array("b_i", 7, 1, 10**9)
        test.require(sums == sorted(sums), "the b_i are not sorted")
        a, b, c = sums[0], sums[1], sums[6] - sums[0] - sums[1]
        test.require(sums == sorted((a, b, c, a + b, a + c, b + c, a + b + c)), "no array has the sums b_i")


check_cases(check, validate)
