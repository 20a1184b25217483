"""Encodes a function's results, which the program's process sends to that of its tests.

Results cross as JSON, so the receiver runs nothing that the program has chosen. `None`, booleans, floats, strings,
lists and integers of usual size stand for themselves. Every other value is an object with one key, which names its
builder in `decoder.py`. The program may replace the encoder, and gains nothing by that.
"""

from __future__ import annotations

import json
import sys
import traceback
from collections import defaultdict
from collections.abc import Callable, Iterator, Sized
from contextlib import suppress
from itertools import chain, count
from types import GeneratorType
from typing import Any

from shared import MUTABLE, SCALARS, SharedObjects, aliased, items, reachable
from side import CLASS_MODULES, FIRST_CODE

# The JSON parser is recursive, so values below this depth are sent as parts of their own, up to a number of parts.
DEPTH_MAX, PARTS_MAX = 100, 1000
# Larger integers cross in hexadecimal, since their conversion to decimal takes quadratic time.
INTEGER_MAX = 1 << 1000
# In a table of this size the receiver must not create an object for each cell: all combinations of a few words, which
# fit into the program's memory, would not fit into its own.
CODED_CELLS_MIN = 1 << 16
# The number of innermost frames of a traceback that are sent.
FRAMES_MAX = 20
# The classes that are copied: module, class, builder and content. An object gets the first entry that it is an instance
# of. Its copy is exact if its own class has the builder's name.
COPIED: list[tuple[str, str, str, Callable[[Any], Any]]] = [
    ("builtins", "BaseException", "exception", lambda value: describe(value)),
    ("builtins", "tuple", "tuple", list),
    ("collections", "OrderedDict", "OrderedDict", lambda value: columns(value)),
    ("collections", "Counter", "Counter", lambda value: columns(value)),
    ("collections", "defaultdict", "defaultdict", lambda value: [value.default_factory, *columns(value)]),
    ("collections.abc", "Mapping", "dict", lambda value: columns(value)),
    ("_collections_abc", "dict_keys", "keys", list),
    ("_collections_abc", "dict_values", "values", list),
    ("_collections_abc", "dict_items", "items", list),
    ("builtins", "frozenset", "frozenset", list),
    ("collections.abc", "Set", "set", list),
    ("collections", "deque", "deque", lambda value: [list(value), value.maxlen]),
    ("builtins", "bytes", "bytes", lambda value: value.decode("latin-1")),
    ("builtins", "bytearray", "bytearray", lambda value: value.decode("latin-1")),
    ("builtins", "complex", "complex", lambda value: [float(value.real), float(value.imag)]),
    ("builtins", "range", "range", lambda value: [value.start, value.stop, value.step]),
    ("builtins", "slice", "slice", lambda value: [value.start, value.stop, value.step]),
    ("builtins", "str", "plain", str.__str__),
    ("builtins", "int", "plain", int.__int__),
    ("builtins", "float", "plain", float.__float__),
    ("builtins", "memoryview", "plain", bytes),
    ("collections", "UserString", "plain", str),
    ("re", "Pattern", "Pattern", lambda value: [value.pattern, int(value.flags)]),
    ("numpy", "ndarray", "array_of_numpy", lambda value: [value.tolist(), value.dtype.name, value.shape]),
    ("numpy", "floating", "plain", float),
    ("numpy", "generic", "plain", lambda value: value.tolist()),
    ("decimal", "Decimal", "Decimal", str),
    ("numbers", "Integral", "plain", int),
    ("numbers", "Rational", "Fraction", lambda value: [int(value.numerator), int(value.denominator)]),
    ("numbers", "Real", "plain", float),
    ("datetime", "datetime", "datetime", lambda value: [value.isoformat(), value.tzname()]),
    ("datetime", "date", "date", lambda value: value.isoformat()),
    ("datetime", "time", "time", lambda value: value.isoformat()),
    ("datetime", "timedelta", "timedelta", lambda value: [value.days, value.seconds, value.microseconds]),
    ("array", "array", "array", lambda value: [value.typecode, value.tolist()]),
    ("collections.abc", "Sequence", "plain", list),
]


class Encoder:
    """Encodes the answers of one program."""

    def __init__(self, shared: SharedObjects) -> None:
        self.shared, self.next_numbers = shared, count(-1, -1)
        # The objects for which the tests have stand-ins, by position. The position of each is its `id`.
        self.kept: dict[int, Any] = {}
        # The entry of `COPIED` for each class, or None.
        self.entries: dict[type, Any] = {}
        # For the current answer: the numbers of the objects that it does not copy, its parts, and what it gets wrong.
        self.numbers: dict[int, int] = {}
        self.parts: list[Any] = []
        self.uncopied = ""
        self.json = json.JSONEncoder(ensure_ascii=False, check_circular=False, separators=(",", ":")).encode

    def encode(self, result: list[Any], is_sharing: bool) -> bytes:
        """Encodes the only item of `result`. With `is_sharing`, the answer also updates the shared objects."""
        kind = type(result[0])
        is_sharing = is_sharing and bool(self.shared.objects or kind not in SCALARS)
        # These are the commonest answers, and the JSON encoder is slow to start.
        if not (is_sharing or self.uncopied):
            if kind is int and -INTEGER_MAX < result[0] < INTEGER_MAX:
                return b"%d" % result[0]
            if kind is bool:
                return b"true" if result[0] else b"false"
        self.numbers, self.parts = self.shared.numbers if is_sharing else {}, []
        first, changes = self.share(result) if is_sharing else ((), ())
        value = self.convert(result[0], DEPTH_MAX)
        if first or changes or self.parts or self.uncopied:
            # The list grows during the loop. Each part refers only to later ones, so these are sent first.
            parts = [{"part": [at, self.convert(part, DEPTH_MAX)]} for at, part in enumerate(self.parts)]
            doubts = [{"uncopied": self.uncopied}] if self.uncopied else []
            value = {"last": [*first, *reversed(parts), *changes, *doubts, value]}
            self.parts, self.uncopied = [], ""
        return self.json(value).encode("utf-8", "surrogatepass")

    def share(self, result: list[Any]) -> tuple[list[Any], list[Any]]:
        """Shares what the program can still change. Returns the steps that create new objects, and that fill objects."""
        if not (self.shared.objects or isinstance(result[0], BaseException) or aliased([result])):
            return [], []
        changes = self.shared.take_changes()
        changed = [number for number, content in changes.items() if type(content) is list]
        if len(changed) < len(changes):
            self.uncopied = "a change to an argument"
        changes.clear()
        # The snapshots count as second references, so everything in a changed object is shared.
        raised = [result[0].args, *vars(result[0]).values()] if isinstance(result[0], BaseException) else []
        held = reachable([*raised, *aliased([result, *map(self.shared.objects.get, changed)])])
        created = []
        for value in [it for key, it in held.items() if type(it) in MUTABLE and key not in self.numbers]:
            empty, number = value.copy(), next(self.next_numbers)
            empty.clear()
            created.append({"share": [number, self.convert(empty, DEPTH_MAX)]})
            self.shared.add(number, value)
            changed.append(number)
        contents = [self.convert_all(list(items(self.shared.objects[it])), DEPTH_MAX) for it in changed]
        return created, [{"fill": pair} for pair in zip(changed, contents)]

    def convert(self, value: Any, depth: int) -> Any:
        kind = type(value)
        if kind in SCALARS:
            return value if kind is not int or -INTEGER_MAX < value < INTEGER_MAX else {"int": hex(value)}
        if id(value) in self.numbers:
            return {"shared": self.numbers[id(value)]}
        if depth <= 0:
            self.parts.append(value)
            return (
                {"from_part": len(self.parts) - 1}
                if len(self.parts) <= PARTS_MAX
                else self.keep(self.parts.pop())
            )
        if kind is list:
            return self.convert_all(value, depth - 1)
        if kind not in self.entries:
            self.entries[kind] = next(
                (it[2:] for it in COPIED if isinstance(value, loaded_class(*it[:2]))), None
            )
        if kind is type and is_known_class(value):
            return {"class": [value.__module__, value.__name__]}
        if not self.entries[kind]:
            return self.keep(value)
        builder, content = self.entries[kind][0], self.convert(self.entries[kind][1](value), depth - 1)
        if builder == "tuple" and hasattr(kind, "_fields"):
            return {"namedtuple": [self.keep(kind, kind.__name__), list(value._fields), content]}
        is_exact = (
            builder == kind.__name__ and kind.__module__ != "main" and not getattr(value, "tzinfo", None)
        )
        # The receiver decides whether it can rebuild an exception exactly.
        if not is_exact and builder != "exception":
            self.uncopied = f"an object of class `{kind.__name__}`"
        return {builder: content}

    def convert_all(self, values: list[Any], depth: int) -> Any:
        """Converts a list. Where its items are alike, no Python code runs for each of them."""
        kinds = set(map(type, values))
        if kinds <= SCALARS:
            integers = values if kinds == {int} else [item for item in values if type(item) is int]
            if not integers or -INTEGER_MAX < min(integers) and max(integers) < INTEGER_MAX:
                return values
        elif depth > 0 and kinds in ({list}, {tuple}) and not (self.numbers and self.has_shared(values)):
            lengths = list(map(len, values))
            cells = sum(lengths) >= CODED_CELLS_MIN and coded(values)
            cells = cells or [self.convert_all(list(chain.from_iterable(values)), depth - 1)]
            return {"lists" if list in kinds else "tuples": [lengths, *cells]}
        return [self.convert(item, depth) for item in values]

    def has_shared(self, values: list[Any]) -> bool:
        return not self.numbers.keys().isdisjoint(map(id, values))

    def keep(self, value: Any, name: str = "") -> Any:
        """Keeps the object here, and describes its stand-in."""
        self.kept[id(value)], kind = value, type(value)
        if kind is GeneratorType:
            return {"generator": id(value)}
        if isinstance(value, Iterator):
            self.uncopied = f"an object of class `{kind.__name__}`"
            return {"iterator": id(value)}
        is_true, hashed = True, 0
        with suppress(Exception):
            is_true = bool(value)
        with suppress(Exception):
            hashed = hash(value)
        is_iterable = hasattr(kind, "__iter__") or hasattr(kind, "__getitem__")
        return {
            "object": [
                id(value),
                name or kind.__name__,
                is_true,
                hashed,
                isinstance(value, Sized),
                is_iterable,
            ]
        }


def loaded_class(module: str, name: str) -> Any:
    """The class, or an empty tuple of classes if its module has not been imported."""
    return getattr(sys.modules.get(module), name, ())


def is_known_class(kind: type) -> bool:
    module, name = kind.__module__, kind.__name__
    return (
        kind is type(None)
        or module in CLASS_MODULES
        and name[0] != "_"
        and kind is loaded_class(module, name)
    )


def describe(error: BaseException) -> list[Any]:
    """The names of its classes, its arguments, attributes and message, and its traceback without our own frames."""
    classes = [[kind.__module__, kind.__name__] for kind in type(error).__mro__]
    frames = traceback.extract_tb(error.__traceback__, -FRAMES_MAX)
    lines = traceback.format_list([frame for frame in frames if not frame.filename.startswith("<roundhouse")])
    lines += traceback.format_exception_only(type(error), error)
    message = ""
    with suppress(Exception):
        message = str(error)
    return [classes, error.args, vars(error), message, "".join(lines)]


def columns(mapping: Any) -> list[list[Any]]:
    return [list(mapping), list(mapping.values())]


def coded(rows: list[Any]) -> Any:
    """One letter for each cell, and the values that the letters stand for. None unless these are few texts or floats."""
    codes: dict[Any, int] = defaultdict(count(FIRST_CODE).__next__)
    kind = type(next(chain.from_iterable(rows)))
    try:
        letters = kind in (str, float) and bytes(map(codes.__getitem__, chain.from_iterable(rows)))
    except (TypeError, ValueError):
        return None
    # A float may equal another number, and 0.0 equals -0.0.
    cells = chain.from_iterable(rows) if kind is float else codes
    is_exact = set(map(type, cells)) == {kind} and 0.0 not in codes
    return [letters.decode("latin-1"), list(codes)] if letters and is_exact else None
