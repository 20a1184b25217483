"""1615_G: the output replaces the zeros so that the most different values have an equal neighbor."""

from checker_prelude import Answer, Input, Reader, check_single_case, require


def check(case: Reader, answer: Answer) -> None:
    size = case.integer()
    originals = case.integers(size)
    values = answer.integers(size)

    for original, value in zip(originals, values):
        if original == 0:
            require(1 <= value <= size, "a zero's replacement is not between 1 and n")
        else:
            require(value == original, "an element that was not zero has changed")

    paired_values = {value for value, following in zip(values, values[1:]) if value == following}
    answer.maximize(len(paired_values), "the array's value")


def validate(test: Input) -> None:
    size = test.integer("n", 2, 300_000)
    test.array("a_i", size, 0, min(size, 600))


check_single_case(check, validate)
