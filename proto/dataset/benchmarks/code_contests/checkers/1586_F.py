"""1586_F: the output colors the edges with the fewest colors, so that no path of k edges has just one."""

from checker_prelude import Answer, Input, Reader, check_single_case, require, require_legal


def check(case: Reader, answer: Answer) -> None:
    size, forbidden_length = case.integers(2)
    color_count = answer.integer()
    colors = answer.integers(size * (size - 1) // 2)

    require_legal(size >= 2)
    answer.minimize(color_count, "the number of colors")
    require(min(colors) >= 1 and max(colors) <= color_count, "a color is not between 1 and c")
    require(len(set(colors)) == color_count, "fewer than c colors are used")

    # For each node and color, the length of the longest path in that color that ends at the node.
    lengths: list[dict[int, int]] = [{} for _ in range(size)]
    remaining_colors = iter(colors)
    for node, at_start in enumerate(lengths):
        for at_end, color in zip(lengths[node + 1 :], remaining_colors):
            at_end[color] = max(at_end.get(color, 0), at_start.get(color, 0) + 1)

    longest = max(max(at_end.values()) for at_end in lengths[1:])
    require(longest < forbidden_length, f"a path of length {longest} has only one color")


def validate(test: Input) -> None:
    size, length = test.row(n=(3, 1000), k=(2, 999))
    test.require_between("k", length, 2, size - 1)


check_single_case(check, validate)
