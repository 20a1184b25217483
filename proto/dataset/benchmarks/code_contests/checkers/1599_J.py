"""1599_J: the output is an array in which each given number is the sum of two elements, or NO."""

from checker_prelude import Answer, Input, NoSolution, Reader, check_single_case, require, require_legal

# The statement allows 1,000. Trying all pairs of a far longer array would take too long.
SIZE_MAX = 3000


def check(case: Reader, answer: Answer) -> None:
    size = case.integer()
    sums = case.integers(size)
    if not answer.says_yes():
        raise NoSolution
    values = answer.integers(size)

    require_legal(1 <= size <= SIZE_MAX)
    require(all(abs(value) <= 10**9 for value in values), "an element is not between -10^9 and 10^9")

    missing = set(sums)
    for index, value in enumerate(values):
        missing.difference_update([value + earlier for earlier in values[:index]])
    require(not missing, f"no two elements add up to {min(missing, default=0)}")


def validate(test: Input) -> None:
    test.array("B_i", test.integer("N", 2, 1000), 1, 10**6)


check_single_case(check, validate)
