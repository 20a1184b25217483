"""arc188_c: the output marks who is confused, such that the testimonies do not contradict, or is -1."""

from checker_prelude import Answer, NoSolution, Reader, check_single_case, require


def check(case: Reader, answer: Answer) -> None:
    size, testimony_count = case.integers(2)
    testimonies = case.rows(testimony_count, 3)
    if answer.skip(b"-1"):
        raise NoSolution
    marks = answer.word()

    require(len(marks) == size, "the string does not have N characters")
    require(set(marks) <= {"0", "1"}, "a character is neither 0 nor 1")

    # A villager who is not confused calls exactly those of the other kind liars. Confusion reverses that.
    links: list[list[tuple[int, int]]] = [[] for _ in range(size + 1)]
    for speaker, subject, says_liar in testimonies:
        do_differ = says_liar ^ (marks[speaker - 1] == "1")
        links[speaker].append((subject, do_differ))
        links[subject].append((speaker, do_differ))
    require(is_consistent(links), "the testimonies contradict each other")


def is_consistent(links: "list[list[tuple[int, int]]]") -> bool:
    """Whether the villagers can be split into two kinds, such that exactly the links with a 1 join both."""
    kinds = [-1] * len(links)
    for start in range(len(links)):
        if kinds[start] >= 0:
            continue
        kinds[start] = 0
        pending = [start]
        while pending:
            villager = pending.pop()
            for other, do_differ in links[villager]:
                kind = kinds[villager] ^ do_differ
                if kinds[other] < 0:
                    kinds[other] = kind
                    pending.append(other)
                elif kinds[other] != kind:
                    return False
    return True


check_single_case(check, keeps_case=True)
