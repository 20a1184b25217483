"""1586_A: an answer lists the indices of a largest subset whose sum is composite."""

from checker_prelude import Answer, Input, Reader, check_cases, require, require_legal

# The statement allows 20,000. Trial division of a far larger sum would take too long.
TOTAL_MAX = 10**7


def check(case: Reader, answer: Answer) -> None:
    size = case.integer()
    values = case.integers(size)
    indices = answer.integers(answer.count())

    answer.maximize(len(indices), "the size of the subset")
    require(all(1 <= index <= size for index in indices), "an index is not between 1 and n")
    require(len(set(indices)) == len(indices), "an index is repeated")

    total = sum(values[index - 1] for index in indices)
    require_legal(total <= TOTAL_MAX)
    require(is_composite(total), f"the sum {total} is not composite")


def is_composite(number: int) -> bool:
    return number > 1 and any(number % divisor == 0 for divisor in range(2, int(number**0.5) + 1))


def validate(test: Input) -> None:
    for _ in test.cases(100):
        values = test.array("a_i", test.integer("n", 3, 100), 1, 200)
        test.require_distinct("the a_i", values)


check_cases(check, validate)
