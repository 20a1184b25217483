"""1607_F: an answer is a cell from which the robot makes the most moves, and the number of those moves."""

from checker_prelude import Answer, Input, Reader, check_cases, require, require_legal

# Marks the cells that end a walk: those around the board, and those already visited.
STOP = ord(" ")


def check(case: Reader, answer: Answer) -> None:
    height, width = case.integers(2)
    lines = case.take(height)
    row, column, claimed_moves = answer.integers(3)

    answer.maximize(claimed_moves, "the number of moves")
    require(1 <= row <= height and 1 <= column <= width, "the cell is not on the board")
    require_legal(all(len(line) == width for line in lines))

    moves = count_moves(lines, row, column)
    require(moves == claimed_moves, f"the robot makes {moves} moves from that cell, not {claimed_moves}")


def count_moves(lines: "list[bytes]", row: int, column: int) -> int:
    stride = len(lines[0]) + 1
    margin = b" " * stride
    board = bytearray(margin + b" ".join(lines) + b" " + margin)
    # With a letter that is no direction, the robot stays where it is, and so it stops.
    offsets = {ord("L"): -1, ord("R"): 1, ord("U"): -stride, ord("D"): stride}

    moves = 0
    cell = row * stride + column - 1
    while board[cell] != STOP:
        offset = offsets.get(board[cell], 0)
        board[cell] = STOP
        cell += offset
        moves += 1
    return moves


def validate(test: Input) -> None:
    for _ in test.cases(10**4):
        height, width = test.row(n=(1, 2000), m=(1, 2000))
        for _ in range(height):
            test.word("a row", b"LRDU", width, width)


check_cases(check, validate)
