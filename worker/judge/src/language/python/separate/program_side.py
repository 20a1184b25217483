"""The process that holds the program of a function task: it answers the requests of `side.py` until they end.

Requests arrive on standard input and answers leave on standard output; the program gets neither. This process
never has a test or an expected value, and the tests trust nothing that it says.
"""

from __future__ import annotations

import builtins
import sys
import traceback
from collections.abc import Callable
from contextlib import suppress
from io import BytesIO
from itertools import islice
from os import O_RDONLY, _exit, close, getpid, read
from os import open as open_file
from pickle import Unpickler, dumps, loads
from typing import Any, NoReturn

import side
from shared import SharedObjects, fill, snapshot
from values import Encoder

REHEARSED_PROGRAM = b"from typing import List\ndef f(a: List[int]):\n    return [it for it in a if it][0]"


class Request(Unpickler):
    """Reads a request that refers to objects of the program's process."""

    encoder: Encoder

    def persistent_load(self, key: Any) -> Any:
        return self.encoder.shared.objects[key] if type(key) is int else self.encoder.kept[int(key)]


class Program:
    """Each method answers one kind of request with the kind of its answer and a value."""

    def __init__(self, names: dict[str, Any], harness: Any, channel: side.Channel) -> None:
        self.names, self.harness, self.channel, self.shared = names, harness, channel, SharedObjects()
        self.read_program: Callable[[], bytes] = read_program
        self.leave: Callable[[int], NoReturn] = _exit
        self.encoder = Encoder(self.shared)
        self.targets: dict[str, Any] = {
            side.NEXT: lambda iterator: list(islice(iterator, 1)),
            side.ITEMS: lambda value: (
                dict(value) if hasattr(value, "keys") else list(islice(value, len(value)))
            ),
            side.METHOD: lambda value, name, *arguments: getattr(value, name)(*arguments),
        }
        self.methods: dict[bytes, Any] = {
            side.PREPARE: self.prepare,
            side.LOAD: self.load,
            side.IMPORT: self.import_modules,
            side.CALL: self.call,
        }
        self.is_sharing = False

    def serve(self) -> None:
        """Answers requests until QUIT, and ends the process."""
        channel, own, status = self.channel, getpid(), 1
        try:
            while True:
                request, contents = channel.receive()
                if request == side.QUIT:
                    break
                for content in loads(contents):
                    kind, answer = self.answer(self.methods[request], content)
                    # A child of the program is not what is judged.
                    if getpid() != own:
                        _exit(1)
                    channel.send(kind, answer)
            status = 0
        except (EOFError, BrokenPipeError):
            status = 0
        except BaseException:  # noqa: BLE001
            traceback.print_exc()
        finally:
            self.leave(status)

    def answer(self, method: Any, content: bytes) -> tuple[bytes, bytes]:
        """Only `result` may refer to the value, since the encoder counts the references to it."""
        self.is_sharing = False
        try:
            kind, *result = method(*self.read(content))
            answer = self.encoder.encode(result, self.is_sharing)
        except BaseException as error:  # noqa: BLE001
            kind, answer = side.RAISED, self.encoder.encode([error], self.is_sharing)
        if self.is_sharing and self.shared.objects:
            result = []
            answer += b"".join(b" %d" % number for number in self.shared.release_unused())
        return kind, answer

    def read(self, content: bytes) -> Any:
        if not (self.shared.objects or self.encoder.kept):
            return loads(content)
        request = Request(BytesIO(content))
        request.encoder = self.encoder
        return request.load()

    def prepare(self, harness: bytes, setup: bytes) -> tuple[bytes, Any]:
        side.run(self.harness or harness, "harness", self.names)
        side.run(setup, "setup", self.names)
        return side.RETURNED, None

    def load(self, name: str) -> tuple[bytes, Any]:
        source = self.read_program()
        try:
            code = compile(source, "main.py", "exec", dont_inherit=True)
        except Exception as error:  # noqa: BLE001
            return side.UNCOMPILED, "".join(traceback.format_exception_only(type(error), error))
        known = len(self.names)
        side.run(code, "main.py", self.names)
        self.targets[side.FUNCTION] = self.find(name)
        # In one module, a test would use the program's `sum`, and overwrite its variables.
        added = islice(reversed(self.names.items()), max(len(self.names) - known, 0))
        return side.RETURNED, [key for key, value in added if key != name and is_exposed(key, value)]

    def find(self, name: str) -> Any:
        """`Solution.f` is a method of one object of that class or, in a program without the class, the function `f`."""
        owner, _, method = name.rpartition(".")
        if owner in self.names:
            found = self.names[owner]
            if "_new_objects" in self.names:
                return lambda *given, **named: getattr(found(), method)(*given, **named)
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
        self, target: Any, arguments: tuple[Any, ...], keywords: dict[str, Any], update: side.Update | None
    ) -> tuple[bytes, Any]:
        function = self.targets[target] if type(target) is str else target
        if not (update and self.apply(*update)):
            return side.RETURNED, function(*arguments, **keywords)
        copies = [it for it in (*arguments, *keywords.values()) if id(it) not in self.shared.numbers]
        before = snapshot(tuple(copies))
        try:
            return side.RETURNED, function(*arguments, **keywords)
        finally:
            if snapshot(tuple(copies)) != before:
                self.encoder.uncopied = "a change to an argument"

    def apply(self, new: dict[int, Any], contents: list[Any], released: list[int], is_watched: bool) -> bool:
        """Applies an update. Returns its last item."""
        self.is_sharing = True
        for number in released:
            self.shared.remove(number)
        for container, content in contents:
            if not (
                fill(container, content) if type(container) is not frozenset else list(container) == content
            ):
                self.encoder.uncopied = "the order of a set"
            if id(container) in self.shared.numbers:
                self.shared.add(self.shared.numbers[id(container)], container)
        for number, value in new.items():
            self.shared.add(number, value)
        return is_watched


def read_program() -> bytes:
    file, pieces = open_file("main.py", O_RDONLY), []
    while piece := read(file, 1 << 16):
        pieces.append(piece)
    close(file)
    return b"".join(pieces)


def rehearse() -> None:
    calls: Any = [(side.FUNCTION, ([it],), {}, ({}, [], [], False)) for it in (1, True, 0.5, "a", [1], (1,))]
    requests: Any = {side.PREPARE: [(b"", b"")], side.LOAD: [("f",)], side.CALL: calls, side.QUIT: []}
    channel = side.Channel()
    for request, contents in requests.items():
        channel.send(request, dumps(list(map(dumps, contents))))
    program = Program({}, None, channel)
    program.read_program, program.leave = lambda: REHEARSED_PROGRAM, sys.exit
    with channel.incoming, channel.outgoing, suppress(SystemExit):
        program.serve()


def main(imports: str) -> Callable[[], None]:
    """The caller runs the result, so that this function's frame does not count towards the recursion limit."""
    process, channel = side.Process(imports), side.Channel()
    process.names["_recorded"] = b""
    serve = Program(process.names, process.harness, channel).serve
    process.begin(channel.files, rehearse)
    return serve


def is_exposed(name: str, value: object) -> bool:
    """Whether a global of the program hides a built-in name, or is a variable."""
    if name in vars(builtins):
        return value is not vars(builtins)[name]
    return not callable(value) and not isinstance(value, type(builtins))
