"""1620_F: an answer negates some elements so that the graph of inversions is bipartite, or is NO.

That graph is bipartite exactly if no three elements form a decreasing subsequence.
"""

from checker_prelude import Answer, Input, NoSolution, Reader, check_cases, require


def check(case: Reader, answer: Answer) -> None:
    size = case.integer()
    originals = case.integers(size)
    if not answer.says_yes():
        raise NoSolution
    values = answer.integers(size)

    has_same_magnitudes = list(map(abs, values)) == list(map(abs, originals))
    require(has_same_magnitudes, "an element is neither the given one nor its negation")

    # The second is the largest element so far that follows a larger one.
    largest = largest_inverted = float("-inf")
    for value in values:
        if value >= largest:
            largest = value
        else:
            require(value >= largest_inverted, "the graph is not bipartite")
            largest_inverted = value


def validate(test: Input) -> None:
    for _ in test.cases(200_000):
        size = test.integer("n", 1, 10**6)
        test.require_distinct("the p_i", test.array("p_i", size, 1, size))


check_cases(check, validate)
