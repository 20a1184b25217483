"""arc190_a: the output is the lowest cost of covering 1 to N, and an operation for each range, or -1."""

from checker_prelude import Answer, NoSolution, Reader, check_single_case, require

NOTHING, INSIDE, OUTSIDE = 0, 1, 2


def check(case: Reader, answer: Answer) -> None:
    size, range_count = case.integers(2)
    ranges = case.rows(range_count, 2)
    if answer.skip(b"-1"):
        raise NoSolution
    claimed_cost = answer.integer()
    operations = answer.integers(range_count)

    answer.minimize(claimed_cost, "the cost")
    require(set(operations) <= {NOTHING, INSIDE, OUTSIDE}, "an operation is not 0, 1 or 2")
    cost = range_count - operations.count(NOTHING)
    require(cost == claimed_cost, f"the operations cost {cost}, not {claimed_cost}")

    covered = []
    for operation, (left, right) in zip(operations, ranges):
        if operation == INSIDE:
            covered.append((left, right))
        elif operation == OUTSIDE:
            covered += [(1, left - 1), (right + 1, size)]

    first_zero = 1
    for left, right in sorted(covered):
        if left <= first_zero <= right:
            first_zero = right + 1
    require(first_zero > size, f"x_{first_zero} stays 0")


check_single_case(check, keeps_case=True)
