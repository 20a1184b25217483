"""1575_B: the output is the expected radius, with an absolute or relative error of at most 1e-4."""

from checker_prelude import ILLEGAL_TEST, Input, open_test, parse_float, reject

# The second term keeps rounding from rejecting an error of exactly 1e-4.
ERROR_MAX = 1e-4 + 1e-12


def main() -> None:
    _, output, expected = open_test(validate)
    if len(expected.tokens) != 1:
        reject(ILLEGAL_TEST, validate)
    if len(output.tokens) != 1:
        reject("the output goes on after the radius", validate)

    radius = parse_float(output.tokens[0])
    expected_radius = parse_float(expected.tokens[0])
    error = abs(radius - expected_radius) / max(1, abs(expected_radius))
    is_close = error <= ERROR_MAX
    if not is_close:
        reason = f"the output is not a number within 1e-4 of the radius {expected_radius}"
        reject(reason, validate, "" if 0 <= expected_radius <= 200_000 else "no radius up to 200000 suffices")


def validate(test: Input) -> None:
    size, wanted = test.row(n=(1, 10**5), k=(1, 10**5))
    test.require_between("k", wanted, 1, size)
    test.rows(size, x=(-(10**5), 10**5), y=(-(10**5), 10**5))


main()
