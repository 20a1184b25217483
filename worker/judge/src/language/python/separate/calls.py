"""The function as its tests see it: a stub that sends each call to the program's process and returns the answer.

A switch between the two processes takes longer than most calls, so several calls can be sent at once. The program
still makes them in order and answers each by itself.
"""

from __future__ import annotations

import builtins
import copyreg
import sys
from _thread import RLock
from collections import deque
from collections.abc import Callable, Iterable, Iterator
from operator import methodcaller
from pickle import dumps, loads
from types import FrameType
from typing import Any, NoReturn

import failure
import side
from values import Decoder

# What a function can change in place.
MUTABLE = (list, dict, set, bytearray, deque)
HINT = "; such a test has to run joined (`separate = false` in the table `judging` of its benchmark)"

# A result may become an argument, and pickle knows no views.
copyreg.pickle(type({}.keys()), lambda view: (methodcaller("keys"), (dict.fromkeys(view),)))
copyreg.pickle(type({}.values()), lambda view: (methodcaller("values"), (dict(enumerate(view)),)))
copyreg.pickle(type({}.items()), lambda view: (methodcaller("items"), (dict(view),)))


class Remote:
    """The program's process. `limit` sets the time limit of a call, and `finish` ends the series with an outcome."""

    def __init__(
        self,
        names: dict[str, Any],
        channel: side.Channel,
        limit: Callable[[float], None],
        finish: Callable[..., NoReturn],
    ) -> None:
        self.names, self.channel, self.limit, self.finish = names, channel, limit, finish
        self.decoder = Decoder(lambda position: self.ask(side.NEXT, position))
        # A test may call the function from several threads.
        self.lock = RLock()
        # The number of calls whose answers are still to be read, and the answers that were read early.
        self.pending = 0
        self.early: deque[tuple[bytes, bytes]] = deque()
        # The last call of this test and, in a list, its result.
        self.last_call = b""
        self.returned: list[Any] = []
        self.is_closed = False

    def stub(self, name: str) -> Any:
        def stub(*arguments: Any, **keywords: Any) -> Any:
            with self.lock:
                return self.call(arguments, keywords, sys._getframe(1))

        stub.__name__ = stub.__qualname__ = name
        vars(stub)["starmap"] = self.starmap
        return stub

    def call(self, arguments: tuple[Any, ...], keywords: dict[str, Any], caller: FrameType) -> Any:
        if self.is_closed:
            raise RuntimeError("the test has ended")
        given = [*arguments, *keywords.values()]
        kept = in_variables(given, caller)
        call = self.pack(arguments, keywords, kept)
        self.last_call, self.returned = call, []
        self.read_early()
        self.send(side.CALL, [call])
        result = self.decode(*self.receive_call())
        if kept:
            result, changes, is_result = result
            for position, change, is_same in zip(kept, changes, is_result):
                for content in change:
                    replace(given[position], content)
                result = given[position] if is_same is True else result
        self.returned = [result]
        return result

    def starmap(self, inputs: Iterable[Iterable[Any]]) -> Iterator[Any]:
        """Sends a call for each of these lists of arguments, and yields their results."""
        calls = [self.pack(tuple(arguments), {}, []) for arguments in inputs]
        self.send_ahead(calls)
        return map(self.result, calls)

    def pack(self, arguments: tuple[Any, ...], keywords: dict[str, Any], kept: list[int]) -> bytes:
        try:
            return dumps((arguments, keywords, kept), -1)
        except Exception as error:  # noqa: BLE001
            if self.last_call:
                # The argument may come from the program, which must not escape its verdict in this way.
                self.finish("raised", error=f"an argument cannot be sent to the program: {error}")
            self.finish("invalid", error=f"an argument cannot be sent to the program: {error}{HINT}")

    def send_ahead(self, calls: list[bytes]) -> None:
        """`result` has to be called for each of them, in order."""
        self.send(side.CALL, calls)
        self.pending += len(calls)

    def result(self, call: bytes) -> Any:
        self.last_call, self.returned = call, []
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
            error = rebuild(*value)
        except MemoryError:
            self.finish("out_of_memory", arguments=self.last_arguments())
        except Exception as reason:  # noqa: BLE001
            text = f"the program's process gave an answer that is not valid: {failure.message(reason)}"
            self.finish("raised", arguments=self.last_arguments(), error=text)
        raise error

    def last_arguments(self) -> str:
        try:
            arguments, keywords, _ = loads(self.last_call)
        except Exception:  # noqa: BLE001
            return ""
        named = [f"{name}={failure.shown(value)}" for name, value in keywords.items()]
        return failure.clipped(", ".join([*map(failure.shown, arguments), *named]))


def in_variables(given: list[Any], caller: FrameType) -> list[int]:
    """The positions of the arguments that a function could change and that are variables of its caller."""
    mutable = [position for position, value in enumerate(given) if isinstance(value, MUTABLE)]
    if not mutable:
        return mutable
    names, own = caller.f_globals, caller.f_locals
    variables = {id(names.get(name)) for name in caller.f_code.co_names}
    if own is not names:
        variables.update(map(id, own.values()))
    return [position for position in mutable if id(given[position]) in variables]


def replace(container: Any, content: Any) -> None:
    container.clear()
    (container.update if isinstance(container, (dict, set)) else container.extend)(content)


def rebuild(classes: list[list[str]], arguments: tuple[Any, ...], traceback: str) -> BaseException:
    """An exception of the first of these classes that exists here, and that no test takes for anything but an error."""
    found: Any = Exception
    for module, name in classes:
        kind = vars(sys.modules.get(module, builtins)).get(name)
        if isinstance(kind, type) and issubclass(kind, BaseException) and is_plain_error(kind):
            found = kind
            break
    try:
        error = found.__new__(found)
    except TypeError:
        error = Exception()
    error.args = tuple(arguments)
    setattr(error, failure.REMOTE_TRACEBACK, failure.clipped(traceback))
    return error


def is_plain_error(kind: type) -> bool:
    """These others would end a loop over the inputs, or skip the test."""
    is_of_framework = kind.__module__.startswith(("unittest", "_pytest"))
    return not is_of_framework and not issubclass(kind, (StopIteration, StopAsyncIteration))
