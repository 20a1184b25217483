"""1579_D: an answer is a longest list of talks in which nobody exceeds their sociability."""

from checker_prelude import Answer, Input, Reader, check_cases, require


def check(case: Reader, answer: Answer) -> None:
    size = case.integer()
    limits = case.integers(size)
    talks = answer.rows(answer.count(), 2)

    answer.maximize(len(talks), "the number of talks")
    talk_counts = [0] * len(limits)
    for first, second in talks:
        require(1 <= first <= size and 1 <= second <= size, "a person is not between 1 and n")
        require(first != second, "a person talks to themselves")
        talk_counts[first - 1] += 1
        talk_counts[second - 1] += 1

    # A person appears once for each talk too many.
    overworked = [
        person
        for person, (count, limit) in enumerate(zip(talk_counts, limits), 1)
        for _ in range(count - max(limit, 0))
    ]
    answer.forbid(overworked, "person {} has more talks than their sociability allows")


def validate(test: Input) -> None:
    for _ in test.cases(1000):
        size = test.integer("n", 2, 200_000)
        limits = test.array("a_i", size, 0, 200_000)
        test.add_to_total("n", size, 200_000)
        test.add_to_total("a_i", sum(limits), 200_000)


check_cases(check, validate)
