"""1607_G: an answer is the smallest balance, and portions of m grams from each dish that achieve it."""

from checker_prelude import Answer, Input, Reader, check_cases, require


def check(case: Reader, answer: Answer) -> None:
    size, grams = case.integers(2)
    dishes = case.rows(size, 2)
    claimed_balance = answer.integer()
    portions = answer.rows(size, 2)

    answer.minimize(claimed_balance, "the balance")
    out_of_range = []
    wrong_weights = []
    fish_lead = 0
    for number, ((fish, meat), (eaten_fish, eaten_meat)) in enumerate(zip(dishes, portions), 1):
        if not (0 <= eaten_fish <= fish and 0 <= eaten_meat <= meat):
            out_of_range.append(number)
        if eaten_fish + eaten_meat != grams:
            wrong_weights.append(number)
        fish_lead += (fish - eaten_fish) - (meat - eaten_meat)

    answer.forbid(out_of_range, "the portion of dish {} is negative, or more than the dish has")
    answer.forbid(wrong_weights, "the portion of dish {} does not weigh m grams")
    balance = abs(fish_lead)
    require(balance == claimed_balance, f"the portions leave a balance of {balance}, not {claimed_balance}")


def validate(test: Input) -> None:
    for _ in test.cases(10**4):
        size, grams = test.row(n=(1, 200_000), m=(0, 10**6))
        for fish, meat in test.rows(size, a=(0, 10**6), b=(0, 10**6)):
            test.require(grams <= fish + meat, "m exceeds a + b")
        test.add_to_total("n", size, 200_000)


check_cases(check, validate)
