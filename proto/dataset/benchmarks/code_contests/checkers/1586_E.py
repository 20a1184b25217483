"""1586_E: the output is a simple path for each query, such that every edge is used an even number of times.

If there are no such paths, it is NO and the expected number of extra queries.
"""

from checker_prelude import Answer, Input, NoSolution, Reader, check_single_case, require


def check(case: Reader, answer: Answer) -> None:
    _, edge_count = case.integers(2)
    edges = {(min(edge), max(edge)) for edge in case.rows(edge_count, 2)}
    queries = case.rows(case.integer(), 2)
    if not answer.says_yes():
        answer.integer()
        raise NoSolution
    paths = [answer.integers(answer.count()) for _ in queries]

    odd_edges: set[tuple[int, int]] = set()
    for number, ((start, end), path) in enumerate(zip(queries, paths), 1):
        require(path[:1] == [start] and path[-1] == end, f"path {number} does not lead from a to b")
        steps = [(min(step), max(step)) for step in zip(path, path[1:])]
        require(all(step in edges for step in steps), f"path {number} uses an edge that is not in the graph")
        require(len(set(path)) == len(path), f"path {number} visits a node twice")
        odd_edges ^= set(steps)

    require(not odd_edges, "an edge has an odd weight")


def validate(test: Input) -> None:
    size, edge_count = test.row(n=(2, 300_000), m=(1, 300_000))
    edges = test.rows(edge_count, x=(1, size), y=(1, size))
    test.require(all(x != y for x, y in edges), "an edge is a loop")
    test.require_distinct("the edges", [frozenset(edge) for edge in edges])
    test.require_connected(size, edges)

    query_count = test.integer("q", 1, 300_000 // size)
    for query in test.rows(query_count, a=(1, size), b=(1, size)):
        test.require_distinct("a and b", query)


check_single_case(check, validate)
