"""1622_B: an answer is a permutation that rates liked songs above disliked ones, with the smallest change."""

from checker_prelude import Answer, Input, Reader, check_cases, is_permutation, require


def check(case: Reader, answer: Answer) -> None:
    size = case.integer()
    predictions = case.integers(size)
    votes = case.word()
    ratings = answer.integers(size)

    change = sum(abs(rating - prediction) for rating, prediction in zip(ratings, predictions))
    answer.minimize(change, "the sum of the differences")
    require(is_permutation(ratings), "the ratings are not a permutation of 1 to n")

    liked = [rating for rating, vote in zip(ratings, votes) if vote == "1"]
    disliked = [rating for rating, vote in zip(ratings, votes) if vote == "0"]
    if liked and disliked:
        require(min(liked) > max(disliked), "a disliked song is rated above a liked one")


def validate(test: Input) -> None:
    for _ in test.cases(10**4):
        size = test.integer("n", 1, 200_000)
        test.require_distinct("the p_i", test.array("p_i", size, 1, size))
        test.word("s", b"01", size, size)
        test.add_to_total("n", size, 200_000)


check_cases(check, validate)
