"""arc183_d: the output removes two leaves at a time, keeps a perfect matching, and has the highest score.

With a centroid as the root, no score exceeds the sum of all depths, and some procedure reaches that sum.
A procedure is therefore optimal exactly if the path between each pair of leaves visits the root.

A perfect matching remains exactly if that path alternates between matched and unmatched edges, and starts and
ends with a matched one. The removal then swaps the two kinds of edge along the path.
"""

from checker_prelude import Answer, Reader, check_single_case, is_permutation, require


class Tree:
    """A tree that is rooted at a centroid and split into heavy chains. The root belongs to no chain."""

    def __init__(self, neighbours: "list[list[int]]") -> None:
        count = len(neighbours) - 1
        order, _, sizes = traverse(neighbours, 1)
        self.root = next(vertex for vertex in reversed(order) if 2 * sizes[vertex] > count)
        order, self.parents, sizes = traverse(neighbours, self.root)

        self.depths = [0] * (count + 1)
        self.tops = list(range(count + 1))
        # The child of the root that each vertex descends from.
        self.branches = list(range(count + 1))
        # For the top of each chain, whether it is matched with its parent.
        self.is_matched_up = [size % 2 == 1 for size in sizes]
        # For the top of each chain, the depths at which it is matched into other chains, deepest first.
        self.exits: dict[int, list[int]] = {}

        for vertex in order[1:]:
            parent = self.parents[vertex]
            self.depths[vertex] = self.depths[parent] + 1
            if parent != self.root:
                self.branches[vertex] = self.branches[parent]
                if 2 * sizes[vertex] >= sizes[parent]:
                    self.tops[vertex] = self.tops[parent]

        for vertex in reversed(order[1:]):
            parent = self.parents[vertex]
            if self.tops[vertex] == vertex and self.is_matched_up[vertex] and parent != self.root:
                self.exits.setdefault(self.tops[parent], []).append(self.depths[parent])

    def swap_path(self, leaf: int) -> bool:
        """Swaps the edges from `leaf` to the root. Returns whether they alternated, from a matched one on."""
        depths, is_matched_up = self.depths, self.is_matched_up
        vertex = leaf
        while vertex != self.root:
            top, depth = self.tops[vertex], depths[vertex]
            exits = self.exits.setdefault(top, [])
            # A chain alternates from its top down to its first exit, so only the top's edge needs a check.
            if exits and exits[-1] < depth:
                return False
            if is_matched_up[top] != ((depths[leaf] - depths[top]) % 2 == 0):
                return False

            is_matched_up[top] = not is_matched_up[top]
            if (depths[leaf] - depth) % 2 == 1:
                exits.pop()
            elif vertex != leaf:
                exits.append(depth)
            vertex = self.parents[top]
        return True


def traverse(neighbours: "list[list[int]]", root: int) -> "tuple[list[int], list[int], list[int]]":
    """Returns the vertices in breadth-first order, their parents, and the sizes of their subtrees."""
    order = [root]
    parents = [0] * len(neighbours)
    for vertex in order:
        for neighbour in neighbours[vertex]:
            if neighbour != root and not parents[neighbour]:
                parents[neighbour] = vertex
                order.append(neighbour)

    sizes = [1] * len(neighbours)
    for vertex in reversed(order):
        sizes[parents[vertex]] += sizes[vertex]
    return order, parents, sizes


def check(case: Reader, answer: Answer) -> None:
    size = case.integer()
    neighbours: list[list[int]] = [[] for _ in range(size + 1)]
    for first, second in case.rows(size - 1, 2):
        neighbours[first].append(second)
        neighbours[second].append(first)
    removed = answer.integers(size)

    require(is_permutation(removed), "the vertices are not a permutation of 1 to N")

    tree = Tree(neighbours)
    degrees = list(map(len, neighbours))
    for number, (first, second) in enumerate(zip(removed[::2], removed[1::2]), 1):
        visits_root = tree.branches[first] != tree.branches[second]
        require(visits_root, f"operation {number} puts the highest score out of reach")
        are_leaves = degrees[first] == degrees[second] == 1
        require(are_leaves, f"operation {number} removes a vertex that is not a leaf")

        has_odd_length = (tree.depths[first] + tree.depths[second]) % 2 == 1
        alternates = has_odd_length and tree.swap_path(first) and tree.swap_path(second)
        require(alternates, f"after operation {number}, the tree has no perfect matching")

        degrees[tree.parents[first]] -= 1
        degrees[tree.parents[second]] -= 1


check_single_case(check, keeps_case=True)
