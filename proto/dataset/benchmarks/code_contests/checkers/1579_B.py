"""1579_B: an answer is at most n left rotations of segments that sort the array."""

from checker_prelude import Answer, Input, Reader, check_cases, require, require_legal

# The statement allows 50. Rotating a far longer array would take too long.
SIZE_MAX = 1000


def check(case: Reader, answer: Answer) -> None:
    size = case.integer()
    values = case.integers(size)
    shifts = answer.rows(answer.count(), 3)

    require_legal(size <= SIZE_MAX)
    require(len(shifts) <= size, "there are more than n shifts")
    for left, right, offset in shifts:
        require(1 <= left < right <= size, "a segment does not satisfy 1 <= l < r <= n")
        require(1 <= offset <= right - left, "an offset is not between 1 and r - l")
        segment = values[left - 1 : right]
        values[left - 1 : right] = segment[offset:] + segment[:offset]

    require(values == sorted(values), "the shifts do not sort the array")


def validate(test: Input) -> None:
    for _ in test.cases(1000):
        test.array("a_i", test.integer("n", 2, 50), -(10**9), 10**9)


check_cases(check, validate)
