"""Stand-ins, in the tests' process, for results that cannot be copied. The objects themselves stay with the program.

The program answers for such an object, and may lie. So a stand-in allows only questions that reveal no expected value,
and that the program cannot answer inconsistently:

- It is never compared or combined with a plain value: `result == 5` is false, and `result - 5` is an error.
- It has no method that checks a value, such as `startswith`, and no special attribute, such as `__array_interface__`.
- Between two calls, it answers only one kind of question, and repeats its first answer to each. Otherwise a wrong
  result could be empty for `len` and complete for `sorted`.
- Arithmetic on stand-ins has to return a stand-in. Otherwise any object could pass `root * root == 49`.
"""

from __future__ import annotations

import operator
from collections.abc import Callable, Iterator
from importlib import import_module
from itertools import tee
from types import GeneratorType
from typing import Any

import side

# Python derives `!=` from `==`, so the program cannot tell which of the two a test asserts.
COMPARISONS = ["eq", "lt", "le", "gt", "ge"]
ARITHMETIC = ["add", "sub", "mul", "matmul", "truediv", "floordiv", "mod", "and", "or", "xor", "neg"]
CHECKING_METHODS = {*dir(str), *dir(frozenset), *dir(float)}


class StandIn:
    """`remote` is the `Remote` of `calls.py`. `position` identifies the object in the program's process."""

    def __init__(self, remote: Any, position: int) -> None:
        self._remote, self._position = remote, int(position)

    def __reduce__(self) -> Any:
        raise TypeError("a separate test cannot copy an object of the program")


class RemoteIterator(StandIn):
    """An iterator. It may be endless, so each item crosses when a test asks for it."""

    def __iter__(self) -> RemoteIterator:
        return self

    def __next__(self) -> Any:
        return next(iter(self._remote.call(side.NEXT, (self,), {})))

    def __repr__(self) -> str:
        return "<iterator>"


class RemoteGenerator(RemoteIterator):
    """An iterator that `isinstance` takes for a generator."""

    __class__: Any = GeneratorType


class RemoteObject(StandIn):
    """Any other object. The program sends its traits with it: class name, truth value, hash and special methods."""

    _name, _is_true, _hash, _is_sized, _is_iterable = "", True, 0, False, False

    def _ask(self, kind: str, function: Any, *arguments: Any) -> Any:
        """Returns `function(self, *arguments)` from the program's process."""
        self._restrict_to(kind)
        answers = self._remote.answers
        key = repr(
            [
                function,
                *((it._position, StandIn) if isinstance(it, StandIn) else it for it in (self, *arguments)),
            ]
        )
        if key not in answers:
            answer = self._remote.use(function, self, *arguments)
            answers[key] = tee(answer, 1)[0] if function is iter else answer
        return answers[key]

    def _restrict_to(self, kind: str) -> None:
        first = kind and self._remote.answers.setdefault(self._position, kind)
        if first != kind:
            raise TypeError(f"a separate test cannot use both the {first} and the {kind} of `{self._name}`")

    def _on_items(self, function: Callable[..., Any], *arguments: Any) -> Any:
        """All questions about a collection are answered from one copy of its items."""
        if not (self._is_sized and self._is_iterable):
            answer = self._ask(f"`__{function.__name__}__`", function, *arguments)
            return answer.__copy__() if function is iter else answer
        content = self._ask("items", side.ITEMS)
        return function(content if type(content) in (list, dict) else None, *arguments)

    def __len__(self) -> int:
        # `list` asks every iterable for its length.
        if not self._is_sized:
            raise TypeError(f"object of type '{self._name}' has no len()")
        return self._on_items(len)

    def __iter__(self) -> Iterator[Any]:
        return self._on_items(iter)

    def __getitem__(self, key: Any) -> Any:
        return self._on_items(operator.getitem, key)

    def __getattr__(self, name: str) -> Any:
        value = self if name.startswith("_") else self._ask("", getattr, name)
        if not callable(value):
            return value
        if value is self or name in CHECKING_METHODS:
            raise AttributeError(f"a separate test cannot use `{self._name}.{name}`")
        return lambda *arguments: self._ask(f"method `{name}`", side.METHOD, name, *arguments)

    def __call__(self, *arguments: Any, **keywords: Any) -> Any:
        return self._remote.call(self, arguments, keywords)

    def __bool__(self) -> bool:
        return self._is_true

    def __hash__(self) -> int:
        return self._hash

    def __repr__(self) -> str:
        return f"<{self._name} object>" if self._remote.is_closed else self._ask("text", repr)

    def __str__(self) -> str:
        return repr(self) if self._remote.is_closed else self._ask("text", str)

    def __format__(self, form: str) -> str:
        return self._ask("text", format, form)


class RemoteDefault(RemoteObject):
    """The factory of a `defaultdict`. It is asked once, so the program cannot choose a value for each missing key."""

    def __call__(self, *arguments: Any, **keywords: Any) -> Any:
        return import_module("copy").deepcopy(self._ask("", side.METHOD, "__call__"))


def forwarded(name: str) -> Callable[..., Any]:
    """Returns the special method for an operator."""

    def method(self: RemoteObject, *others: Any) -> Any:
        if not all(isinstance(other, RemoteObject) for other in others):
            return NotImplemented
        for other in others:
            other._restrict_to("operators")
        result = self._ask("operators", getattr(operator, f"__{name}__"), *others)
        if name in COMPARISONS:
            return result is True
        if not isinstance(result, RemoteObject):
            raise TypeError(f"a separate test cannot use a plain result of `{self._name}.__{name}__`")
        return result

    return method


for operation in COMPARISONS + ARITHMETIC:
    setattr(RemoteObject, f"__{operation}__", forwarded(operation))
