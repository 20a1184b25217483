"""1582_D: an answer has no zero, is orthogonal to the array, and its magnitudes add up to at most 1e9."""

from checker_prelude import Answer, Input, Reader, check_cases, require


def check(case: Reader, answer: Answer) -> None:
    size = case.integer()
    values = case.integers(size)
    factors = answer.integers(size)

    product = sum(value * factor for value, factor in zip(values, factors))
    require(product == 0, "the sum of the products is not 0")
    require(sum(map(abs, factors)) <= 10**9, "the absolute values add up to more than 10^9")

    zeros = [index for index, factor in enumerate(factors, 1) if factor == 0]
    answer.forbid(zeros, "element {} is 0")


def validate(test: Input) -> None:
    for _ in test.cases(100):
        size = test.integer("n", 2, 10**5)
        values = test.array("a_i", size, -(10**4), 10**4)
        test.require(0 not in values, "an a_i is 0")
        test.add_to_total("n", size, 200_000)


check_cases(check, validate)
