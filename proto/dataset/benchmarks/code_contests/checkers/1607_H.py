"""1607_H: an answer is the fewest different dishes that can remain, and portions that achieve it."""

from itertools import groupby

from checker_prelude import Answer, Input, Reader, check_cases, require


def check(case: Reader, answer: Answer) -> None:
    size = case.integer()
    dishes = case.rows(size, 3)
    claimed_variety = answer.integer()
    portions = answer.rows(size, 2)

    answer.minimize(claimed_variety, "the variety")
    out_of_range = []
    wrong_weights = []
    leftovers = []
    for number, ((fish, meat, grams), (eaten_fish, eaten_meat)) in enumerate(zip(dishes, portions), 1):
        if not (0 <= eaten_fish <= fish and 0 <= eaten_meat <= meat):
            out_of_range.append(number)
        if eaten_fish + eaten_meat != grams:
            wrong_weights.append(number)
        leftovers.append((fish - eaten_fish, meat - eaten_meat))

    answer.forbid(out_of_range, "the portion of dish {} is negative, or more than the dish has")
    answer.forbid(wrong_weights, "the portion of dish {} does not weigh m grams")
    variety = len(list(groupby(sorted(leftovers))))
    require(variety == claimed_variety, f"the portions leave a variety of {variety}, not {claimed_variety}")


def validate(test: Input) -> None:
    for _ in test.cases(10**4):
        size = test.integer("n", 1, 200_000)
        for fish, meat, grams in test.rows(size, a=(0, 10**6), b=(0, 10**6), m=(0, 2 * 10**6)):
            test.require(grams <= fish + meat, "m exceeds a + b")
        test.add_to_total("n", size, 200_000)


check_cases(check, validate)
