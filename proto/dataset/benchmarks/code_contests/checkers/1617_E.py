"""1617_E: the output is two chocolates that are the most exchanges apart, and the number of exchanges."""

from checker_prelude import Answer, Input, Reader, check_single_case, require, require_legal


def check(case: Reader, answer: Answer) -> None:
    size = case.integer()
    types = case.integers(size)
    first, second, claimed = answer.integers(3)

    answer.maximize(claimed, "the number of exchanges")
    require(1 <= first <= size and 1 <= second <= size, "an index is not between 1 and n")
    require(first != second, "x equals y")

    exchanges = count_exchanges(types[first - 1], types[second - 1])
    require(exchanges == claimed, f"the two chocolates need {exchanges} exchanges, not {claimed}")


def count_exchanges(first: int, second: int) -> int:
    """Exactly one exchange makes a positive type smaller, so the types form a tree with the root 0."""
    require_legal(min(first, second) >= 0)

    exchanges = 0
    while first != second:
        smaller, larger = sorted((first, second))
        power = 1 << (larger - 1).bit_length()
        first, second = smaller, power - larger
        exchanges += 1
    return exchanges


def validate(test: Input) -> None:
    size = test.integer("n", 2, 200_000)
    test.require_distinct("the a_i", test.array("a_i", size, 0, 10**9))


check_single_case(check, validate)
