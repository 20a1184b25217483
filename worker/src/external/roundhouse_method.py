"""Calls a method that is a Python function, and gives it helpers for the endpoint.

A worker copies this file into a sample's temporary directory, and starts it with the method's file and function as its
arguments. It reads the problem from standard input, and writes the file `answer` beside itself, and the file `none` if
the function has returned None. It needs only Python 3.8.

Further arguments name modules to preload. `roundhouse_preload.py` then forks this process for each sample.
"""

from __future__ import annotations

import importlib.machinery
import importlib.util
import os
import sys

_EARLIER_IMPORTS = set(sys.modules)

# In a child interpreter, the method's neighbours are on the path already, and could hide the modules below.
_path = sys.path
sys.path = [os.path.dirname(os.__file__), *_path]
try:
    import faulthandler
    import http.client
    import io
    import json
    import signal
    import traceback
    from collections.abc import Awaitable, Iterator, Mapping, Sequence
    from dataclasses import dataclass, fields
    from pathlib import Path
    from types import FrameType, ModuleType
    from typing import Any, NoReturn
    from urllib.parse import urlsplit
finally:
    sys.path = _path

_OWN_IMPORTS = set(sys.modules) - _EARLIER_IMPORTS
# The method's module. Under the name of its file, it could hide a module that it wants to import.
_MODULE = "__method__"
_HERE = Path(__file__).parent
# The modules through which Python's debuggers read their commands.
_DEBUGGERS = ("bdb", "pdb")
# The exit code which tells the worker that the code in this file has failed, and not the method.
_RUNNER_FAILED = 74


class RequestRefused(Exception):
    """The endpoint refused a request. `code` says why, such as `context_length_exceeded`."""

    def __init__(self, code: str, message: str) -> None:
        super().__init__(code, message)
        self.code = code
        self.message = message

    def __str__(self) -> str:
        return f"{self.code}: {self.message}"


@dataclass
class TestResult:
    """What a program did in one test. The test has either `code`, or `input` and the expected `output`."""

    verdict: str
    input: str | None
    output: str | None
    code: str | None
    stdout: str
    stderr: str
    score: float | None

    @property
    def passed(self) -> bool:
        return self.verdict == "AC"


@dataclass
class TestReport:
    """What a program did in all tests of a request."""

    passed: bool
    verdict: str
    passed_tests: int
    total: int
    tests: list[TestResult]

    def __bool__(self) -> bool:
        return self.passed


# Methods put the printed form of the classes above into their prompts, so those must get no further field.
@dataclass
class FullTestResult(TestResult):
    """A result for `full_output`. If `truncated` is true, `stdout` has only the beginning of the output."""

    truncated: bool


@dataclass
class FullTestReport(TestReport):
    """A report for `full_output`. `truncated` says whether any of its outputs is incomplete."""

    truncated: bool


class Problem:
    """One sample of a problem. Its helpers block, and any thread or child process may use them."""

    def __init__(self, given: Mapping[str, Any]) -> None:
        self.statement: str = given["statement"]
        self.language: str = given["language"]
        self.entry_point: str | None = given["entry_point"]
        self.public_tests: list[dict[str, str]] = given["public_tests"]
        self.time_limit_ms: int | None = given["time_limit_ms"]
        self.memory_limit_bytes: int | None = given["memory_limit_bytes"]
        self.sample: int = given["sample"]
        self.model: str = given["model"]
        self.models: dict[str, str] = given["models"]
        self.arguments: dict[str, Any] = given.get("arguments", {})
        self.directory = _HERE / "tmp"
        # Without a default, a method that needs these fails instead of asking about an empty question.
        if "question" in given:
            self.question: str = given["question"]
            self.starter_code: str = given["starter_code"]
            self.difficulty: str | None = given["difficulty"]

        # The method may overwrite these variables later.
        self._url = urlsplit(os.environ["OPENAI_BASE_URL"])
        self._key = os.environ["OPENAI_API_KEY"]

    def __getitem__(self, name: str) -> Any:
        return vars(self)[name]

    def ask(
        self,
        prompt: str | Sequence[Mapping[str, Any]],
        *,
        system: str | None = None,
        role: str | None = None,
        **parameters: Any,
    ) -> str:
        """Returns the model's reply to a text, or to a list of chat messages."""
        return self.ask_many(prompt, 1, system=system, role=role, **parameters)[0]

    def ask_many(
        self,
        prompt: str | Sequence[Mapping[str, Any]],
        n: int,
        *,
        system: str | None = None,
        role: str | None = None,
        **parameters: Any,
    ) -> list[str]:
        """Returns `n` independent replies."""
        messages: list[Mapping[str, Any]] = []
        if system is not None:
            messages.append({"role": "system", "content": system})
        if isinstance(prompt, str):
            messages.append({"role": "user", "content": prompt})
        else:
            messages.extend(prompt)

        reply = self.post("/chat/completions", messages=messages, n=n, role=role, **parameters)
        return [choice["message"]["content"] for choice in reply["choices"]]

    def run_tests(
        self, answer: str, tests: Sequence[Mapping[str, str]] | None = None, *, full_output: bool = False
    ) -> TestReport:
        """Runs the program in `answer` in the sandbox, on `tests` or else on the public tests.

        A long output loses its middle. With `full_output`, the result is a `FullTestReport` with up to 8 MiB of outputs.
        """
        reply = self.post("/run_tests", answer=answer, tests=tests, full_output=full_output)
        result_type = FullTestResult if full_output else TestResult
        report_type = FullTestReport if full_output else TestReport

        names = [field.name for field in fields(result_type)]
        reply["tests"] = [result_type(*map(test.get, names)) for test in reply["tests"]]
        return report_type(**reply)

    def report_round(self, answer: str, passed: bool | None = None) -> None:
        """Ends a round with the program in `answer`. `passed` says whether the method believes it to be right."""
        self.post("/rounds", answer=answer, passed=passed)

    def post(self, route: str, **body: Any) -> dict[str, Any]:
        """Sends a request to a route of the endpoint. It has no timeout, because rate limits can delay a call."""
        headers = {"Authorization": f"Bearer {self._key}", "Content-Type": "application/json"}
        connection = http.client.HTTPConnection(self._url.netloc, timeout=None)
        try:
            connection.request("POST", self._url.path + route, json.dumps(body).encode(), headers)
            response = connection.getresponse()
            reply: dict[str, Any] = json.load(response)
        except ConnectionError as error:
            _give_up(f"cannot reach the worker: {error}")
        finally:
            connection.close()

        if response.status != http.client.OK:
            raise RequestRefused(reply["error"]["code"], reply["error"]["message"])
        return reply


def _prepare_imports(path: str) -> None:
    """Lets the method import its neighbours as a script would."""
    directory = os.path.dirname(os.path.realpath(path))
    others = [entry for entry in sys.path if os.path.realpath(entry) != os.path.realpath(_HERE)]
    sys.path[:] = [directory, *others, str(_HERE)]
    sys.modules["roundhouse_method"] = sys.modules[__name__]


def _preload(path: str, modules: list[str]) -> None:
    """Imports the modules. Returns only in a sample's process, which then has its own directory."""
    global _HERE, __file__

    sys.path.append(str(_HERE))
    import roundhouse_preload

    _OWN_IMPORTS.update(set(sys.modules) - _EARLIER_IMPORTS)
    _prepare_imports(path)
    _prefer_neighbours(path)
    _OWN_IMPORTS.clear()
    # The worker trusts a trace only if that has the method's file.
    Path(path).read_bytes()

    directory = roundhouse_preload.serve(modules, lambda frame, reason: _abort(2, frame, reason))
    sys.path[:] = [directory if entry == str(_HERE) else entry for entry in sys.path]
    _HERE = Path(directory)
    __file__ = str(_HERE / "roundhouse_method.py")


def _prefer_neighbours(path: str) -> None:
    """Lets a neighbour such as `email.py` win over the standard module that this file has imported."""
    path = os.path.realpath(path)
    for name in _OWN_IMPORTS:
        package = name.partition(".")[0]
        neighbour = importlib.machinery.PathFinder.find_spec(package, [os.path.dirname(path)])
        if neighbour and neighbour.origin not in (None, path):
            sys.modules.pop(name, None)


def _load(path: str) -> ModuleType:
    """Imports the method from its source, since cached bytecode can miss a quick edit."""
    _prefer_neighbours(path)

    loader = importlib.machinery.SourceFileLoader(_MODULE, path)
    module = ModuleType(_MODULE)
    module.__file__ = path
    module.__spec__ = importlib.util.spec_from_loader(_MODULE, loader)
    sys.modules[_MODULE] = module

    code = loader.source_to_code(loader.get_data(path), path)
    exec(code, vars(module))  # noqa: S102
    return module


def _call(path: str, name: str, problem: Problem) -> str | None:
    """Returns the function's answer."""
    function = getattr(_load(path), name, None)
    if not callable(function):
        raise TypeError(f"{os.path.basename(path)} has no function `{name}`")

    answer = function(problem, **problem.arguments)
    if isinstance(answer, Awaitable):
        import asyncio

        # `asyncio.run` would wait for the tasks and threads that remain.
        loop = asyncio.new_event_loop()
        asyncio.set_event_loop(loop)
        answer = loop.run_until_complete(answer)

    if answer is not None and not isinstance(answer, str):
        raise TypeError(f"`{name}` must return a str or None, not {type(answer).__name__}")
    return answer


def _describe(error: BaseException) -> str:
    """Formats a traceback that begins in the method's own code."""
    frames = error.__traceback__
    while frames and frames.tb_frame.f_globals is globals():
        frames = frames.tb_next
    return "".join(traceback.format_exception(type(error), error, frames))


class _DebuggerInput(io.TextIOWrapper):
    """Standard input, which is at its end unless a debugger reads it. The worker then relays what the user types."""

    def __init__(self, problem: Problem, log: int) -> None:
        super().__init__(sys.stdin.buffer)
        self._problem = problem
        self._log = log

    def readline(self, size: int = -1, /) -> str:  # type: ignore[override]
        frames = [frame for frame, _ in traceback.walk_stack(sys._getframe())]
        debugger = [frame for frame in frames if frame.f_globals.get("__name__") in _DEBUGGERS]
        if not debugger:
            return ""

        line: str | None = self._problem.post("/debugger")["line"]
        is_interpreter = any(frame.f_globals.get("__name__") == "code" for frame in frames)
        if line is None:
            reason = "NoDebugger: a breakpoint works only in a terminal's foreground, with `coordinator run` and one sample"
        elif not is_interpreter and (not line or line.strip() in ("q", "quit", "exit")):
            reason = "DebuggerQuit: you have left the debugger"
        else:
            return line

        _abort(self._log, debugger[-1].f_back, reason)


def _abort(log: int, frame: FrameType | None, reason: str) -> NoReturn:
    """Ends the method with a traceback. One that caught an exception would be scored as if it had run to its end."""
    stack = _format_stack(frame)
    os.write(log, f"\nTraceback (most recent call last):\n{stack}{reason}\n".encode(errors="replace"))
    _exit(1)


def _give_up(reason: str) -> NoReturn:
    """Ends the process after a failure of the host. The method must not catch that, nor be blamed for it."""
    try:
        os.write(2, f"\n{reason}\n".encode(errors="replace"))
    finally:
        _exit(_RUNNER_FAILED)


def _write_own_file(name: str, text: str) -> None:
    try:
        (_HERE / name).write_bytes(text.encode(errors="replace"))
    except OSError as error:
        _give_up(f"cannot write to `{_HERE}`: {error}")


def _format_stack(innermost: FrameType | None) -> str:
    """Formats a stack that begins in the method's own code."""
    frames = list(traceback.walk_stack(innermost)) if innermost else []
    while frames and frames[-1][0].f_globals is globals():
        frames.pop()
    return "".join(traceback.StackSummary.extract(reversed(frames)).format())


def _awaited_frames(coroutine: object) -> Iterator[tuple[FrameType, int]]:
    """Follows a suspended coroutine to what it awaits. No thread's stack has those frames."""
    while frame := getattr(coroutine, "cr_frame", None):
        yield frame, frame.f_lineno
        coroutine = getattr(coroutine, "cr_await", None)


def _describe_stacks(main: FrameType | None) -> str:
    """Says where the main thread is, and then the threads and tasks for which it may be waiting."""
    own_frame = sys._getframe()
    others = [_format_stack(frame) for frame in sys._current_frames().values() if frame is not own_frame]

    asyncio = sys.modules.get("asyncio")
    loop = asyncio and asyncio._get_running_loop()
    if asyncio and loop:
        for task in asyncio.all_tasks(loop) - {asyncio.current_task(loop)}:
            others.append("".join(traceback.StackSummary.extract(_awaited_frames(task.get_coro())).format()))

    text = f"\nThe method was stopped here (most recent call last):\n{_format_stack(main)}"
    for stack in dict.fromkeys(others):
        text += f"Another thread or task was here:\n{stack}"
    return text


def _report_stops(log: int) -> None:
    """Lets the log end with the method's place if the worker stops it, or if the interpreter dies.

    The worker signals the whole process group, so both signals are ones that other programs ignore. It sends the second
    one if native code keeps the first one's handler from running.
    """
    process = os.getpid()

    def stop(_signal: int, frame: FrameType | None) -> None:
        if os.getpid() == process:
            os.write(log, _describe_stacks(frame).encode(errors="replace"))
            os._exit(1)

    signal.signal(signal.SIGURG, stop)
    faulthandler.register(signal.SIGWINCH, log, all_threads=False)
    faulthandler.enable(log, all_threads=False)


def _main() -> NoReturn:
    _, path, name, *modules = sys.argv
    sys.argv = [path]
    if modules:
        _preload(path, modules)
    else:
        _prepare_imports(path)

    problem = Problem(json.load(sys.stdin.buffer))
    process = os.getpid()

    # The method may close or replace the standard streams, so a traceback gets a descriptor of its own.
    os.dup2(2, 1)
    log = os.dup(2)
    _report_stops(log)
    sys.stdin = _DebuggerInput(problem, log)

    status = 1
    try:
        # A new interpreter, as multiprocessing starts one, finds the method's functions through this file.
        _write_own_file(f"{_MODULE}.py", f"import roundhouse_method\nroundhouse_method._load({path!a})\n")
        answer = _call(path, name, problem)
        if os.getpid() == process:
            if answer is None:
                _write_own_file("none", "")
            _write_own_file("answer", answer or "")
        status = 0
    except BaseException as error:  # noqa: BLE001
        os.write(log, _describe(error).encode(errors="replace"))
    finally:
        _exit(status)


def _exit(status: int) -> NoReturn:
    """Ends the process. An ordinary exit would wait for the method's threads and children."""
    try:
        sys.stdout.flush()
        sys.stderr.flush()
    finally:
        os._exit(status)


if __name__ == "__main__":
    _main()
elif __name__ == "__mp_main__":
    # A child of multiprocessing must not get a second copy of the classes above.
    sys.modules["roundhouse_method"] = sys.modules[__name__]
