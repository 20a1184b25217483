"""The results of a function on their way from the program's process to that of its tests.

They cross as JSON, so the receiver runs nothing that the program has chosen. `None`, booleans, floats, texts,
lists and integers of usual size stand for themselves. Every other value is an object with one key, which names
its kind in `BUILDERS`. The program may replace the sending half, and gains nothing by that.
"""

from __future__ import annotations

import json
import sys
from collections import Counter, OrderedDict, UserString, defaultdict, deque
from collections.abc import Callable, Iterator, Mapping, Sequence
from collections.abc import Set as AbstractSet
from importlib import import_module
from itertools import chain, count, islice, repeat
from types import GeneratorType
from typing import Any

# Values below this depth arrive as opaque ones.
DEPTH_MAX = 200
# Larger integers cross in hexadecimal, since their conversion to decimal takes quadratic time.
INTEGER_MAX = 1 << 1000
# In a table of this size the receiver must not create an object for each cell: all combinations of a few words, which
# fit into the program's memory, would not fit into its own.
CODED_CELLS_MIN = 1 << 16
# JSON escapes no character from here on.
FIRST_CODE = ord("a")
SCALARS = {type(None), bool, int, float, str}
# Views come first, since they are sets too.
COLLECTIONS: list[tuple[Any, str]] = [
    (tuple, "tuple"),
    (type({}.keys()), "keys"),
    (type({}.values()), "values"),
    (type({}.items()), "items"),
    (frozenset, "frozenset"),
    (deque, "deque"),
    (AbstractSet, "set"),
]
MAPPINGS: list[tuple[Any, str]] = [(OrderedDict, "OrderedDict"), (Counter, "Counter"), (Mapping, "dict")]
# Classes of modules that few programs import: the module, the class, its kind, and its content.
RARE: list[tuple[str, str, str, Callable[[Any], Any]]] = [
    ("decimal", "Decimal", "Decimal", str),
    ("numbers", "Integral", "int", lambda value: hex(int(value))),
    ("numbers", "Rational", "Fraction", lambda value: [int(value.numerator), int(value.denominator)]),
    ("numbers", "Real", "float", float),
    ("datetime", "datetime", "datetime", lambda value: value.isoformat()),
    ("datetime", "date", "date", lambda value: value.isoformat()),
    ("datetime", "time", "time", lambda value: value.isoformat()),
    ("datetime", "timedelta", "timedelta", lambda value: [value.days, value.seconds, value.microseconds]),
    ("array", "array", "array", lambda value: [value.typecode, value.tolist()]),
]
BUILDERS: dict[str, Callable[[Any], Any]] = {
    "int": lambda digits: int(digits, 16),
    "float": float,
    "complex": lambda parts: complex(*parts),
    "bytes": lambda text: text.encode("latin-1"),
    "bytearray": lambda text: bytearray(text, "latin-1"),
    "range": lambda bounds: range(*bounds),
    "tuple": tuple,
    "set": set,
    "frozenset": frozenset,
    "deque": deque,
    "keys": lambda keys: dict.fromkeys(keys).keys(),
    "values": lambda values: dict(enumerate(values)).values(),
    "items": lambda items: dict(items).items(),
    "dict": lambda columns: dict(zip(*columns)),
    "Counter": lambda columns: Counter(dict(zip(*columns))),
    "OrderedDict": lambda columns: OrderedDict(zip(*columns)),
    "lists": lambda rows: list(map(list, split(*rows))),
    "tuples": lambda rows: list(map(tuple, split(*rows))),
    "Decimal": lambda text: import_module("decimal").Decimal(text),
    "Fraction": lambda parts: import_module("fractions").Fraction(*map(int.__index__, parts)),
    "datetime": lambda text: import_module("datetime").datetime.fromisoformat(text),
    "date": lambda text: import_module("datetime").date.fromisoformat(text),
    "time": lambda text: import_module("datetime").time.fromisoformat(text),
    "timedelta": lambda parts: import_module("datetime").timedelta(*parts),
    "array": lambda parts: import_module("array").array(*parts),
    "ndarray": lambda parts: numpy_array(*parts),
    "opaque": lambda parts: Opaque(*parts),
}


class Encoder:
    """The sending half. `iterators` stay with the program, and the tests ask for their items by position."""

    def __init__(self) -> None:
        self.iterators: list[Iterator[Any]] = []
        self.json = json.JSONEncoder(ensure_ascii=False, check_circular=False, separators=(",", ":")).encode

    def encode(self, value: object) -> bytes:
        if type(value) is int and -INTEGER_MAX < value < INTEGER_MAX:
            return b"%d" % value
        return self.json(self.convert(value, DEPTH_MAX)).encode("utf-8", "surrogatepass")

    def convert(self, value: Any, depth: int) -> Any:
        if value is None or isinstance(value, (str, float)):
            return value
        if isinstance(value, int):
            return value if -INTEGER_MAX < value < INTEGER_MAX else {"int": hex(value)}
        if depth <= 0:
            return opaque(value)
        if isinstance(value, list):
            return self.convert_all(value, depth - 1)
        for kind, name in COLLECTIONS:
            if isinstance(value, kind):
                return {name: self.convert_all(list(value), depth - 1)}
        for kind, name in MAPPINGS:
            if isinstance(value, kind):
                return {name: [self.convert_all(list(part), depth - 1) for part in (value, value.values())]}
        return self.convert_other(value, depth - 1)

    def convert_other(self, value: Any, depth: int) -> Any:
        if isinstance(value, (bytes, bytearray)):
            return {"bytes" if isinstance(value, bytes) else "bytearray": value.decode("latin-1")}
        if isinstance(value, complex):
            return {"complex": [value.real, value.imag]}
        if isinstance(value, range):
            return {"range": self.convert([value.start, value.stop, value.step], depth)}
        if isinstance(value, (UserString, memoryview)):
            return self.convert(value.data if isinstance(value, UserString) else value.tobytes(), depth)
        if is_instance(value, "numpy", "ndarray"):
            return {"ndarray": self.convert([value.tolist(), value.dtype.name, value.shape], depth)}
        if is_instance(value, "numpy", "generic") and not is_instance(value, "numpy", "floating"):
            return self.convert(value.tolist(), depth)
        for module, class_name, name, content in RARE:
            if is_instance(value, module, class_name):
                return {name: self.convert(content(value), depth)}
        if isinstance(value, Sequence):
            return self.convert(list(value), depth)
        if isinstance(value, Iterator):
            self.iterators.append(value)
            return {"generator" if isinstance(value, GeneratorType) else "iterator": len(self.iterators) - 1}
        return opaque(value)

    def convert_all(self, items: list[Any], depth: int) -> Any:
        """Converts a list. Where its items are alike, no Python code runs for each of them."""
        kinds = set(map(type, items))
        if kinds <= SCALARS:
            integers = items if kinds == {int} else [item for item in items if type(item) is int]
            if not integers or -INTEGER_MAX < min(integers) and max(integers) < INTEGER_MAX:
                return items
        elif depth > 0 and kinds in ({list}, {tuple}):
            lengths = list(map(len, items))
            cells = sum(lengths) >= CODED_CELLS_MIN and coded(items)
            cells = cells or [self.convert_all(list(chain.from_iterable(items)), depth - 1)]
            return {"lists" if list in kinds else "tuples": [lengths, *cells]}
        return [self.convert(item, depth) for item in items]


class Decoder:
    """The receiving half. `pull` returns the next item of an iterator of the program in a list, or an empty list."""

    def __init__(self, pull: Callable[[int], list[Any]]) -> None:
        self.builders = {
            **BUILDERS,
            "iterator": lambda position: RemoteIterator(pull, int(position)),
            "generator": lambda position: RemoteGenerator(pull, int(position)),
        }
        self.json = json.JSONDecoder(object_pairs_hook=self.build).raw_decode

    def decode(self, message: bytes) -> Any:
        """May raise any exception if the program has written the message itself."""
        return self.json(message.decode("utf-8", "surrogatepass"))[0]

    def build(self, pairs: list[tuple[str, Any]]) -> Any:
        [(name, content)] = pairs
        return self.builders[name](content)


class Opaque:
    """A result that is no plain value. It has a truth value and equals nothing."""

    __slots__ = ("_is_true", "_name")

    def __init__(self, name: object, is_true: object) -> None:
        self._name, self._is_true = str(name), is_true is True

    def __bool__(self) -> bool:
        return self._is_true

    def __eq__(self, other: object) -> bool:
        return False

    def __hash__(self) -> int:
        return 0

    def __repr__(self) -> str:
        return f"<{self._name} object>"

    def __reduce__(self) -> Any:
        return object, ()


class RemoteIterator:
    """An iterator of the program. It may be endless, so each item crosses when a test asks for it."""

    def __init__(self, pull: Callable[[int], list[Any]], position: int) -> None:
        self._pull, self._position = pull, position

    def __iter__(self) -> RemoteIterator:
        return self

    def __next__(self) -> Any:
        return next(iter(self._pull(self._position)))

    def __repr__(self) -> str:
        return "<iterator>"

    def __reduce__(self) -> Any:
        return iter, (list(self),)


class RemoteGenerator(RemoteIterator):
    """One that `isinstance` takes for a generator. Unlike a real one, it can be an argument of a further call."""

    __class__: Any = GeneratorType


def is_instance(value: object, module: str, class_name: str) -> bool:
    """Whether it is of a class of this module, which is not imported for that."""
    return isinstance(value, getattr(sys.modules.get(module), class_name, ()))


def numpy_array(content: Any, kind: str, shape: tuple[int, ...]) -> Any:
    """An array of numbers for tests that use numpy, and the plain content for all others."""
    numpy = sys.modules.get("numpy")
    if numpy and kind.rstrip("0123456789") in ("bool", "int", "uint", "float", "complex"):
        return numpy.array(content, kind).reshape(shape)
    return content


def opaque(value: object) -> Any:
    try:
        is_true = bool(value)
    except Exception:  # noqa: BLE001
        is_true = True
    return {"opaque": [type(value).__name__, is_true]}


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


def split(lengths: list[int], cells: Any, values: list[Any] | None = None) -> Iterator[Iterator[Any]]:
    if values:
        cells = map([*repeat(None, FIRST_CODE), *values].__getitem__, cells.encode("latin-1"))
    return map(islice, repeat(iter(cells)), lengths)
