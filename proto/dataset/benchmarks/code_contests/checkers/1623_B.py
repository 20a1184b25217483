"""1623_B: an answer lists the ranges in any order, each with the number that splits it into given ranges."""

from checker_prelude import Answer, Reader, check_cases, require


def check(case: Reader, answer: Answer) -> None:
    size = case.integer()
    ranges = case.rows(size, 2)
    picks = answer.rows(size, 3)

    require(sorted(pick[:2] for pick in picks) == sorted(ranges), "the ranges are not the given ones")

    known_ranges = set(ranges)
    wrong_lines = []
    for number, (left, right, picked) in enumerate(picks, 1):
        has_left_part = picked == left or (left, picked - 1) in known_ranges
        has_right_part = picked == right or (picked + 1, right) in known_ranges
        if not (left <= picked <= right and has_left_part and has_right_part):
            wrong_lines.append(number)
    answer.forbid(wrong_lines, "line {} of the answer has a number that Bob did not pick")


check_cases(check)
