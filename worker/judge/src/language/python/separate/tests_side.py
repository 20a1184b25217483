"""The process that holds the tests of a function task: it runs them in order, and alone decides their outcomes.

Standard input is the journal, which has the tests and takes their outcomes; `run/journal.rs` has its format.
Standard output leads to the program's process, and the file in the place of standard error comes from there.
"""

from __future__ import annotations

import json
import os
import re
import sys
from ast import PyCF_ALLOW_TOP_LEVEL_AWAIT
from binascii import b2a_base64
from collections import deque
from collections.abc import Callable, Generator, Iterator
from contextlib import suppress
from io import BytesIO
from pickle import dumps
from struct import Struct
from time import monotonic_ns, thread_time_ns
from types import CodeType, coroutine
from typing import Any, NoReturn

import failure
import side
from calls import HINT, Remote, has_set
from code_cache import CodeCache, compile_all
from shared import MUTABLE

PROGRESS, LENGTHS = Struct("<IIII"), Struct("<QQ")
# Where the outcomes begin, where they should end, and where the tests begin.
OUTCOMES_AT, OUTCOMES_END, TESTS_AT = PROGRESS.size, 48 << 20, 64 << 20
PROGRAM_LINE = b"#: program\n"
# The time in which the program's process has to follow QUIT.
QUIT_SECONDS = 0.1
# A test of one assertion, which begins with a call or with a call in a call. It cannot depend on the test before it.
ONE_CALL = re.compile(rb"((?:#: program\n|\n)*assert (?:\w+\()?)candidate(\([^\n;]*\n*)")
# The calls of so many such tests in a row are sent at once, if none is longer than this.
AHEAD_MAX, AHEAD_BYTES_MAX = 64, 8 << 10
# What an error in the test's own code may say about the copy of a result.
LACKING: dict[type, str] = {
    NameError: "a name of the program",
    AttributeError: "an attribute",
    RecursionError: "the program's recursion limit",
}


class Journal:
    """The file that the worker reads afterwards, and from which the program's sandbox learns which limits apply."""

    def __init__(self) -> None:
        self.file = os.open(os.devnull, os.O_WRONLY)
        self.unread_at, self.end, self.lap, self.step = TESTS_AT, OUTCOMES_AT, 0, 0

    def read_pair(self) -> tuple[bytes, bytes]:
        first, second = LENGTHS.unpack(self.read(LENGTHS.size))
        return self.read(first), self.read(second)

    def read(self, length: int) -> bytes:
        self.unread_at += length
        return os.pread(self.file, length, self.unread_at - length) if length else b""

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
    """The tests of one program."""

    def __init__(self, names: dict[str, Any], journal: Journal, channel: side.Channel) -> None:
        self.names, self.journal, self.channel = names, journal, channel
        self.remote = Remote(names, channel, journal.limit, self.finish, self.report_doubt)
        self.codes = CodeCache()
        self.leave: Callable[[int], NoReturn] = os._exit
        # The times at which the last test ended, in milliseconds.
        self.cpu_ms = self.wall_ms = 0
        # The tests that were read and have not run: setup, code and recording.
        self.waiting: deque[tuple[bytes, bytes, bytes]] = deque()
        # For the first of them, their calls that were sent ahead and what continues with each result.
        self.suspended: deque[tuple[bytes, Any]] = deque()
        # The names of the module after the harness, and the code of the setup.
        self.first_names: dict[str, Any] = {}
        self.setup: Any = None
        # The program's globals that a test would see or overwrite if it ran in the same module.
        self.exposed: set[str] = set()
        # The names of the containers that the harness and the setup define.
        self.variables: list[bytes] = []
        self.is_doubt_reported = False

    def run(self, harness: Any) -> NoReturn:
        settings, codes = self.journal.read_pair()
        self.settings = json.loads(settings)
        source, shared = self.journal.read_pair()
        if self.settings["only_compiles"]:
            compile_tests(self.journal, self.settings["tests"])
            self.leave(0)
        self.codes.load(codes)
        self.channel.bytes_max, self.unread = self.settings["answer_bytes_max"], self.settings["tests"]
        name = self.settings["entry_point"].rpartition(".")[2]
        stub = self.remote.stub(name)
        call_seconds = self.settings["call_cpu_ms"] / 1000
        self.bindings = {"candidate": stub, name: stub, "_call_seconds": call_seconds, "_suspend": suspend}
        self.own, self.own_call = os.getpid(), name.encode() + b"("
        self.read_ahead()
        setup = self.waiting[0][0]
        self.prepare(harness or source, shared, setup)
        self.journal.begin_lap()
        load_error = self.load()
        while True:
            if not (self.suspended or load_error):
                self.reset()
                self.send_ahead(setup)
            _, code, recorded = self.waiting.popleft()
            has_passed = self.fail(load_error, code) if load_error else self.judge(code, recorded)
            self.read_ahead()
            is_stopped = self.settings["stop_on_first_failure"] and not has_passed
            # Calls that a test has left behind would run on the time of the next one.
            is_busy = self.remote.is_ahead() and not self.suspended
            is_full = self.journal.end > OUTCOMES_END
            if is_stopped or is_busy or is_full or not self.waiting or self.waiting[0][0] != setup:
                self.finish()
            self.journal.begin_lap()

    def read_ahead(self) -> None:
        waiting = self.waiting
        while self.unread and (
            not waiting or len(waiting) < AHEAD_MAX and len(waiting[-1][1]) < AHEAD_BYTES_MAX
        ):
            self.unread -= 1
            test, recorded = self.journal.read_pair()
            waiting.append((*split(test), recorded))

    def prepare(self, harness: Any, shared: bytes, setup: bytes) -> None:
        """Runs the harness and the setup here, and then in the program's process."""
        self.names["_recorded"] = b""
        try:
            side.run(harness, "harness", self.names)
        except BaseException as error:  # noqa: BLE001
            self.finish("harness_failed", error=failure.summary(error, "harness"))
        self.first_names, self.setup = dict(self.names), setup
        if setup:
            self.reset()
        try:
            self.remote.ask(side.PREPARE, shared, setup)
        except BaseException as error:  # noqa: BLE001
            self.finish("invalid", error=failure.summary(error, "setup") + " in the program's process")
        self.journal.write(b'{"outcome":"prepared"}\n')
        self.times()

    def reset(self) -> None:
        """Gives the next test a module in which no other test has run."""
        self.names.clear()
        self.names.update(self.first_names)
        try:
            side.run(self.setup and self.codes.compile(self.setup, "setup"), "setup", self.names)
        except BaseException as error:  # noqa: BLE001
            self.finish("invalid", error=failure.summary(error, "setup"))
        self.names.update(self.bindings)

    def load(self) -> BaseException | None:
        try:
            self.exposed = set(self.remote.ask(side.LOAD, self.settings["entry_point"]))
        except BaseException as error:  # noqa: BLE001
            return error
        return None

    def send_ahead(self, setup: bytes) -> None:
        """Runs the next tests up to their calls, as far as each is one assertion, and sends these calls."""
        names = self.names.items()
        self.variables = [
            name.encode() for name, value in names if type(value) in MUTABLE and name[:2] != "__"
        ]
        if self.remote.shared.objects:
            return
        for its_setup, code, _ in self.waiting:
            match = its_setup == setup and len(code) < AHEAD_BYTES_MAX and self.simple_call(code)
            if not match:
                break
            try:
                test = eval(self.codes.compile(*suspending(match)), self.names)
                arguments, keywords = test.send(None)
                call = dumps((side.FUNCTION, arguments, keywords, None), -1)
                if has_set(call):
                    break
                self.suspended.append((call, test))
            except Exception:  # noqa: BLE001
                # It runs in the usual way, which also reports its faults.
                break
        if self.suspended:
            self.remote.send_ahead([call for call, _ in self.suspended])

    def simple_call(self, code: bytes) -> re.Match[bytes] | None:
        """Matches a test that is one assertion about one call, and that has no variable to observe afterwards."""
        return one_call(code, self.own_call, *self.variables)

    def judge(self, code: bytes, recorded: bytes) -> bool:
        """Runs one test and records its outcome. Returns whether it passed."""
        self.remote.begin_test(is_simple=bool(self.suspended or self.simple_call(code)))
        self.is_doubt_reported = False
        try:
            if self.suspended:
                self.resume(*self.suspended.popleft())
            else:
                self.execute(code, recorded)
        except BaseException as error:  # noqa: BLE001
            return self.fail(error, code)
        # A harness that sends batches is written for separate processes, and may not work in one.
        if not self.remote.has_batch:
            self.report_doubt()
        self.journal.write(b'{"outcome":"passed","cpu_ms":%d,"wall_ms":%d}\n' % self.times())
        return True

    def report_doubt(self) -> None:
        """Asks the worker to compare the outcome of the current test with a run in one process."""
        if self.remote.uncopied and not self.is_doubt_reported:
            self.is_doubt_reported = True
            self.journal.record("uncopied", error=self.remote.uncopied)

    def check_names(self, code: CodeType) -> None:
        if self.exposed:
            for name in sorted(self.exposed.intersection(code.co_names)):
                self.remote.doubt(f"the program's global `{name}`")
            for constant in code.co_consts:
                if isinstance(constant, CodeType):
                    self.check_names(constant)

    def resume(self, call: bytes, test: Any) -> None:
        self.check_names(test.cr_code)
        try:
            result = self.remote.result(call)
        except BaseException as error:  # noqa: BLE001
            test.throw(error)
        try:
            test.send(result)
        except StopIteration:
            return

    def execute(self, code: bytes, recorded: bytes) -> None:
        self.names["_recorded"], began_ns = recorded, thread_time_ns()
        try:
            compiled = self.codes.compile(code, "case")
        except (SyntaxError, ValueError) as error:
            self.finish("invalid", error=failure.summary(error, "case"))
        self.check_names(compiled)
        try:
            imports = b"import " in code and [line for line in code.split(b"\n") if is_import(line)]
            if imports:
                self.remote.ask(side.IMPORT, *imports)
            exec(compiled, self.names)  # noqa: S102
        finally:
            # A child of a test is not what reports.
            if os.getpid() != self.own:
                os._exit(1)
            left = self.names.get("_recorded")
            if type(left) is bytes and left != recorded and len(left) <= self.settings["recorded_bytes_max"]:
                cpu_ms = (thread_time_ns() - began_ns) // 1_000_000
                self.journal.record(
                    "recorded", base64=b2a_base64(left, newline=False).decode(), cpu_ms=cpu_ms
                )

    def fail(self, error: BaseException, code: bytes) -> bool:
        remote, is_remote = self.remote, hasattr(error, failure.REMOTE_TRACEBACK)
        # From its first call on, a program could steer the test into such an error.
        if not (is_remote or remote.last_call) and (
            type(error) is NameError or isinstance(error, (ImportError, SyntaxError))
        ):
            self.finish("invalid", error=failure.summary(error, "case") + HINT * isinstance(error, NameError))
        is_wrong = isinstance(error, AssertionError) and not is_remote
        outcome = "wrong" if is_wrong else "out_of_memory" if isinstance(error, MemoryError) else "raised"
        if not is_remote and remote.last_call and type(error) in LACKING:
            remote.doubt(LACKING[type(error)])
        self.report_doubt()
        cpu_ms, wall_ms = self.times()
        remote.is_closed = True
        expected = failure.expected(error, code, remote.returned) if is_wrong else ""
        self.journal.record(
            outcome,
            cpu_ms=cpu_ms,
            wall_ms=wall_ms,
            arguments=remote.last_arguments(),
            expected=expected,
            returned="".join(map(failure.shown, remote.returned)),
            error=failure.traceback(error, code),
        )
        remote.is_closed = False
        return False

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
                self.journal.write(b'{"outcome":"finished"}\n')
                self.journal.lap += 1
                self.journal.limit(QUIT_SECONDS)
                self.channel.send(side.QUIT, b"")
        finally:
            self.leave(0)


def compile_tests(journal: Journal, count: int) -> None:
    """Records the code that the tests will probably ask the cache for."""

    def sources() -> Iterator[tuple[bytes, str, int]]:
        for _ in range(count):
            setup, code = split(journal.read_pair()[0])
            match = len(code) < AHEAD_BYTES_MAX and one_call(code)
            yield setup, "setup", 0
            yield suspending(match) if match else (code, "case", 0)

    journal.record("compiled", base64=b2a_base64(compile_all(sources()), newline=False).decode())


def rehearse() -> None:
    check = b"def check(f):\n    assert f([1], 'a') == [1.5]\n    assert f([], '') is True\ncheck(candidate)"
    codes = [b"assert candidate(1) == 1", check, b"assert candidate([2]) == 2"]
    settings = {"entry_point": "f", "tests": len(codes), "answer_bytes_max": 99}
    settings.update(stop_on_first_failure=True, only_compiles=False, call_cpu_ms=0)
    parts = [json.dumps(settings).encode(), b"", *codes]
    journal, channel = Journal(), side.Channel()
    vars(journal)["read"] = BytesIO(b"".join(LENGTHS.pack(len(part), 0) + part for part in parts)).read
    for answer in b"null [] 1 [1.5] true 3".split():
        channel.send(side.RETURNED, answer)
    tests = Tests({}, journal, channel)
    tests.leave = sys.exit
    with channel.incoming, channel.outgoing, suppress(SystemExit):
        tests.run(None)
    os.close(journal.file)


def main(imports: str) -> Callable[[], None]:
    # An answer then does not take the processor from a program that has further calls to make.
    with suppress(OSError, AttributeError):
        os.sched_setscheduler(0, os.SCHED_BATCH, os.sched_param(0))
    process, journal, channel = side.Process(imports), Journal(), side.Channel()
    tests = Tests(process.names, journal, channel)

    def run() -> None:
        try:
            tests.run(process.harness)
        finally:
            os._exit(1)

    process.begin((journal.file, *reversed(channel.files)), rehearse)
    return run


@coroutine
def suspend(*arguments: Any, **keywords: Any) -> Generator[Any, Any, Any]:
    """Stands for the function in a test whose call is sent ahead."""
    return (yield arguments, keywords)


def one_call(code: bytes, *forbidden: bytes) -> re.Match[bytes] | None:
    """Matches one assertion about one call of `candidate`, unless a forbidden text follows that name."""
    match = ONE_CALL.fullmatch(code)
    return match if match and not any(text in match[2] for text in (b"candidate", *forbidden)) else None


def suspending(call: re.Match[bytes]) -> tuple[bytes, str, int]:
    """The source, file name and flags of a test that is suspended at its call."""
    return call[1] + b"await _suspend" + call[2], "case", PyCF_ALLOW_TOP_LEVEL_AWAIT


def split(test: bytes) -> tuple[bytes, bytes]:
    """The setup of a test, and its code with its own line numbers."""
    if test.startswith(PROGRAM_LINE):
        return b"", test
    setup, line, code = test.partition(b"\n" + PROGRAM_LINE)
    return (setup, b"\n" * (setup.count(b"\n") + 2) + code) if line else (b"", test)


def is_import(line: bytes) -> bool:
    # A line with several statements could bring the values of the test along.
    return line.startswith((b"import ", b"from ")) and b";" not in line
