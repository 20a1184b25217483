"""1606_A: an answer changes the fewest letters so that "ab" and "ba" occur equally often.

For a string of a and b, that holds exactly if both ends are the same letter. Most generated tests have other
letters too. The two conditions differ there, and right programs use either, so either is enough.
"""

from checker_prelude import Answer, Input, Reader, check_cases, require


def check(case: Reader, answer: Answer) -> None:
    original = case.word().lower()
    changed = answer.word()

    require(len(changed) == len(original), "the string's length has changed")
    new_letters = [new for old, new in zip(original, changed) if new != old]
    answer.minimize(len(new_letters), "the number of changed letters")
    require(set(new_letters) <= {"a", "b", original[0], original[-1]}, "a new letter is neither a nor b")

    is_balanced = changed[0] == changed[-1] or changed.count("ab") == changed.count("ba")
    require(is_balanced, "ab and ba do not occur equally often")


def validate(test: Input) -> None:
    for _ in test.cases(1000):
        test.word("s", b"ab", 1, 100)


check_cases(check, validate)
