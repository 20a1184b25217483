"""1594_C: an answer is the fewest numbers such that no wrong letter's position is a common multiple."""

from checker_prelude import Answer, Reader, check_cases, require


def check(case: Reader, answer: Answer) -> None:
    size = case.integer()
    target = case.word()
    text = case.word()
    divisors = answer.integers(answer.count())

    answer.minimize(len(divisors), "the number of operations")
    require(all(1 <= divisor <= size for divisor in divisors), "an x is not between 1 and n")

    wrong_positions = [position for position, letter in enumerate(text[:size], 1) if letter != target]
    for divisor in set(divisors):
        wrong_positions = [position for position in wrong_positions if position % divisor == 0]
    require(not wrong_positions, "a letter still differs from c after the operations")


check_cases(check)
