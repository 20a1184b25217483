"""1613_B: an answer is n // 2 different pairs of two elements whose remainder is not an element.

If a generated test repeats a value, its copies count as different elements.
"""

from checker_prelude import Answer, Input, Reader, check_cases, require


def check(case: Reader, answer: Answer) -> None:
    size = case.integer()
    values = case.integers(size)
    pairs = answer.rows(size // 2, 2)

    copies = dict.fromkeys(values, 0)
    for value in values:
        copies[value] += 1

    uses: dict[tuple[int, int], int] = {}
    for x, y in pairs:
        require(x in copies and y in copies, "a number does not appear in the sequence")
        require(x != y or copies[x] > 1, "a pair has the same number twice")
        uses[x, y] = uses.get((x, y), 0) + 1
        require(uses[x, y] <= copies[x] * copies[y], "a pair is repeated")

    wrong_pairs = [number for number, (x, y) in enumerate(pairs, 1) if y == 0 or x % y in copies]
    answer.forbid(wrong_pairs, "the remainder of pair {} appears in the sequence")


def validate(test: Input) -> None:
    for _ in test.cases(10**4):
        size = test.integer("n", 2, 200_000)
        test.require_distinct("the a_i", test.array("a_i", size, 1, 10**6))
        test.add_to_total("n", size, 200_000)


check_cases(check, validate)
