"""1594_C: an answer is the fewest numbers such that no wrong letter's position is a common multiple."""

from checker_prelude import Answer, Input, Reader, check_cases, require

LETTERS = b"abcdefghijklmnopqrstuvwxyz"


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


def validate(test: Input) -> None:
    for _ in test.cases(10**4):
        size_token, target = test.line(2)
        size = test.parse("n", size_token, 3, 300_000)
        test.require(len(target) == 1 and target in LETTERS, "c is not a lowercase letter")
        test.word("s", LETTERS, size, size)
        test.add_to_total("n", size, 300_000)


check_cases(check, validate)
