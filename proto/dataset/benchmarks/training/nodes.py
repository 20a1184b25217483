"""The linked lists and trees of LeetCode, with the helpers that the tests of LeetCodeDataset call."""

from typing import Any


class ListNode:
    def __init__(self, val: Any = 0, next: Any = None) -> None:
        self.val, self.next = val, next


class TreeNode:
    def __init__(self, val: Any = 0, left: Any = None, right: Any = None) -> None:
        self.val, self.left, self.right = val, left, right


def list_node(values: Any) -> Any:
    head = None
    for value in (values or [])[::-1]:
        head = ListNode(value, head)
    return head


def tree_node(values: Any) -> Any:
    """Builds a tree from its values, level by level. `None` stands for a missing child."""
    nodes = [None if value is None and at else TreeNode(value) for at, value in enumerate(values or [])]
    children = [*nodes[1:], *[None] * 2 * len(nodes)]
    for at, node in enumerate([it for it in nodes if it]):
        node.left, node.right = children[2 * at], children[2 * at + 1]
    return nodes[0] if nodes else None


def is_same_list(one: Any, other: Any) -> bool:
    while one and other and one.val == other.val:
        one, other = one.next, other.next
    return one is None and other is None


def is_same_tree(one: Any, other: Any) -> bool:
    if not (one and other):
        return not (one or other)
    return one.val == other.val and is_same_tree(one.left, other.left) and is_same_tree(one.right, other.right)
