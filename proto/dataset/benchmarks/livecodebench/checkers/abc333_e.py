"""abc333_e: the output is the smallest peak number of potions, and which potions to pick up for it, or -1."""

from checker_prelude import Answer, NoSolution, Reader, check_single_case, require

POTION = 1


def check(case: Reader, answer: Answer) -> None:
    size = case.integer()
    events = case.rows(size, 2)
    if answer.skip(b"-1"):
        raise NoSolution
    claimed_peak = answer.integer()
    actions = answer.integers(sum(event == POTION for event, _ in events))

    answer.minimize(claimed_peak, "the peak number of potions")
    require(set(actions) <= {0, 1}, "an action is neither 0 nor 1")

    remaining_actions = iter(actions)
    stock = [0] * (size + 1)
    held = peak = 0
    for event, kind in events:
        change = next(remaining_actions) if event == POTION else -1
        stock[kind] += change
        require(stock[kind] >= 0, "a monster appears when no potion of its type is left")
        held += change
        peak = max(peak, held)
    require(peak == claimed_peak, f"the peak number of potions is {peak}, not {claimed_peak}")


check_single_case(check, keeps_case=True)
