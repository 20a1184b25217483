"""abc315_e: the output lists exactly the books that book 1 needs, each after its own prerequisites."""

from checker_prelude import Answer, Reader, check_single_case, require


def check(case: Reader, answer: Answer) -> None:
    size = case.integer()
    prerequisites = {book: case.integers(case.integer()) for book in range(1, size + 1)}
    needed = find_needed(prerequisites)
    order = answer.integers(len(needed))

    require(set(order) == needed, "the books are not exactly those that book 1 needs")

    finished: set[int] = set()
    for book in order:
        require(finished.issuperset(prerequisites[book]), f"book {book} comes before a prerequisite")
        finished.add(book)


def find_needed(prerequisites: "dict[int, list[int]]") -> "set[int]":
    needed = set()
    pending = [1]
    while pending:
        for book in prerequisites[pending.pop()]:
            if book not in needed:
                needed.add(book)
                pending.append(book)
    return needed


check_single_case(check, keeps_case=True)
