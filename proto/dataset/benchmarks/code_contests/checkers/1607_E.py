"""1607_E: an answer is a cell from which the robot executes the most commands before it falls."""

from checker_prelude import Answer, Input, Reader, check_cases, require

MOVES = {"L": (0, -1), "R": (0, 1), "U": (-1, 0), "D": (1, 0)}


def check(case: Reader, answer: Answer) -> None:
    height, width = case.integers(2)
    commands = case.word()
    row, column = answer.integers(2)

    require(1 <= row <= height and 1 <= column <= width, "the cell is not on the board")

    executed = 0
    for command in commands:
        down, right = MOVES.get(command, (0, 0))
        row += down
        column += right
        if not (1 <= row <= height and 1 <= column <= width):
            break
        executed += 1
    answer.maximize(executed, "the number of executed commands")


def validate(test: Input) -> None:
    for _ in test.cases(10**4):
        test.row(n=(1, 10**6), m=(1, 10**6))
        commands = test.word("s", b"LRDU", 1, 10**6)
        test.add_to_total("the lengths of s", len(commands), 10**6)


check_cases(check, validate)
