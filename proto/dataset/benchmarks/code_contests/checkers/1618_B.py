"""1618_B: an answer is a word of n letters whose bigrams, without one of them, are the given ones."""

from checker_prelude import Answer, Reader, check_cases, require


def check(case: Reader, answer: Answer) -> None:
    size = case.integer()
    given_bigrams = [case.word().lower() for _ in range(size - 2)]
    word = answer.word()

    require(len(word) == size, "the word does not have n letters")
    # Generated tests have other letters too.
    letters = set("ab").union(*given_bigrams)
    require(set(word) <= letters, "a letter is neither a nor b")

    # Each search goes on where the previous one stopped.
    bigrams = (word[start : start + 2] for start in range(size - 1))
    require(all(given in bigrams for given in given_bigrams), "the word's bigrams do not fit the given ones")


check_cases(check)
