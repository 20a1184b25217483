"""1608_B: an answer is a permutation with exactly a local maximums and b local minimums, or -1."""

from checker_prelude import Answer, Input, NoSolution, Reader, check_cases, is_permutation, require


def check(case: Reader, answer: Answer) -> None:
    size, wanted_peaks, wanted_valleys = case.integers(3)
    if answer.skip(b"-1"):
        raise NoSolution
    values = answer.integers(size)

    require(is_permutation(values), "the answer is not a permutation of 1 to n")

    triples = list(zip(values, values[1:], values[2:]))
    peaks = sum(before < value > after for before, value, after in triples)
    valleys = sum(before > value < after for before, value, after in triples)
    require(peaks == wanted_peaks, f"the number of local maximums is {peaks}, not {wanted_peaks}")
    require(valleys == wanted_valleys, f"the number of local minimums is {valleys}, not {wanted_valleys}")


def validate(test: Input) -> None:
    for _ in test.cases(10**4):
        size, peaks, valleys = test.row(n=(2, 10**5), a=(0, 10**5), b=(0, 10**5))
        test.require(max(peaks, valleys) <= size, "a or b exceeds n")
        test.add_to_total("n", size, 10**5)


check_cases(check, validate)
