"""1606_D: an answer is a coloring of the rows and a cut, or NO.

Left of the cut, every red cell exceeds every blue one. Right of it, every blue cell exceeds every red one.
"""

from checker_prelude import Answer, Input, NoSolution, Reader, check_cases, require


def check(case: Reader, answer: Answer) -> None:
    height, width = case.integers(2)
    cells = case.integers(height * width)
    if not answer.says_yes():
        raise NoSolution
    colors = answer.word()
    cut = answer.integer()

    require(len(colors) == height, "the coloring does not have n letters")
    require(set(colors) == {"r", "b"}, "the coloring does not consist of both R and B")
    require(1 <= cut < width, "k is not between 1 and m - 1")

    left: dict[str, list[int]] = {"r": [], "b": []}
    right: dict[str, list[int]] = {"r": [], "b": []}
    for start, color in zip(range(0, len(cells), width), colors):
        left[color] += cells[start : start + cut]
        right[color] += cells[start + cut : start + width]
    require(min(left["r"]) > max(left["b"]), "a red cell on the left does not exceed every blue one")
    require(min(right["b"]) > max(right["r"]), "a blue cell on the right does not exceed every red one")


def validate(test: Input) -> None:
    for _ in test.cases(1000):
        height, width = test.row(n=(2, 500_000), m=(2, 500_000))
        test.add_to_total("n * m", height * width, 10**6)
        for _ in range(height):
            test.array("a_ij", width, 1, 10**6)


check_cases(check, validate)
