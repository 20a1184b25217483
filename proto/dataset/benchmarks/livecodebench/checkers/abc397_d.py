"""abc397_d: the output is two positive integers whose cubes differ by N, or -1."""

from checker_prelude import Answer, NoSolution, Reader, check_single_case, require


def check(case: Reader, answer: Answer) -> None:
    wanted = case.integer()
    if answer.skip(b"-1"):
        raise NoSolution
    x, y = answer.integers(2)

    require(x > 0 and y > 0, "a number is not positive")
    require(x**3 - y**3 == wanted, "x^3 - y^3 is not N")


check_single_case(check, keeps_case=True)
