"""Builds results in the tests' process from the JSON of `values.py`. The program may have written that JSON itself."""

from __future__ import annotations

import builtins
import json
import sys
from collections import Counter, OrderedDict, defaultdict, deque
from collections.abc import Callable, Iterator
from importlib import import_module
from itertools import islice, repeat
from typing import Any

import failure
from shared import MUTABLE, fill
from side import CLASS_MODULES, FIRST_CODE
from stand_ins import RemoteDefault, RemoteGenerator, RemoteIterator, RemoteObject

BUILDERS: dict[str, Callable[[Any], Any]] = {
    "plain": lambda value: value,
    "last": lambda steps: steps[-1],
    "int": lambda digits: int(digits, 16),
    "complex": lambda parts: complex(*parts),
    "bytes": lambda text: text.encode("latin-1"),
    "bytearray": lambda text: bytearray(text, "latin-1"),
    "range": lambda bounds: range(*bounds),
    "slice": lambda bounds: slice(*bounds),
    "tuple": tuple,
    "deque": lambda parts: deque(*parts),
    "keys": lambda keys: dict.fromkeys(keys).keys(),
    "values": lambda values: dict(enumerate(values)).values(),
    "items": lambda items: dict(items).items(),
    "dict": lambda columns: dict(zip(*columns)),
    "Counter": lambda columns: Counter(dict(zip(*columns))),
    "OrderedDict": lambda columns: OrderedDict(zip(*columns)),
    "defaultdict": lambda parts: defaultdict(default_factory(parts[0]), zip(*parts[1:])),
    "lists": lambda rows: list(map(list, split(*rows))),
    "tuples": lambda rows: list(map(tuple, split(*rows))),
    "Pattern": lambda parts: import_module("re").compile(*parts),
    "Decimal": lambda text: import_module("decimal").Decimal(text),
    "Fraction": lambda parts: import_module("fractions").Fraction(*map(int.__index__, parts)),
    "datetime": lambda parts: build_datetime(*parts),
    "date": lambda text: import_module("datetime").date.fromisoformat(text),
    "time": lambda text: import_module("datetime").time.fromisoformat(text),
    "timedelta": lambda parts: import_module("datetime").timedelta(*parts),
    "array": lambda parts: import_module("array").array(*parts),
    "class": lambda names: find_class(*names),
    "array_of_numpy": lambda parts: numpy_array(*parts),
}


class Decoder:
    """`remote` is the `Remote` of `calls.py`."""

    def __init__(self, remote: Any) -> None:
        self.remote, self.shared = remote, remote.shared
        self.stand_ins: dict[int, Any] = {}
        self.named_tuples: dict[int, Any] = {}
        self.parts: dict[int, Any] = {}
        self.builders = {
            **BUILDERS,
            "set": self.build_set,
            "frozenset": lambda content: self.ordered(frozenset(self.build_set(content)), content),
            "namedtuple": self.build_named_tuple,
            "iterator": lambda position: self.stand_in(RemoteIterator, position),
            "generator": lambda position: self.stand_in(RemoteGenerator, position),
            "object": self.build_object,
            "part": lambda pair: self.parts.update([pair]),
            "from_part": self.parts.pop,
            "share": self.share,
            "shared": self.shared.objects.__getitem__,
            "fill": self.fill_shared,
            "exception": lambda parts: self.build_exception(*parts),
            "uncopied": remote.doubt,
        }
        self.json = json.JSONDecoder(object_pairs_hook=self.build, parse_constant=self.constant).raw_decode

    def decode(self, message: bytes) -> Any:
        """Returns the value. The numbers of the objects that are no longer shared follow it. May raise any exception."""
        text = message.decode("utf-8", "surrogatepass")
        value, end = self.json(text)
        if end < len(text):
            for number in text[end:].split():
                self.shared.remove(int(number))
        return value

    def build(self, pairs: list[tuple[str, Any]]) -> Any:
        [(name, content)] = pairs
        return self.builders[name](content)

    def constant(self, name: str) -> float:
        # Containers compare NaN by identity.
        if name == "NaN":
            self.remote.doubt("the identity of a NaN")
        return float(name)

    def share(self, pair: list[Any]) -> None:
        number, empty = pair
        if number >= 0 or number in self.shared.objects or type(empty) not in MUTABLE or empty:
            raise ValueError("it is no new container")
        self.shared.add(number, empty)

    def fill_shared(self, pair: list[Any]) -> None:
        number, content = pair
        if type(self.shared.objects[number]) not in MUTABLE or type(content) is not list:
            raise TypeError("it changes an object that is no container")
        if not self.shared.update(number, content):
            self.remote.doubt("the order of a set")

    def build_set(self, content: list[Any]) -> set[Any]:
        built: set[Any] = set()
        fill(built, content)
        return self.ordered(built, content)

    def ordered(self, built: Any, content: list[Any]) -> Any:
        if list(built) != content:
            self.remote.doubt("the order of a set")
        return built

    def build_named_tuple(self, parts: list[Any]) -> Any:
        original, fields, content = parts
        # A field could pose as a method that checks a value, such as `startswith`.
        if any(map(callable, content)):
            return tuple(content)
        if original._position not in self.named_tuples:
            kind = import_module("collections").namedtuple(original._name, fields, rename=True)
            # The program gets an object of its own class back.
            kind.__reduce__ = lambda value: (original, tuple(value))
            self.named_tuples[original._position] = kind
        return self.named_tuples[original._position](*content)

    def build_exception(
        self, classes: list[list[str]], arguments: Any, attributes: Any, message: str, traceback: str
    ) -> BaseException:
        """An exception of those of its classes that exist here, and that no test takes for anything but an error."""
        found: list[Any] = [vars(sys.modules.get(module, builtins)).get(name) for module, name in classes]
        bases = [
            it
            for it in found
            if isinstance(it, type) and issubclass(it, BaseException) and is_plain_error(it)
        ]
        error = instance(bases[0] if bases else Exception, arguments)
        if not bases or bases[0] is not found[0] or failure.shown(error, str) != failure.clipped(message):
            self.remote.doubt(f"an exception of class `{classes[0][1]}`")
            kind = type(classes[0][1], tuple(bases) or (Exception,), {"__str__": lambda _: message})
            error = instance(kind, arguments)
        if isinstance(error, NameError) and message.partition("'")[2].partition("'")[0] in self.remote.names:
            self.remote.doubt("a name that the test defines")
        vars(error).update(it for it in attributes.items() if it[0][0] != "_" and not callable(it[1]))
        setattr(error, failure.REMOTE_TRACEBACK, failure.clipped(traceback))
        return error

    def stand_in(self, kind: type, position: int) -> Any:
        return self.stand_ins.setdefault(position, kind(self.remote, position))

    def build_object(self, traits: list[Any]) -> RemoteObject:
        position, name, is_true, hashed, is_sized, is_iterable = traits
        found = self.stand_in(RemoteObject, position)
        found._name, found._is_true, found._hash = "" + name, is_true is True, int(hashed)
        found._is_sized, found._is_iterable = is_sized is True, is_iterable is True
        self.remote.doubt(f"an object of class `{name}`")
        return found


def instance(kind: Any, arguments: Any) -> BaseException:
    """Creates an exception without running the constructor, which may take other arguments."""
    try:
        error = kind.__new__(kind)
    except TypeError:
        error = Exception()
    error.args = tuple(arguments)
    return error


def is_plain_error(kind: type) -> bool:
    """These others would end a loop over the inputs, or skip the test."""
    is_of_framework = kind.__module__.startswith(("unittest", "_pytest"))
    return not is_of_framework and not issubclass(kind, (StopIteration, StopAsyncIteration))


def build_datetime(text: str, zone: str | None) -> Any:
    module = import_module("datetime")
    moment = module.datetime.fromisoformat(text)
    is_named = zone != moment.tzname()
    return moment.replace(tzinfo=module.timezone(moment.utcoffset(), zone)) if is_named else moment


def default_factory(factory: Any) -> Any:
    return RemoteDefault(factory._remote, factory._position) if isinstance(factory, RemoteObject) else factory


def find_class(module: str, name: str) -> type:
    found = getattr(import_module(module), name, type(None)) if module in CLASS_MODULES else None
    if not isinstance(found, type) or name.startswith("_"):
        raise TypeError("it names no class of the standard library")
    return found


def numpy_array(content: Any, kind: str, shape: tuple[int, ...]) -> Any:
    """An array of numbers for tests that use numpy, and the plain content for all others."""
    numpy = sys.modules.get("numpy")
    if numpy and kind.rstrip("0123456789") in ("bool", "int", "uint", "float", "complex"):
        return numpy.array(content, kind).reshape(shape)
    return content


def split(lengths: list[int], cells: Any, values: list[Any] | None = None) -> Iterator[Iterator[Any]]:
    if values:
        cells = map([*repeat(None, FIRST_CODE), *values].__getitem__, cells.encode("latin-1"))
    return map(islice, repeat(iter(cells)), lengths)
