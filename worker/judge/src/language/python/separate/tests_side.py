"""The process that holds the tests of a function task: it runs them in order, and alone decides what they came to.

Standard input is the journal, which has the tests and takes their outcomes; `run/journal.rs` has its format.
Standard output leads to the program's process, and the file in the place of standard error comes from there.
"""

from __future__ import annotations

import builtins
import json
import os
import sys
from _thread import allocate_lock
from binascii import b2a_base64
from collections import deque
from pickle import dumps, loads
from struct import Struct
from time import monotonic_ns, thread_time_ns
from types import FrameType
from typing import Any, NoReturn

import failure
import side
from values import Decoder

PROGRESS, LENGTHS = Struct("<IIII"), Struct("<QQ")
# Where the outcomes begin, where they should end, and where the tests begin.
OUTCOMES_AT, OUTCOMES_END, TESTS_AT = PROGRESS.size, 48 << 20, 64 << 20
PROGRAM_LINE = b"#: program\n"
# What a function can change in place.
MUTABLE = (list, dict, set, bytearray, deque)
# The time in which the program's process has to follow QUIT.
QUIT_SECONDS = 0.1
HINT = "; for such tests, set `separate = false` in the table `judging` of the benchmark"


class Journal:
    """The file that the worker reads afterwards, and from which the program's sandbox learns which limits apply."""

    def __init__(self, file: int) -> None:
        self.file, self.end, self.lap, self.step = file, OUTCOMES_AT, 0, 0
        self.tests = os.fdopen(file, "rb", 1 << 16)
        self.tests.seek(TESTS_AT)

    def read_pair(self) -> tuple[bytes, bytes]:
        first, second = LENGTHS.unpack(self.tests.read(LENGTHS.size))
        return self.tests.read(first), self.tests.read(second)

    def write(self, line: bytes) -> None:
        self.end += os.pwrite(self.file, line, self.end)

    def record(self, outcome: str, **fields: object) -> None:
        line = json.dumps({"outcome": outcome, **fields}, ensure_ascii=False)
        self.write(line.encode("utf-8", "replace") + b"\n")

    def begin_lap(self) -> None:
        self.lap += 1
        self.limit(0)

    def limit(self, seconds: float) -> None:
        """Gives the program so much CPU time from now on, within the limits of its test; 0 leaves only those."""
        self.step += 1
        cpu_ms = min(int(seconds * 1000), 1 << 29)
        wall_ms = cpu_ms and max(4 * cpu_ms, cpu_ms + 5000)
        os.pwrite(self.file, PROGRESS.pack(self.lap, self.step, cpu_ms, wall_ms), 0)


class Tests:
    """The tests of one program, and the calls that they make."""

    def __init__(self, names: dict[str, Any], journal: Journal, channel: side.Channel) -> None:
        self.names, self.journal, self.channel = names, journal, channel
        self.decoder = Decoder(lambda position: self.ask(side.NEXT, dumps((position,)), list))
        self.settings = json.loads(journal.read_pair()[0])
        # A test may call the function from several threads.
        self.own, self.lock = os.getpid(), allocate_lock()
        # The times at which the last test ended, in milliseconds.
        self.cpu_ms = self.wall_ms = 0
        # The pickled arguments of the last call of this test and, in a list, its result.
        self.arguments = b""
        self.returned: list[Any] = []
        self.is_explaining = False
        name = self.settings["entry_point"].rpartition(".")[2]

        def stub(*arguments: Any, **keywords: Any) -> Any:
            return self.call(arguments, keywords, sys._getframe(1))

        stub.__name__ = stub.__qualname__ = name
        self.stubs = {"candidate": stub, name: stub}

    def run(self, harness: Any) -> NoReturn:
        journal = self.journal
        source, shared = journal.read_pair()
        first = b""
        for number in range(self.settings["tests"]):
            test, recorded = journal.read_pair()
            setup, code = split(test)
            if number == 0:
                first = setup
                self.prepare(harness or source, shared, setup)
            elif setup != first or journal.end > OUTCOMES_END:
                break
            journal.begin_lap()
            if number == 0:
                load_error = self.load()
            has_passed = self.fail(load_error, code) if load_error else self.judge(code, recorded)
            if self.settings["stop_on_first_failure"] and not has_passed:
                break
        self.finish()

    def prepare(self, harness: Any, shared: bytes, setup: bytes) -> None:
        """Runs the harness and the setup here, and then in the program's process."""
        self.names["_recorded"] = b""
        for code, file, outcome in [(harness, "harness", "harness_failed"), (setup, "setup", "invalid")]:
            try:
                side.run(code, file, self.names)
            except BaseException as error:  # noqa: BLE001
                self.finish(outcome, error=failure.summary(error, file))
        try:
            self.ask(side.PREPARE, dumps((shared, setup)))
        except BaseException as error:  # noqa: BLE001
            self.finish("invalid", error=failure.summary(error, "setup") + " in the program's process")
        self.journal.record("prepared")
        self.times()

    def load(self) -> BaseException | None:
        try:
            self.ask(side.LOAD, dumps((self.settings["entry_point"],)))
        except BaseException as error:  # noqa: BLE001
            return error
        return None

    def judge(self, code: bytes, recorded: bytes) -> bool:
        """Runs one test and records its outcome. Returns whether it passed."""
        names = self.names
        names.update(self.stubs, _recorded=recorded, _call_seconds=0)
        self.arguments, self.returned = b"", []
        began_ns = thread_time_ns()
        try:
            compiled = compile(code, "case", "exec", dont_inherit=True)
        except (SyntaxError, ValueError) as error:
            self.finish("invalid", error=failure.summary(error, "case"))
        try:
            imports = b"import " in code and [line for line in code.split(b"\n") if is_import(line)]
            if imports:
                self.ask(side.IMPORT, dumps(imports))
            exec(compiled, names)  # noqa: S102
        except BaseException as error:  # noqa: BLE001
            self.keep(recorded, began_ns)
            return self.fail(error, code)
        self.keep(recorded, began_ns)
        self.journal.write(b'{"outcome":"passed","cpu_ms":%d,"wall_ms":%d}\n' % self.times())
        return True

    def keep(self, known: bytes, began_ns: int) -> None:
        """Hands over what the test has left for later programs."""
        # A child of a test is not what reports.
        if os.getpid() != self.own:
            os._exit(1)
        left = self.names.get("_recorded")
        if type(left) is bytes and left != known and len(left) <= self.settings["recorded_bytes_max"]:
            cpu_ms = (thread_time_ns() - began_ns) // 1_000_000
            self.journal.record("recorded", base64=b2a_base64(left, newline=False).decode(), cpu_ms=cpu_ms)

    def fail(self, error: BaseException, code: bytes) -> bool:
        is_remote = hasattr(error, failure.REMOTE_TRACEBACK)
        if not is_remote and (type(error) is NameError or isinstance(error, ImportError)):
            self.finish("invalid", error=failure.summary(error, "case") + HINT * isinstance(error, NameError))
        is_wrong = isinstance(error, AssertionError) and not is_remote
        outcome = "wrong" if is_wrong else "out_of_memory" if isinstance(error, MemoryError) else "raised"
        cpu_ms, wall_ms = self.times()
        self.is_explaining = True
        expected = failure.expected(error, code, self.returned) if is_wrong else ""
        self.is_explaining = False
        self.journal.record(
            outcome,
            cpu_ms=cpu_ms,
            wall_ms=wall_ms,
            arguments=self.last_arguments(),
            expected=expected,
            returned="".join(map(failure.shown, self.returned)),
            error=failure.traceback(error, code),
        )
        return False

    def call(self, arguments: tuple[Any, ...], keywords: dict[str, Any], caller: FrameType) -> Any:
        if self.is_explaining:
            raise RuntimeError("the test has ended")
        given = [*arguments, *keywords.values()]
        kept = in_variables(given, caller)
        try:
            self.arguments, self.returned = dumps((arguments, keywords, kept), -1), []
        except Exception as error:
            if hasattr(error, failure.REMOTE_TRACEBACK):
                raise
            self.finish("invalid", error=f"an argument cannot be sent to the program: {error}{HINT}")
        seconds = self.names.get("_call_seconds")
        if seconds:
            self.journal.limit(seconds)
        try:
            result = self.ask(side.CALL, self.arguments, list if kept else object)
        finally:
            if seconds:
                self.journal.limit(0)
        if kept:
            result, changes, is_result = result
            for position, change, is_same in zip(kept, changes, is_result):
                for content in change:
                    replace(given[position], content)
                result = given[position] if is_same is True else result
        self.returned = [result]
        return result

    def ask(self, request: bytes, content: bytes, kind_of_value: type = object) -> Any:
        """The value of the answer, or its exception. No test can catch the end of the program or a broken answer."""
        try:
            with self.lock:
                self.channel.send(request, content)
                kind, answer = self.channel.receive(self.settings["answer_bytes_max"])
        except (EOFError, OSError):
            self.finish("lost", arguments=self.last_arguments())
        try:
            value = self.decoder.decode(answer or b"")
            if kind in (side.RETURNED, side.CHANGED) and isinstance(value, kind_of_value):
                return value
            if kind == side.UNCOMPILED and request == side.LOAD:
                self.finish("uncompiled", error=failure.clipped(value))
            error = rebuild(*value)
        except MemoryError:
            self.finish("out_of_memory", arguments=self.last_arguments())
        except Exception as reason:  # noqa: BLE001
            text = f"the program's process gave an answer that is not valid: {failure.shown(reason)}"
            self.finish("raised", arguments=self.last_arguments(), error=text)
        raise error

    def last_arguments(self) -> str:
        try:
            arguments, keywords, _ = loads(self.arguments)
        except Exception:  # noqa: BLE001
            return ""
        named = [f"{name}={failure.shown(value)}" for name, value in keywords.items()]
        return failure.clipped(", ".join([*map(failure.shown, arguments), *named]))

    def times(self) -> tuple[int, int]:
        """The CPU time of the program and the elapsed time since the last call of this method."""
        cpu_ms, wall_ms = max(self.cpu_ms, self.channel.cpu_us // 1000), monotonic_ns() // 1_000_000
        passed = cpu_ms - self.cpu_ms, wall_ms - self.wall_ms
        self.cpu_ms, self.wall_ms = cpu_ms, wall_ms
        return passed

    def finish(self, outcome: str = "", **fields: object) -> NoReturn:
        """Ends both processes, after the outcome of the current test if there is one."""
        try:
            if outcome:
                self.journal.record(outcome, **fields)
            if outcome != "lost":
                self.journal.record("finished")
                self.journal.lap += 1
                self.journal.limit(QUIT_SECONDS)
                self.channel.send(side.QUIT, b"")
        finally:
            os._exit(0)


def main(imports: str) -> NoReturn:
    names, harness, (journal, outgoing, incoming) = side.start(imports, [0, 1, 2])
    try:
        Tests(names, Journal(journal), side.Channel(incoming, outgoing)).run(harness)
    finally:
        os._exit(1)


def split(test: bytes) -> tuple[bytes, bytes]:
    """The setup of a test, and its code with its own line numbers."""
    if test.startswith(PROGRAM_LINE):
        return b"", test
    setup, line, code = test.partition(b"\n" + PROGRAM_LINE)
    return (setup, b"\n" * (setup.count(b"\n") + 2) + code) if line else (b"", test)


def is_import(line: bytes) -> bool:
    # A line with several statements could bring the values of the test along.
    return line.startswith((b"import ", b"from ")) and b";" not in line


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
    found: Any = RuntimeError
    for module, name in classes:
        kind = vars(sys.modules.get(module, builtins)).get(name)
        if isinstance(kind, type) and issubclass(kind, Exception) and is_plain_error(kind):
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
