"""1608_A: an answer is n increasing numbers from 1 to 1e9, of which none divides the next."""

from checker_prelude import Answer, Input, Reader, check_cases, require


def check(case: Reader, answer: Answer) -> None:
    size = case.integer()
    values = answer.integers(size)

    require(all(1 <= value <= 10**9 for value in values), "an element is not between 1 and 10^9")
    for previous, value in zip(values, values[1:]):
        require(previous < value, "the array is not strictly increasing")
        require(value % previous != 0, f"{value} is divisible by the element before it")


def validate(test: Input) -> None:
    for _ in test.cases(100):
        test.add_to_total("n", test.integer("n", 1, 1000), 10**4)


check_cases(check, validate)
