"""abc373_g: the output is a permutation that joins the points P to the points Q without a crossing, or -1."""

from checker_prelude import Answer, NoSolution, Reader, check_single_case, is_permutation, require


def check(case: Reader, answer: Answer) -> None:
    size = case.integer()
    starts = case.rows(size, 2)
    ends = case.rows(size, 2)
    if answer.skip(b"-1"):
        raise NoSolution
    partners = answer.integers(size)

    require(is_permutation(partners), "the answer is not a permutation of 1 to N")

    segments = [start + ends[partner - 1] for start, partner in zip(starts, partners)]
    for number, segment in enumerate(segments, 1):
        for other_number, other in enumerate(segments[number:], number + 1):
            # No three points are on a line, so two segments cannot merely touch.
            do_cross = separates(segment, other) and separates(other, segment)
            require(not do_cross, f"segments {number} and {other_number} intersect")


def separates(line: "tuple[int, ...]", segment: "tuple[int, ...]") -> bool:
    """Whether the ends of `segment` are on different sides of `line`."""
    ax, ay, bx, by = line
    cx, cy, dx, dy = segment
    first_side = (bx - ax) * (cy - ay) - (by - ay) * (cx - ax)
    second_side = (bx - ax) * (dy - ay) - (by - ay) * (dx - ax)
    return first_side * second_side < 0


check_single_case(check, keeps_case=True)
