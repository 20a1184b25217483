"""1623_B: an answer lists the ranges in any order, each with the number that splits it into given ranges."""

from checker_prelude import Answer, Input, Reader, check_cases, require


def check(case: Reader, answer: Answer) -> None:
    size = case.integer()
    ranges = case.rows(size, 2)
    picks = answer.rows(size, 3)

    require(sorted(pick[:2] for pick in picks) == sorted(ranges), "the ranges are not the given ones")

    known_ranges = set(ranges)
    wrong_lines = [number for number, pick in enumerate(picks, 1) if not splits(known_ranges, *pick)]
    answer.forbid(wrong_lines, "line {} of the answer has a number that Bob did not pick")


def splits(ranges: "set[tuple[int, ...]]", left: int, right: int, picked: int) -> bool:
    has_left_part = picked == left or (left, picked - 1) in ranges
    has_right_part = picked == right or (picked + 1, right) in ranges
    return left <= picked <= right and has_left_part and has_right_part


def validate(test: Input) -> None:
    for _ in test.cases(1000):
        size = test.integer("n", 1, 1000)
        test.add_to_total("n", size, 1000)
        ranges = {tuple(row) for row in test.rows(size, l=(1, size), r=(1, size))}

        # A game starts with the whole range, and each pick leaves parts that are given or empty.
        has_start = (1, size) in ranges
        can_split = all(
            any(splits(ranges, left, right, picked) for picked in range(left, right + 1))
            for left, right in ranges
        )
        test.require(has_start and can_split, "the ranges are not those of a game")


check_cases(check, validate)
