"""arc195_c: an answer is Yes and a closed tour of the pieces, in which each can move to the next, or No."""

from checker_prelude import Answer, NoSolution, Reader, check_cases, require

# A red piece moves to a side, and a blue piece to a corner.
SQUARED_STEPS = {"R": 1, "B": 2}


def check(case: Reader, answer: Answer) -> None:
    red_count, blue_count = case.integers(2)
    if answer.skip(b"No"):
        raise NoSolution
    require(answer.skip(b"Yes"), "the answer starts with neither Yes nor No")
    colours, squares = [], []
    for _ in range(red_count + blue_count):
        colours.append(answer.word())
        squares.append((answer.integer(), answer.integer()))

    has_right_colours = colours.count("R") == red_count and colours.count("B") == blue_count
    require(has_right_colours, f"the pieces are not {red_count} times R and {blue_count} times B")
    require(len(set(squares)) == len(squares), "two pieces share a square")

    for colour, (row, column), (next_row, next_column) in zip(colours, squares, squares[1:] + squares[:1]):
        require(1 <= row <= 10**9 and 1 <= column <= 10**9, "a piece is not on the board")
        squared_step = (row - next_row) ** 2 + (column - next_column) ** 2
        require(squared_step == SQUARED_STEPS[colour], "a piece cannot move to the next one's square")


check_cases(check, keeps_case=True)
