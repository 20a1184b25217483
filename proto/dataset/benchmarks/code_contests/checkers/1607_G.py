"""1607_G: an answer is the smallest balance, and portions of m grams from each dish that achieve it."""

from checker_prelude import Answer, Reader, check_cases, require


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


check_cases(check)
