"""1622_E: an answer is a permutation of the points that puts the results farthest from the expectations."""

from checker_prelude import Answer, Input, Reader, check_cases, is_permutation, require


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


def validate(test: Input) -> None:
    for _ in test.cases(10**4):
        student_count, question_count = test.row(n=(1, 10), m=(1, 10**4))
        test.array("x_i", student_count, 0, question_count * (question_count + 1) // 2)
        for _ in range(student_count):
            test.word("s_i", b"01", question_count, question_count)
        test.add_to_total("m", question_count, 10**4)


check_cases(check, validate)
