"""1575_B: the output is the expected radius, with an absolute or relative error of at most 1e-4."""

import sys

from checker_prelude import ILLEGAL_TEST, open_test, parse_float

# The second term keeps rounding from rejecting an error of exactly 1e-4.
ERROR_MAX = 1e-4 + 1e-12


def main() -> None:
    _, output, expected = open_test()
    if len(expected.tokens) != 1:
        sys.exit(ILLEGAL_TEST)
    if len(output.tokens) != 1:
        sys.exit("the output goes on after the radius")

    radius = parse_float(output.tokens[0])
    expected_radius = parse_float(expected.tokens[0])
    error = abs(radius - expected_radius) / max(1, abs(expected_radius))
    is_close = error <= ERROR_MAX
    if not is_close:
        sys.exit(f"the output is not a number within 1e-4 of the radius {expected_radius}")


main()
