"""1615_H: the output is scores that satisfy every requirement, with the smallest total change."""

from checker_prelude import Answer, Input, Reader, check_single_case, require


def check(case: Reader, answer: Answer) -> None:
    size, requirement_count = case.integers(2)
    originals = case.integers(size)
    requirements = case.rows(requirement_count, 2)
    scores = answer.integers(size)

    operations = sum(abs(score - original) for score, original in zip(scores, originals))
    answer.minimize(operations, "the number of operations")
    require(all(abs(score) <= 10**15 for score in scores), "a score is not between -10^15 and 10^15")

    # Generated tests have requirements that name no reindeer.
    broken = [
        number
        for number, (lower, upper) in enumerate(requirements, 1)
        if 1 <= lower <= size and 1 <= upper <= size and scores[lower - 1] > scores[upper - 1]
    ]
    answer.forbid(broken, "the scores break requirement {}")


def validate(test: Input) -> None:
    size, requirement_count = test.row(n=(2, 1000), m=(1, 1000))
    test.array("a_i", size, 1, 10**9)
    for requirement in test.rows(requirement_count, u=(1, size), v=(1, size)):
        test.require_distinct("u and v", requirement)


check_single_case(check, validate)
