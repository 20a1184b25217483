"""1622_E: an answer is a permutation of the points that puts the results farthest from the expectations."""

from checker_prelude import Answer, Reader, check_cases, is_permutation, require


def check(case: Reader, answer: Answer) -> None:
    student_count, question_count = case.integers(2)
    expectations = case.integers(student_count)
    sheets = [case.word() for _ in expectations]
    points = answer.integers(question_count)

    require(is_permutation(points), "the points are not a permutation of 1 to m")

    surprise = 0
    for expectation, sheet in zip(expectations, sheets):
        result = sum(worth for worth, mark in zip(points, sheet) if mark == "1")
        surprise += abs(expectation - result)
    answer.maximize(surprise, "the surprise value")


check_cases(check)
