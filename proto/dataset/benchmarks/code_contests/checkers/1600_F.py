"""1600_F: the output is five people of whom either all pairs or no pairs are friends, or -1."""

from itertools import combinations

from checker_prelude import Answer, Input, NoSolution, Reader, check_single_case, require


def check(case: Reader, answer: Answer) -> None:
    size, friendship_count = case.integers(2)
    friendships = {(min(pair), max(pair)) for pair in case.rows(friendship_count, 2)}
    if answer.skip(b"-1"):
        raise NoSolution
    guests = answer.integers(5)

    require(all(1 <= guest <= size for guest in guests), "a person is not between 1 and N")
    require(len(set(guests)) == 5, "a person is repeated")

    are_friends = [pair in friendships for pair in combinations(sorted(guests), 2)]
    require(all(are_friends) or not any(are_friends), "some of the five are friends, and some are not")


def validate(test: Input) -> None:
    size, friendship_count = test.row(N=(5, 200_000), M=(0, 200_000))
    friendships = test.rows(friendship_count, U=(1, size), V=(1, size))
    test.require(all(u != v for u, v in friendships), "U equals V")
    test.require_distinct("the friendships", [frozenset(pair) for pair in friendships])


check_single_case(check, validate)
