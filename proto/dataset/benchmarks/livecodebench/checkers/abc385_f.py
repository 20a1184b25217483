"""abc385_f: the output is a height with an absolute or relative error of at most 1e-9, or -1.

The comparator `float` would give -1 that tolerance too, which the statement rules out.
"""

import sys

from checker_prelude import open_test, parse_float

TOLERANCE = 1e-9


def main() -> None:
    # This exits if both outputs are the same, and so it accepts a right -1.
    _, output, expected = open_test(keeps_case=True)
    if expected.skip(b"-1"):
        sys.exit("all buildings are visible from height 0, so the output must be exactly -1")
    if len(output.tokens) != 1:
        sys.exit("the output is not a single number")

    height = parse_float(expected.tokens[0])
    is_close = abs(parse_float(output.tokens[0]) - height) <= TOLERANCE * max(1, height)
    if not is_close:
        sys.exit(f"the output is not within an error of 1e-9 of the height {height}")


main()
