"""abc343_e: the output is Yes and the corners of three cubes, or No.

The regions in exactly one, two and three of the cubes have the given volumes.
"""

from checker_prelude import Answer, NoSolution, Reader, check_single_case, require

SIDE = 7


def check(case: Reader, answer: Answer) -> None:
    wanted = case.integers(3)
    if answer.skip(b"No"):
        raise NoSolution
    require(answer.skip(b"Yes"), "the answer starts with neither Yes nor No")
    first, second, third = answer.rows(3, 3)

    require(max(map(abs, first + second + third)) <= 100, "a coordinate is not between -100 and 100")

    in_three = overlap(first, second, third)
    in_two = overlap(first, second) + overlap(first, third) + overlap(second, third) - 3 * in_three
    in_one = 3 * SIDE**3 - 2 * in_two - 3 * in_three
    require([in_one, in_two, in_three] == wanted, f"the volumes are {in_one}, {in_two} and {in_three}")


def overlap(*corners: "tuple[int, ...]") -> int:
    """Returns the volume that all these cubes share."""
    volume = 1
    for starts in zip(*corners):
        volume *= max(0, min(starts) + SIDE - max(starts))
    return volume


check_single_case(check, keeps_case=True)
