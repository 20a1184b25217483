"""The process that holds the program of a function task: it answers the requests of `side.py` until they end.

Requests arrive on standard input and answers leave on standard output; the program gets neither. This process
never has a test or an expected value, and the tests trust nothing that it says.
"""

from __future__ import annotations

import traceback
from contextlib import suppress
from itertools import islice
from os import _exit, getpid
from pickle import dumps, loads
from typing import Any, NoReturn

import side
from values import Encoder

# Frames of a traceback, the innermost ones.
FRAMES_MAX = 20


class Program:
    """Each method answers one kind of request with the kind of its answer and a value."""

    def __init__(self, names: dict[str, Any], harness: Any) -> None:
        self.names, self.harness, self.encoder = names, harness, Encoder()
        self.function: Any = None

    def prepare(self, harness: bytes, setup: bytes) -> tuple[bytes, Any]:
        side.run(self.harness or harness, "harness", self.names)
        side.run(setup, "setup", self.names)
        return side.RETURNED, None

    def load(self, name: str) -> tuple[bytes, Any]:
        with open("main.py", "rb", 0) as file:
            source = file.readall()
        try:
            code = compile(source, "main.py", "exec", dont_inherit=True)
        except Exception as error:  # noqa: BLE001
            return side.UNCOMPILED, "".join(traceback.format_exception_only(type(error), error))
        side.run(code, "main.py", self.names)
        self.function = self.find(name)
        return side.RETURNED, None

    def find(self, name: str) -> Any:
        """`Solution.f` is a method of one object of that class or, in a program without the class, the function `f`."""
        owner, _, method = name.rpartition(".")
        if owner in self.names:
            found = self.names[owner]
            return getattr(found() if isinstance(found, type) else found, method)
        if method not in self.names:
            raise NameError(f"the program does not define `{name}`")
        return self.names[method]

    def import_modules(self, *lines: bytes) -> tuple[bytes, Any]:
        for line in lines:
            # It may be a line of a text, or the first line of a longer statement.
            with suppress(Exception):
                side.run(line, "case", self.names)
        return side.RETURNED, None

    def call(
        self, arguments: tuple[Any, ...], keywords: dict[str, Any], kept: list[int]
    ) -> tuple[bytes, Any]:
        if not kept:
            return side.RETURNED, self.function(*arguments, **keywords)
        given = [*arguments, *keywords.values()]
        watched = [given[position] for position in kept]
        before = list(map(snapshot, watched))
        result = self.function(*arguments, **keywords)
        changed = [[] if snapshot(value) == old else [value] for value, old in zip(watched, before)]
        return side.RETURNED, [result, changed, [value is result for value in watched]]

    def next_item(self, position: int) -> tuple[bytes, Any]:
        return side.RETURNED, list(islice(self.encoder.iterators[position], 1))


def main(imports: str) -> NoReturn:
    names, harness, files = side.start(imports, [0, 1])
    names["_recorded"] = b""
    channel, program, own = side.Channel(*files), Program(names, harness), getpid()
    methods: dict[bytes, Any] = {
        side.PREPARE: program.prepare,
        side.LOAD: program.load,
        side.IMPORT: program.import_modules,
        side.CALL: program.call,
        side.NEXT: program.next_item,
    }
    try:
        while True:
            request, contents = channel.receive()
            if request == side.QUIT:
                _exit(0)
            for content in loads(contents):
                try:
                    kind, value = methods[request](*loads(content))
                    answer = program.encoder.encode(value)
                except BaseException as error:  # noqa: BLE001
                    kind, answer = side.RAISED, program.encoder.encode(describe(error))
                value = None
                # A child of the program is not what is judged.
                if getpid() != own:
                    _exit(1)
                channel.send(kind, answer)
    except (EOFError, BrokenPipeError):
        _exit(0)
    except BaseException:  # noqa: BLE001
        traceback.print_exc()
    finally:
        _exit(1)


def snapshot(value: object) -> object:
    """Something that differs after a change of the value."""
    try:
        return dumps(value)
    except Exception:  # noqa: BLE001
        return object()


def describe(error: BaseException) -> list[Any]:
    """The names of its classes, its arguments, and its traceback without the frames of this file."""
    classes = [[kind.__module__, kind.__name__] for kind in type(error).__mro__]
    frames = traceback.extract_tb(error.__traceback__, -FRAMES_MAX)
    lines = traceback.format_list([frame for frame in frames if not frame.filename.startswith("<roundhouse")])
    return [classes, error.args, "".join(lines + traceback.format_exception_only(type(error), error))]
