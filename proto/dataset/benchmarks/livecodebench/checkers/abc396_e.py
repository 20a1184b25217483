"""abc396_e: the output is a sequence with the smallest sum among those that have the given XORs, or -1."""

from checker_prelude import Answer, NoSolution, Reader, check_single_case, require


def check(case: Reader, answer: Answer) -> None:
    size, condition_count = case.integers(2)
    conditions = case.rows(condition_count, 3)
    if answer.skip(b"-1"):
        raise NoSolution
    values = answer.integers(size)

    answer.minimize(sum(values), "the sum")
    require(min(values) >= 0, "a number is negative")

    is_good = all(values[first - 1] ^ values[second - 1] == xor for first, second, xor in conditions)
    require(is_good, "two numbers do not have the required XOR")


check_single_case(check, keeps_case=True)
