"""abc362_c: the output is Yes and a number from each range, such that their sum is 0, or No."""

from checker_prelude import Answer, NoSolution, Reader, check_single_case, require


def check(case: Reader, answer: Answer) -> None:
    ranges = case.rows(case.integer(), 2)
    if answer.skip(b"No"):
        raise NoSolution
    require(answer.skip(b"Yes"), "the answer starts with neither Yes nor No")
    values = answer.integers(len(ranges))

    are_in_range = all(low <= value <= high for value, (low, high) in zip(values, ranges))
    require(are_in_range, "a number is outside its range")
    require(sum(values) == 0, f"the sum is {sum(values)}, not 0")


check_single_case(check, keeps_case=True)
