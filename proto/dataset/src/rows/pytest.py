"""The part of pytest that the tests of data sets use. `pytest.rs` lists it, and gives tests that need more to pytest.

pytest itself takes longer to start than most programs take to judge, and a judge's Python may lack it.
"""

from __future__ import annotations

import builtins
import io
import os
import sys
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, contextmanager, redirect_stderr, redirect_stdout
from itertools import product
from numbers import Number
from types import CoroutineType, GeneratorType, ModuleType, SimpleNamespace
from typing import Any

GENERATOR_FLAG = 0x20
# The results of the fixtures that last for the whole file, and their teardowns.
lasting: dict[Any, Any] = {}
file_stack = ExitStack()
# The names of the tests that have run to their end.
finished: list[str] = []


class Skipped(BaseException):
    """Ends a test that does not apply."""


def fail(reason: str = "", *_: Any, **__: Any) -> None:
    raise AssertionError(reason)


def skip(*_: Any, **__: Any) -> None:
    raise Skipped


class approx:
    """Equals the numbers within a tolerance of the expected one, also in a sequence or a mapping."""

    __array_ufunc__ = None

    def __init__(self, expected: Any, rel: Any = None, abs: Any = None, nan_ok: bool = False) -> None:
        self.expected, self.nan_ok = expected, nan_ok
        self.rel = rel if rel is not None else 1e-6 if abs is None else 0
        self.abs = 1e-12 if abs is None else abs

    def __eq__(self, actual: object) -> bool:
        return self.agree(actual, self.expected)

    def __bool__(self) -> bool:
        raise AssertionError("`approx` must be compared with a value")

    def __repr__(self) -> str:
        return f"approx({self.expected!r})"

    def agree(self, actual: Any, expected: Any) -> bool:
        is_array = hasattr(actual, "__array__")
        actual, expected = (it.tolist() if hasattr(it, "__array__") else it for it in (actual, expected))
        if isinstance(expected, Mapping):
            has_keys = isinstance(actual, Mapping) and actual.keys() == expected.keys()
            return has_keys and all(self.agree(actual[key], expected[key]) for key in expected)
        if isinstance(expected, (list, tuple)):
            has_length = hasattr(actual, "__len__") and len(actual) == len(expected)
            return has_length and all(map(self.agree, actual, expected))
        if is_array and isinstance(actual, list):
            return all(self.agree(it, expected) for it in __import__("numpy").ravel(actual).tolist())
        if isinstance(expected, bool):
            return actual is expected
        if actual == expected or not all(isinstance(it, Number) for it in (actual, expected)):
            return bool(actual == expected)
        distance, size = abs(actual - expected), abs(expected)
        if size != size:  # noqa: PLR0124
            return self.nan_ok and actual != actual  # noqa: PLR0124
        return bool(size != float("inf") and distance <= max(float(self.rel) * float(size), self.abs))


class raises:
    """Expects an exception from a block, or from a function with its arguments."""

    def __init__(self, expected_exception: Any, *call: Any, **keywords: Any) -> None:
        self.expected, self.pattern = expected_exception, None if call else keywords.get("match")
        if call:
            with self:
                call[0](*call[1:], **keywords)

    def __enter__(self) -> Any:
        return self

    def __exit__(self, kind: type[BaseException] | None, error: object, _: object) -> bool:
        if kind is None:
            raise AssertionError(f"DID NOT RAISE {self.expected}")
        self.type, self.typename, self.value = kind, kind.__name__, error
        return issubclass(kind, self.expected) and (self.pattern is None or self.match(self.pattern))

    def match(self, pattern: Any) -> bool:
        if not __import__("re").search(pattern, str(self.value)):
            fail(f"the message {str(self.value)!r} does not match {pattern!r}")
        return True


class param:
    """The values of one case of `parametrize`."""

    def __init__(self, *values: Any, marks: Any = (), id: Any = None) -> None:
        self.values, self.marks = values, marks if isinstance(marks, (list, tuple)) else [marks]


class Mark:
    """A decorator that adds itself to `pytestmark`. Calling it with anything else gives it arguments."""

    def __init__(self, name: str, /, *arguments: Any, **keywords: Any) -> None:
        self.name, self.arguments, self.keywords = name, arguments, keywords

    def __call__(self, *arguments: Any, **keywords: Any) -> Any:
        if len(arguments) != 1 or keywords or not callable(arguments[0]):
            return Mark(self.name, *arguments, **keywords)
        arguments[0].pytestmark = [*marks_of(arguments[0]), self]
        return arguments[0]

    def skips(self, module: ModuleType) -> bool:
        condition = (self.arguments or [self.keywords.get("condition", True)])[0]
        if self.name in ("skipif", "xfail") and isinstance(condition, str):
            condition = eval(condition, {"os": os, "sys": sys, "platform": __import__("platform"), **vars(module)})
        return self.name == "skip" or self.name in ("skipif", "xfail") and bool(condition)


def marks_of(owner: Any) -> list[Mark]:
    marks = getattr(owner, "pytestmark", [])
    return marks if isinstance(marks, list) else [marks]


def fixture(function: Any = None, **options: Any) -> Any:
    if function is None:
        return lambda function: fixture(function, **options)
    function.fixture_options = options
    return function


@fixture
def tmp_path() -> Any:
    return __import__("pathlib").Path(__import__("tempfile").mkdtemp())


@fixture
def capsys() -> Iterator[Any]:
    captured = __import__("collections").namedtuple("CaptureResult", "out err")

    def take(stream: io.StringIO) -> str:
        text = stream.getvalue()
        stream.truncate(stream.seek(0))
        return text

    with redirect_stdout(io.StringIO()) as out, redirect_stderr(io.StringIO()) as err:
        yield SimpleNamespace(readouterr=lambda: captured(take(out), take(err)))


@fixture
def monkeypatch() -> Iterator[Any]:
    patch = __import__("unittest.mock").mock.patch
    with ExitStack() as stack:
        start = stack.enter_context
        yield SimpleNamespace(
            setattr=lambda *it, **_: start((patch if len(it) == 2 else patch.object)(*it, create=True)),
            setitem=lambda mapping, key, value: start(patch.dict(mapping, {key: value})),
            setenv=lambda name, value: start(patch.dict(os.environ, {name: str(value)})),
        )


def parameters(function: Any) -> tuple[str, ...]:
    """The parameters that get no value from a default, from binding, or from `mock.patch`."""
    patches = [it for it in getattr(function, "patchings", []) if repr(it.new) == "sentinel.DEFAULT"]
    given = hasattr(function, "__self__") + len(patches)
    while hasattr(function, "__wrapped__"):
        function = function.__wrapped__
    code = function.__code__
    return tuple(code.co_varnames[given : code.co_argcount - len(function.__defaults__ or ())])


def call(function: Any, values: dict[str, Any], fixtures: dict[str, Any], stack: ExitStack) -> Any:
    """Calls a test or a fixture, after adding the fixtures that it needs to `values`."""
    for name in parameters(function):
        if name not in values and name not in fixtures:
            raise ImportError(f"the fixture `{name}` is not supported")
        if name not in values:
            values[name] = call(fixtures[name], values, fixtures, stack)
    options = getattr(function, "fixture_options", None)
    if options and options.get("scope", "function") != "function":
        if function not in lasting:
            lasting[function] = resolved(function, values, file_stack)
        return lasting[function]
    return resolved(function, values, stack)


def resolved(function: Any, values: dict[str, Any], stack: ExitStack) -> Any:
    result = function(**{name: values[name] for name in parameters(function)})
    if isinstance(result, GeneratorType):
        if not hasattr(function, "fixture_options"):
            fail("a test cannot be a generator")
        stack.callback(next, result, None)
        return next(result)
    return __import__("asyncio").run(result) if isinstance(result, CoroutineType) else result


@contextmanager
def hooks(owner: Any, scope: str, argument: Any) -> Iterator[None]:
    """Calls the functions for setup and teardown, by pytest's names and by those of `unittest`."""

    def hook(*names: str) -> None:
        for function in (getattr(owner, name) for name in names if hasattr(owner, name)):
            function(*[argument][: len(parameters(function))])

    hook(f"setup_{scope}", f"setUp{scope.title()}")
    yield
    hook(f"teardown_{scope}", f"tearDown{scope.title()}")


@contextmanager
def skippable() -> Iterator[None]:
    """Ends a test that skips itself. A program cannot skip its test."""
    try:
        yield
    except (Skipped, getattr(sys.modules.get("unittest"), "SkipTest", Skipped)) as error:  # type: ignore[misc]
        frames = __import__("traceback").walk_tb(error.__traceback__)
        if any(frame.f_code.co_filename == "main.py" for frame, _ in frames):
            raise RuntimeError("the program tried to skip its test") from error


def cases(marks: list[Mark]) -> Iterator[tuple[dict[str, Any], list[Mark]]]:
    """Yields the values and the marks of each combination of `parametrize`."""

    def table(argnames: Any, argvalues: Any, **_: Any) -> Iterator[tuple[Any, Any]]:
        names = argnames.replace(",", " ").split() if isinstance(argnames, str) else argnames
        for row in argvalues:
            is_single = isinstance(argnames, str) and len(names) == 1
            row = row if isinstance(row, param) else param(*([row] if is_single else row))
            yield list(zip(names, row.values)), row.marks

    for rows in product(*(table(*it.arguments, **it.keywords) for it in marks if it.name == "parametrize")):
        yield dict(pair for row in rows for pair in row[0]), marks + [it for row in rows for it in row[1]]


def run_function(module: ModuleType, kind: Any, name: str) -> None:
    """Runs all cases of a test function, or of a method of the class `kind`."""
    for values, marks in cases([*marks_of(module), *marks_of(kind), *marks_of(getattr(kind or module, name))]):
        if any(it.skips(module) for it in marks):
            continue
        is_case = hasattr(kind, "setUpClass")
        owner = kind(name) if is_case else kind() if kind else module
        found = {**globals(), **vars(module), **{it: getattr(owner, it) for it in dir(kind) if kind and it[:2] != "__"}}
        fixtures = {key: it for key, it in found.items() if type(getattr(it, "fixture_options", 0)) is dict}
        function = getattr(owner, name)
        if getattr(function, "__unittest_expecting_failure__", False):
            continue
        with skippable(), ExitStack() as stack:
            stack.enter_context(hooks(owner, "method" if kind else "function", function))
            for key, automatic in fixtures.items():
                if automatic.fixture_options.get("autouse") and key not in values:
                    values[key] = call(automatic, values, fixtures, stack)
            call(owner.debug if is_case else function, values, fixtures, stack)
            finished.append(name)


def run_test(module: ModuleType, kind: Any, name: str) -> None:
    """Runs a function or a class of the module, or a member of the class `kind`."""
    test = getattr(kind or module, name)
    if not isinstance(test, type):
        return run_function(module, kind, name)
    names = [*dict.fromkeys(it for base in reversed(test.__mro__) for it in vars(base) if is_test(it, getattr(test, it, 0)))]
    if hasattr(test, "setUpClass"):
        names = sorted(names) or [it for it in ["runTest"] if hasattr(test, it)]
    with hooks(test if names else None, "class", test):
        for member in names:
            run_test(module, test, member)


def is_test(name: str, value: Any) -> bool:
    if getattr(value, "__test__", True) is False:
        return False
    if isinstance(value, type):
        return hasattr(value, "setUpClass") or name.startswith("Test") and value.__init__ is object.__init__  # type: ignore[misc]
    if not name.startswith("test") or not hasattr(value, "__code__") or hasattr(value, "fixture_options"):
        return False
    # A generator that the file imports under such a name, as in `from heapq import merge as test_merge`, is no test.
    return value.__module__ == "test_solution" or not value.__code__.co_flags & GENERATOR_FLAG


def run(part: int, parts: int, source: str) -> None:
    """Loads a test file as a module that starts with the caller's names, and runs one of `parts` shares of its tests.

    A share whose tests are all skipped runs another test of the file instead, so that no share passes untested.
    With 0 shares, the file runs its tests itself.
    """
    caller, module = sys._getframe(1), ModuleType("test_solution")
    outer = {name: value for name, value in caller.f_globals.items() if not name.startswith("__")}
    sys.modules.update(solution=sys.modules["main"], test_solution=module)
    vars(module).update(outer, pytest=pytest, __file__="test_solution.py", __builtins__=builtins)
    # The lines keep the numbers that they have in the caller.
    source = "\n" * (caller.f_lineno - 1) + source.replace("\n ", "\n").replace("\uffff", "'" * 3)
    try:
        exec(compile(source, "case", "exec", dont_inherit=True), vars(module))  # noqa: S102
    except SystemExit as error:
        # The file may end itself. An exit that comes from anywhere else is the program's.
        files = {frame.f_code.co_filename for frame, _ in __import__("traceback").walk_tb(error.__traceback__)}
        if any(it not in ("case", "<roundhouse pytest>") and "_sitebuiltins" not in it for it in files):
            raise
        if error.code not in (None, 0):
            fail(f"the test exited with {error.code!r}")
    if not parts:
        return
    names = [name for name, it in vars(module).items() if it is not outer.get(name) and is_test(name, it)]
    finished.clear()
    with hooks(module, "module", module), file_stack:
        for name in names[part::parts]:
            run_test(module, None, name)
        for name in names:
            if not finished and name not in names[part::parts]:
                run_test(module, None, name)
    has_tests = any(getattr(module, name).__module__ == module.__name__ for name in names)
    if has_tests and not finished and "\nassert" not in source:
        raise ImportError("no test of the file ran: all are skipped, or no method's name begins with `test`")


pytest = sys.modules["pytest"] = ModuleType("pytest")
vars(pytest).update(approx=approx, fail=fail, fixture=fixture, param=param, raises=raises, skip=skip, xfail=skip)
vars(pytest).update(main=lambda *_, **__: 0, mark=type("Marks", (), {"__getattr__": staticmethod(Mark)})())
