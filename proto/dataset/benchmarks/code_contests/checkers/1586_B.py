"""1586_B: an answer is a tree in which, for each restriction, b is not on the path from a to c."""

from bisect import bisect_right

from checker_prelude import Answer, Input, Reader, check_cases, require, require_legal


def check(case: Reader, answer: Answer) -> None:
    size, restriction_count = case.integers(2)
    restrictions = case.rows(restriction_count, 3)
    edges = answer.rows(size - 1, 2)

    require_legal(size >= 1)
    require(all(1 <= node <= size for edge in edges for node in edge), "a node is not between 1 and n")
    tree = Tree(size, edges)

    broken = []
    for number, (start, middle, end) in enumerate(restrictions, 1):
        # Generated tests have restrictions that name no node, or that no tree can satisfy.
        is_legal = middle not in (start, end) and all(1 <= node <= size for node in (start, middle, end))
        if is_legal and tree.branch(middle, start) != tree.branch(middle, end):
            broken.append(number)
    answer.forbid(broken, "the tree breaks restriction {}")


class Tree:
    """A tree whose nodes are ranked in depth-first order, so that each subtree is a range of ranks."""

    def __init__(self, size: int, edges: "list[tuple[int, ...]]") -> None:
        neighbors: list[list[int]] = [[] for _ in range(size + 1)]
        for first, second in edges:
            neighbors[first].append(second)
            neighbors[second].append(first)

        self.ranks: dict[int, int] = {}
        # For each node, the rank of each child, and then the first rank after its subtree.
        self.borders: list[list[int]] = [[] for _ in range(size + 1)]
        stack = [(0, 1)]
        while stack:
            parent, node = stack.pop()
            self.borders[parent].append(len(self.ranks))
            if node == 0:
                continue
            require(node not in self.ranks, "the edges do not form a tree")
            self.ranks[node] = len(self.ranks)
            # The child 0 comes last, and marks the end of the subtree.
            stack.append((node, 0))
            stack.extend((node, child) for child in neighbors[node] if child != parent)
        require(len(self.ranks) == size, "the edges do not form a tree")

    def branch(self, node: int, target: int) -> int:
        """Returns which child of `node` leads to `target`, counted from 1, or 0 if its parent does."""
        borders = self.borders[node]
        return bisect_right(borders, self.ranks[target]) % len(borders)


def validate(test: Input) -> None:
    for _ in test.cases(10**4):
        size, restriction_count = test.row(n=(3, 10**5), m=(1, 10**5))
        test.require_between("m", restriction_count, 1, size - 1)
        for restriction in test.rows(restriction_count, a=(1, size), b=(1, size), c=(1, size)):
            test.require_distinct("a, b and c", restriction)
        test.add_to_total("n", size, 10**5)


check_cases(check, validate)
