"""The function as its tests see it: a stub that sends each call to the program's process and returns the answer.

A switch between the two processes takes longer than most calls, so several calls can be sent at once. The program
still makes them in order and answers each by itself.
"""

from __future__ import annotations

import copyreg
import sys
from _thread import RLock
from collections import deque
from collections.abc import Callable, Iterable, Iterator
from io import BytesIO
from operator import methodcaller
from pickle import Pickler, Unpickler, dumps
from types import FrameType, FunctionType, ModuleType
from typing import Any, NoReturn

import failure
import side
from decoder import Decoder
from shared import SCALARS, SharedObjects, reachable
from stand_ins import StandIn

# The bytes that a pickle has for a set, a frozen set and a NaN. Other values may have them too.
SET_MARK, FROZEN_SET_MARK, NAN_MARK = b"\x8f\x94", b"\x91\x94", b"G\x7f\xf8\0\0"
# Values that are never shared, since a copy of them is as good.
UNSHARED = {*SCALARS, tuple, frozenset, bytes, type, FunctionType, ModuleType}
# The usual types of arguments, apart from scalars.
PLAIN = {list, tuple, dict, bytes}
# A test that makes more calls than this, and copies more bytes than this, may time out because of the copies.
COSTLY_CALLS_MIN, COSTLY_BYTES_MIN = 10, 32 << 20
# The recursion limit for pickling a deeply nested argument.
PICKLE_DEPTH_MAX = 50_000
HINT = "; such a test has to run joined (`separate = false` in the table `judging` of its benchmark)"

# A result may become an argument, and pickle knows no views.
copyreg.pickle(type({}.keys()), lambda view: (methodcaller("keys"), (dict.fromkeys(view),)))
copyreg.pickle(type({}.values()), lambda view: (methodcaller("values"), (dict(enumerate(view)),)))
copyreg.pickle(type({}.items()), lambda view: (methodcaller("items"), (dict(view),)))


class Request(Pickler):
    """Writes a request that refers to objects of the program's process."""

    numbers: dict[int, int]

    def persistent_id(self, value: Any) -> Any:
        return str(value._position) if isinstance(value, StandIn) else self.numbers.get(id(value))


class ShownRequest(Unpickler):
    """Reads a request for a report, in which an object that the program already had is only hinted at."""

    def persistent_load(self, key: Any) -> Any:
        return type("Omitted", (), {"__repr__": lambda _: "…"})()


class Remote:
    """The program's process.

    `limit` sets the time limit of a call, `finish` ends the series with an outcome, and `report_doubt` records
    `self.uncopied` at once.
    """

    def __init__(
        self,
        names: dict[str, Any],
        channel: side.Channel,
        limit: Callable[[float], None],
        finish: Callable[..., NoReturn],
        report_doubt: Callable[[], None],
    ) -> None:
        self.names, self.channel, self.limit, self.finish = names, channel, limit, finish
        self.report_doubt, self.shared, self.last_number = report_doubt, SharedObjects(), 0
        self.decoder = Decoder(self)
        # What the stand-ins were asked since the last call.
        self.answers: dict[Any, Any] = {}
        # A test may call the function from several threads.
        self.lock = RLock()
        # The number of calls whose answers are still to be read, and the answers that were read early.
        self.pending = 0
        self.early: deque[tuple[bytes, bytes]] = deque()
        self.is_closed = False
        self.begin_test(is_simple=False)

    def begin_test(self, is_simple: bool) -> None:
        """A simple test makes one call and keeps neither its arguments nor its result."""
        self.is_simple = is_simple
        # The last call of this test and, in a list, its result.
        self.last_call = b""
        self.returned: list[Any] = []
        # The first thing that this test may have seen differently than in the program's process.
        self.uncopied = ""
        self.has_batch = False
        self.calls = self.copied_bytes = 0

    def doubt(self, uncopied: str) -> None:
        self.uncopied = self.uncopied or failure.clipped(uncopied, failure.LINE_CHARS_MAX)

    def stub(self, name: str) -> Any:
        def stub(*arguments: Any, **keywords: Any) -> Any:
            return self.call(side.FUNCTION, arguments, keywords)

        stub.__name__ = stub.__qualname__ = name
        vars(stub)["starmap"] = self.starmap
        return stub

    def call(self, target: Any, arguments: tuple[Any, ...], keywords: dict[str, Any]) -> Any:
        """Calls the function, or something that it returned. Both processes see each other's changes to shared objects."""
        with self.lock:
            if self.is_closed:
                raise RuntimeError("the test has ended")
            self.read_early()
            if target is side.NEXT:
                self.send(side.CALL, [self.pack_sharing(target, arguments, keywords)])
                return self.decode(*self.receive())
            self.returned, self.answers = [], {}
            call = self.is_simple and not self.shared.objects and self.pack(target, arguments, keywords)
            self.last_call = (
                call if call and not has_set(call) else self.pack_sharing(target, arguments, keywords)
            )
            if NAN_MARK in self.last_call:
                self.doubt("the identity of a NaN")
            self.send(side.CALL, [self.last_call])
            kind, answer = self.receive_call()
            self.calls += 1
            self.copied_bytes += len(self.last_call) + len(answer)
            if self.calls > COSTLY_CALLS_MIN and self.copied_bytes > COSTLY_BYTES_MIN:
                self.doubt("a large value, for so many calls within the time limit")
                self.report_doubt()
            self.returned = [self.decode(kind, answer)]
            return self.returned[0]

    def use(self, target: Any, *arguments: Any) -> Any:
        """Applies an operation to a stand-in. Its result is a copy."""
        with self.lock:
            if self.is_closed:
                raise RuntimeError("the test has ended")
            self.read_early()
            self.send(side.CALL, [self.pack(target, arguments, {})])
            return self.decode(*self.receive())

    def starmap(self, inputs: Iterable[Iterable[Any]]) -> Iterator[Any]:
        """Sends a call for each of these lists of arguments, and yields their results."""
        calls = [self.pack(side.FUNCTION, tuple(arguments), {}) for arguments in inputs]
        self.has_batch = True
        self.send_ahead(calls)
        return map(self.result, calls)

    def pack_sharing(self, target: Any, arguments: tuple[Any, ...], keywords: dict[str, Any]) -> bytes:
        """Shares the arguments that are variables of the test, and everything in them.

        Other arguments are copied, even if the test can reach them. Many tests compute the expected value from a table
        of inputs after `f(*row)`, and a program could pass those by emptying its arguments.
        """
        shared, given = self.shared, reachable([*arguments, *keywords.values()])
        variables = variables_of(sys._getframe(2)) if given else set()
        kinds = set(map(type, given.values()))
        # Most calls have nothing to share.
        if not shared.objects and kinds <= PLAIN and variables.isdisjoint(given):
            is_watched = bool(variables) and not kinds <= UNSHARED
            return self.pack(target, arguments, keywords, ({}, [], [], is_watched))
        changes = shared.take_changes()
        contents = [(shared.objects[number], new) for number, new in changes.items() if type(new) is list]
        if len(contents) < len(changes):
            self.doubt("a change to an argument")
        released = shared.release_unused()
        held = reachable([*(given[key] for key in variables & given.keys()), *(it for it, _ in contents)])
        unsent = [it for key, it in {**given, **held}.items() if key not in shared.numbers]
        # The program rebuilds each set, so that it has the same order.
        contents += [(it, list(it)) for it in unsent if type(it) in (set, frozenset)]
        changeable = [it for it in unsent if type(it) not in UNSHARED and not isinstance(it, StandIn)]
        new = dict(enumerate([it for it in changeable if id(it) in held], self.last_number + 1))
        is_watched = bool(variables) and len(new) < len(changeable)
        call = self.pack(target, arguments, keywords, (new, contents, released, is_watched))
        self.last_number += len(new)
        for number, value in new.items():
            shared.add(number, value)
        return call

    def pack(
        self,
        target: Any,
        arguments: tuple[Any, ...],
        keywords: dict[str, Any],
        update: side.Update | None = None,
    ) -> bytes:
        call, numbers = (target, arguments, keywords, update), self.shared.numbers if update else {}
        try:
            if not (numbers or self.decoder.stand_ins):
                try:
                    return dumps(call, -1)
                except RecursionError:
                    pass
            file, depth = BytesIO(), sys.getrecursionlimit()
            request = Request(file, -1)
            request.numbers = numbers
            sys.setrecursionlimit(max(depth, PICKLE_DEPTH_MAX))
            try:
                request.dump(call)
            finally:
                sys.setrecursionlimit(depth)
            return file.getvalue()
        except Exception as error:  # noqa: BLE001
            if self.last_call or self.last_number or self.shared.objects:
                # The argument may come from the program, which must not escape its verdict in this way.
                self.doubt("an argument")
                self.report_doubt()
                self.finish("raised", error=f"an argument cannot be sent to the program: {error}")
            self.finish("invalid", error=f"an argument cannot be sent to the program: {error}{HINT}")

    def send_ahead(self, calls: list[bytes]) -> None:
        """`result` has to be called for each of them, in order."""
        self.send(side.CALL, calls)
        self.pending += len(calls)

    def result(self, call: bytes) -> Any:
        self.last_call, self.returned, self.answers = call, [], {}
        if self.early:
            answer = self.early.popleft()
        else:
            self.pending -= 1
            answer = self.receive_call()
        self.returned = [self.decode(*answer)]
        return self.returned[0]

    def is_ahead(self) -> bool:
        """Whether calls were sent whose results no test has taken."""
        return bool(self.pending or self.early)

    def ask(self, request: bytes, *content: object) -> Any:
        """The value of the answer to a request other than a call, or its exception."""
        with self.lock:
            self.read_early()
            self.send(request, [dumps(content)])
            kind, answer = self.receive()
        if (request, kind) == (side.LOAD, side.UNCOMPILED):
            self.finish("uncompiled", error=failure.shown(self.decode(side.RETURNED, answer), str))
        return self.decode(kind, answer)

    def read_early(self) -> None:
        while self.pending:
            self.pending -= 1
            self.early.append(self.receive_call())

    def send(self, request: bytes, contents: list[bytes]) -> None:
        try:
            self.channel.send(request, dumps(contents, -1))
        except OSError:
            self.finish("lost", arguments=self.last_arguments())

    def receive_call(self) -> tuple[bytes, bytes]:
        seconds = self.names.get("_call_seconds")
        if seconds:
            self.limit(seconds)
        answer = self.receive()
        if seconds and not self.pending:
            self.limit(0)
        return answer

    def receive(self) -> tuple[bytes, bytes]:
        """No test can catch the end of the program."""
        try:
            return self.channel.receive()
        except (EOFError, OSError):
            self.finish("lost", arguments=self.last_arguments())

    def decode(self, kind: bytes, answer: bytes) -> Any:
        """The value of an answer, or its exception. No test can catch an answer that is not valid."""
        try:
            value = self.decoder.decode(answer)
            if kind == side.RETURNED:
                return value
            if not isinstance(value, BaseException):
                raise TypeError("it is no exception")
        except MemoryError:
            self.finish("out_of_memory", arguments=self.last_arguments())
        except Exception as reason:  # noqa: BLE001
            text = f"the program's process gave an answer that is not valid: {failure.message(reason)}"
            self.finish("raised", arguments=self.last_arguments(), error=text)
        raise value

    def last_arguments(self) -> str:
        try:
            _, arguments, keywords, _ = ShownRequest(BytesIO(self.last_call)).load()
        except Exception:  # noqa: BLE001
            return ""
        named = [f"{name}={failure.shown(value)}" for name, value in keywords.items()]
        return failure.clipped(", ".join([*map(failure.shown, arguments), *named]))


def has_set(call: bytes) -> bool:
    return SET_MARK in call or FROZEN_SET_MARK in call


def variables_of(frame: FrameType | None) -> set[int]:
    """The ids of the objects in those variables that the running code of the test can name."""
    values: list[Any] = []
    while frame:
        code = frame.f_code
        if not code.co_filename.startswith(("<roundhouse", "<string>")):
            names, own = frame.f_globals, frame.f_locals
            values += map(names.get, code.co_names)
            values += own.values() if own is not names else ()
        frame = frame.f_back
    return {id(it) for it in values if type(it) not in UNSHARED or type(it) is tuple}
