"""1618_B: an answer is a word of n letters whose bigrams, without one of them, are the given ones."""

from checker_prelude import Answer, Input, Reader, check_cases, require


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


def validate(test: Input) -> None:
    for _ in test.cases(2000):
        bigrams = test.line(test.integer("n", 3, 100) - 2)
        test.require_letters("a bigram", b"".join(bigrams), b"ab")
        test.require(all(len(bigram) == 2 for bigram in bigrams), "a bigram does not have two letters")
        gap_count = sum(first[1] != second[0] for first, second in zip(bigrams, bigrams[1:]))
        test.require(gap_count <= 1, "no word has these bigrams")


check_cases(check, validate)
