"""The objects that both the tests and the program refer to.

Each process has its own copy of such an object, under the same number. Every message carries the changes that its
sender made to them, so the two copies behave like one object. An object stops being shared as soon as one process no
longer refers to it.
"""

from __future__ import annotations

import sys
from collections import Counter, OrderedDict, defaultdict, deque
from collections.abc import Collection, Iterable
from itertools import chain, compress
from operator import is_not
from pickle import dumps
from typing import Any

SCALARS = {type(None), bool, int, float, str}
SEQUENCES = {list, tuple}
DICTIONARIES = {dict, OrderedDict, Counter, defaultdict}
# The types whose changes can be copied.
MUTABLE = {list, set, bytearray, deque, *DICTIONARIES}
CONTAINERS = {tuple, frozenset, *MUTABLE}
# A set of up to this size is built in several orders, until it iterates like its original.
SHUFFLED_ITEMS_MAX, SHUFFLES_MAX = 100, 30
# An interpreter without reference counts treats every object as shared.
count_references = getattr(sys, "getrefcount", lambda value: sys.maxsize)


class SharedObjects:
    """One process's copies, by number. The tests assign positive numbers, and the program assigns negative ones."""

    def __init__(self) -> None:
        self.objects: dict[int, Any] = {}
        # The number of each object, by its `id`.
        self.numbers: dict[int, int] = {}
        self.snapshots: dict[int, Any] = {}

    def add(self, number: int, value: Any) -> None:
        """Also records that the other process has the object's current content."""
        self.objects[number], self.numbers[id(value)], self.snapshots[number] = value, number, snapshot(value)

    def remove(self, number: int) -> None:
        self.numbers.pop(id(self.objects.pop(number)), None)
        del self.snapshots[number]

    def update(self, number: int, content: list[Any]) -> bool:
        """Applies a change that the other process made. Returns whether the copy is exact."""
        is_exact = fill(self.objects[number], content)
        self.add(number, self.objects[number])
        return is_exact

    def take_changes(self) -> dict[int, Any]:
        """Returns the new snapshots of the objects that this process has changed since the last message."""
        changes = {}
        for number, old in self.snapshots.items():
            new = snapshot(self.objects[number])
            if len(new) != len(old) or (any(map(is_not, new, old)) if type(new) is list else new != old):
                changes[number] = new
        self.snapshots.update(changes)
        return changes

    def release_unused(self) -> list[int]:
        """Removes the objects that only this table refers to. Containers come before their items, which they keep alive."""
        unused = []
        for number in list(self.objects):
            if count_references(self.objects[number]) <= 2:
                self.remove(number)
                unused.append(number)
        return unused


def items(value: Any) -> Iterable[Any]:
    """The items of a container; for a dictionary, all keys and then all values."""
    if type(value) in DICTIONARIES:
        return chain(value, value.values())
    return value if type(value) in CONTAINERS else ()


def items_of_all(values: Collection[Any]) -> Iterable[Any]:
    """The items of all these values. No Python code runs for each of them if they are lists and tuples."""
    return chain.from_iterable(values if SEQUENCES.issuperset(map(type, values)) else map(items, values))


def snapshot(value: Any) -> Any:
    """A list of the items of a mutable container. For other objects, a pickle that only serves to detect a change."""
    if type(value) in MUTABLE:
        return list(items(value))
    try:
        return dumps(value)
    except Exception:  # noqa: BLE001
        return b""


def fill(container: Any, content: list[Any]) -> bool:
    """Replaces the items of a mutable container. Returns false if a set iterates in another order than `content`."""
    container.clear()
    if type(container) in DICTIONARIES:
        for key, value in zip(content, content[len(content) // 2 :]):
            container[key] = value
    elif type(container) is not set:
        container.extend(content)
    else:
        # The order depends on the size of the hash table, which differs with these sources, and on collisions.
        for attempt in range(SHUFFLES_MAX if len(content) <= SHUFFLED_ITEMS_MAX else 1):
            order = sorted(content, key=lambda item: attempt and hash((attempt, item)))
            for source in (dict.fromkeys, list, frozenset):
                container.clear()
                container.update(source(order))
                if list(container) == content:
                    return True
        return False
    return True


def reachable(values: Iterable[Any]) -> dict[int, Any]:
    """These values and everything in them, except scalars, by `id`. Containers come before their items."""
    found: dict[int, Any] = {}
    while level := {id(it): it for it in values if type(it) not in SCALARS and id(it) not in found}:
        found.update(level)
        values = items_of_all(level.values())
    return found


def aliased(level: list[Any]) -> list[Any]:
    """The outermost containers in these containers that have a second reference, from anywhere in this process."""
    found: list[Any] = []
    while not CONTAINERS.isdisjoint(map(type, items_of_all(level))):
        level = [it for it in items_of_all(level) if type(it) in CONTAINERS]
        # Its parent, `level` and `map` each hold one reference.
        counts = list(map(count_references, level))
        found += compress(level, map((3).__lt__, counts))
        level = list(compress(level, map((3).__ge__, counts)))
    return found
