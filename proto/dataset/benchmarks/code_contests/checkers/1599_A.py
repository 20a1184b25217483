"""1599_A: the output places every weight once, so that after each step the given side is heavier."""

from checker_prelude import Answer, Input, NoSolution, Reader, check_single_case, require


def check(case: Reader, answer: Answer) -> None:
    size = case.integer()
    weights = case.integers(size)
    heavier_sides = case.word()
    if -1 not in weights and answer.skip(b"-1"):
        raise NoSolution
    moves = [(answer.integer(), answer.word()) for _ in weights]

    require(sorted(weight for weight, _ in moves) == sorted(weights), "the weights are not the given ones")
    require(all(side in ("l", "r") for _, side in moves), "a side is neither L nor R")

    wrong_steps = []
    left_lead = 0
    for step, ((weight, side), heavier) in enumerate(zip(moves, heavier_sides), 1):
        left_lead += weight if side == "l" else -weight
        if (heavier == "L" and left_lead <= 0) or (heavier == "R" and left_lead >= 0):
            wrong_steps.append(step)
    answer.forbid(wrong_steps, "the given side is not heavier after step {}")


def validate(test: Input) -> None:
    size = test.integer("N", 1, 200_000)
    test.require_distinct("the A_i", test.array("A_i", size, 1, 10**9))
    test.word("S", b"LR", size, size)


check_single_case(check, validate)
