"""arc183_d: the output removes two leaves at a time, keeps a perfect matching, and has the highest score.

With a centroid as the root, no score exceeds the sum of all depths, and some procedure reaches that sum.
A procedure is therefore optimal exactly if the path between each pair of leaves visits the root.

A perfect matching remains exactly if that path alternates between matched and unmatched edges, and starts and
ends with a matched one. The removal then swaps the two kinds of edge along the path.
"""

import sys

from checker_prelude import Answer, Reader, WrongAnswer, is_permutation, open_test, require


class Tree:
    """A tree that is rooted at a centroid and split into heavy chains. The root belongs to no chain."""

    def __init__(self, size: int, edges: "list[tuple[int, ...]]") -> None:
        self.degrees = [0] * (size + 1)
        neighbour_sums = [0] * (size + 1)
        for first, second in edges:
            self.degrees[first] += 1
            self.degrees[second] += 1
            neighbour_sums[first] += second
            neighbour_sums[second] += first
        order, self.parents, sizes = peel_leaves(self.degrees, neighbour_sums)
        self.root = sizes.index(size)

        self.depths = [0] * (size + 1)
        self.tops = list(range(size + 1))
        # The child of the root that each vertex descends from.
        self.branches = self.tops.copy()
        # For the top of each chain, whether it is matched with its parent.
        self.is_matched_up = [count % 2 == 1 for count in sizes]
        # For the top of each chain, the depths at which the chain is matched into others, deepest first.
        self.exits: dict[int, list[int]] = {}

        for vertex in reversed(order):
            parent = self.parents[vertex]
            self.depths[vertex] = self.depths[parent] + 1
            if parent == self.root:
                continue
            self.branches[vertex] = self.branches[parent]
            if 2 * sizes[vertex] >= sizes[parent]:
                self.tops[vertex] = self.tops[parent]
            elif self.is_matched_up[vertex]:
                self.exits.setdefault(self.tops[parent], []).append(self.depths[parent])
        for exits in self.exits.values():
            exits.sort(reverse=True)

    def swap_path(self, leaf: int) -> bool:
        """Swaps the edges from `leaf` to the root. Returns whether they alternated, from a matched one on."""
        depths, is_matched_up = self.depths, self.is_matched_up
        leaf_depth = depths[leaf]
        vertex = leaf
        while vertex != self.root:
            top, depth = self.tops[vertex], depths[vertex]
            exits = self.exits.get(top)
            # A chain alternates from its top down to its first exit, so only the top's edge needs a check.
            must_be_matched = (leaf_depth - depths[top]) % 2 == 0
            if is_matched_up[top] != must_be_matched or (exits and exits[-1] < depth):
                return False

            is_matched_up[top] = not must_be_matched
            if (leaf_depth - depth) % 2 == 1:
                self.exits[top].pop()
            elif vertex != leaf:
                self.exits.setdefault(top, []).append(depth)
            vertex = self.parents[top]
        return True


def peel_leaves(degrees: "list[int]", sums: "list[int]") -> "tuple[list[int], list[int], list[int]]":
    """Removes leaves until a centroid is left. Returns their order, the parents and the subtrees' sizes."""
    size = len(degrees) - 1
    degrees = degrees.copy()
    # Once a vertex is a leaf, the sum of its remaining neighbours is its parent.
    parents = sums.copy()
    sizes = [1] * (size + 1)
    order = []
    for vertex in range(1, size + 1):
        while degrees[vertex] == 1 and 2 * sizes[vertex] <= size:
            parent = parents[vertex]
            order.append(vertex)
            degrees[vertex] = 0
            degrees[parent] -= 1
            parents[parent] -= vertex
            sizes[parent] += sizes[vertex]
            vertex = parent
    return order, parents, sizes


def check(case: Reader, answer: Answer) -> None:
    size = case.integer()
    require(len(answer.tokens) == size, "the output does not have N numbers")
    removed = answer.integers(size)
    require(is_permutation(removed), "the vertices are not a permutation of 1 to N")

    tree = Tree(size, case.rows(size - 1, 2))
    for number, (first, second) in enumerate(zip(removed[::2], removed[1::2]), 1):
        if tree.branches[first] == tree.branches[second]:
            raise WrongAnswer(f"operation {number} puts the highest score out of reach")
        if tree.degrees[first] != 1 or tree.degrees[second] != 1:
            raise WrongAnswer(f"operation {number} removes a vertex that is not a leaf")

        has_odd_length = (tree.depths[first] + tree.depths[second]) % 2 == 1
        if not (has_odd_length and tree.swap_path(first) and tree.swap_path(second)):
            raise WrongAnswer(f"after operation {number}, the tree has no perfect matching")

        tree.degrees[tree.parents[first]] -= 1
        tree.degrees[tree.parents[second]] -= 1


def main() -> None:
    # The rules need no expected answer, and `check_single_case` would double the time by checking it too.
    test, output, _ = open_test(keeps_case=True)
    try:
        check(test, output)
    except WrongAnswer as error:
        sys.exit(str(error))


main()
