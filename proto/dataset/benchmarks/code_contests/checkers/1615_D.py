"""1615_D: an answer gives every edge a value, keeps the known ones and fits each elf's parity, or is NO."""

from checker_prelude import Answer, Input, NoSolution, Reader, check_cases, require


def check(case: Reader, answer: Answer) -> None:
    size, elf_count = case.integers(2)
    given_edges = read_edges(case, size - 1)
    elves = case.rows(elf_count, 3)
    if not answer.says_yes():
        raise NoSolution
    edges = read_edges(answer, size - 1)

    has_same_ends = all(edge[:2] == given[:2] for edge, given in zip(edges, given_edges))
    require(has_same_ends, "the edges are not those of the tree")
    known_edges = {edge for edge in given_edges if edge[2] != -1}
    require(known_edges.issubset(edges), "a known value has changed")
    wrong_values = [value for _, _, value in edges if not 0 <= value < 2**30]
    answer.forbid(wrong_values, "the value {} is not between 0 and 2^30 - 1")

    parities = find_parities(edges)
    wrong_elves = [
        number
        for number, (start, end, parity) in enumerate(elves, 1)
        if start not in parities or end not in parities or parities[start] ^ parities[end] != parity
    ]
    answer.forbid(wrong_elves, "the path of elf {} has the wrong parity")


def read_edges(reader: Reader, count: int) -> "list[tuple[int, int, int]]":
    """Returns the edges in order, each with its smaller node first."""
    return sorted((x, y, value) if x < y else (y, x, value) for x, y, value in reader.rows(count, 3))


def find_parities(edges: "list[tuple[int, int, int]]") -> "dict[int, int]":
    """Returns, for each node that node 1 reaches, the parity of the set bits on the path between them."""
    neighbors: dict[int, list[tuple[int, int]]] = {1: []}
    for first, second, value in edges:
        parity = bin(value).count("1") % 2
        neighbors.setdefault(first, []).append((second, parity))
        neighbors.setdefault(second, []).append((first, parity))

    parities = {1: 0}
    stack = [1]
    while stack:
        node = stack.pop()
        for neighbor, parity in neighbors[node]:
            if neighbor not in parities:
                parities[neighbor] = parities[node] ^ parity
                stack.append(neighbor)
    return parities


def validate(test: Input) -> None:
    for _ in test.cases(20_000):
        size, elf_count = test.row(n=(2, 200_000), m=(1, 200_000))
        test.add_to_total("n", size, 200_000)
        test.add_to_total("m", elf_count, 200_000)
        edges = test.rows(size - 1, x=(1, size), y=(1, size), v=(-1, 2**30 - 1))
        test.require_connected(size, edges)
        for elf in test.rows(elf_count, a=(1, size), b=(1, size), p=(0, 1)):
            test.require_distinct("a and b", elf[:2])


check_cases(check, validate)
