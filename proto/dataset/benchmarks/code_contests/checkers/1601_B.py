"""1601_B: the output is the depths that a shortest series of jumps to the ground reaches, or -1."""

from checker_prelude import Answer, Input, NoSolution, Reader, check_single_case, require, require_legal


def check(case: Reader, answer: Answer) -> None:
    bottom = case.integer()
    reaches = [0, *case.integers(bottom)]
    slips = [0, *case.integers(bottom)]
    if answer.skip(b"-1"):
        raise NoSolution
    targets = answer.integers(answer.count())

    answer.minimize(len(targets), "the number of jumps")
    depth = bottom
    for number, target in enumerate(targets, 1):
        require_legal(0 <= depth <= bottom)
        is_reachable = max(depth - reaches[depth], 0) <= target <= depth
        require(is_reachable, f"jump {number} cannot lead from depth {depth} to depth {target}")
        depth = target + slips[target]

    require(targets[-1:] == [0], "the last jump does not reach the ground")


def validate(test: Input) -> None:
    bottom = test.integer("n", 1, 300_000)
    for depth, token in enumerate(test.line(bottom), 1):
        test.parse(f"a_{depth}", token, 0, depth)
    for depth, token in enumerate(test.line(bottom), 1):
        test.parse(f"b_{depth}", token, 0, bottom - depth)


check_single_case(check, validate)
