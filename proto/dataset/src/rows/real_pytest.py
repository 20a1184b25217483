"""Runs a file of tests under the installed pytest, in the program's process.

pytest's exit status decides nothing. Every collected test has to report, and at least one has to pass.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Iterator
from traceback import walk_tb
from types import ModuleType
from typing import Any

# A type checker would take an import statement for our own `pytest.py`.
pytest: Any = __import__("pytest")
FILE = "test_solution.py"
# The program may have left files that pytest would read.
OPTIONS = ["-x", "-q", "--tb=no", "--assert=plain", "--noconftest", "-c", os.devnull, "--rootdir=.", "-pno:cacheprovider"]


class Results:
    """A plugin that follows each test. `outer` has the names that the file got from the program."""

    def __init__(self, outer: dict[str, Any], may_skip: bool) -> None:
        self.outer, self.may_skip = outer, may_skip
        self.unreported: set[str] = set()
        self.errors: list[BaseException] = []
        self.passed = 0

    @pytest.hookimpl(tryfirst=True)
    def pytest_pycollect_makeitem(self, name: str, obj: object) -> list[Any] | None:
        return [] if name in self.outer and obj is self.outer[name] else None

    def pytest_itemcollected(self, item: Any) -> None:
        self.unreported.add(item.nodeid)

    def pytest_collectreport(self, report: Any) -> None:
        if report.failed:
            self.errors.append(ImportError(report.longreprtext))

    @pytest.hookimpl(hookwrapper=True, tryfirst=True)
    def pytest_runtest_makereport(self, call: Any) -> Iterator[None]:
        # pytest replaces a skip of `unittest` with one of its own.
        original = call.excinfo and call.excinfo.value
        outcome: Any = yield
        report, error = outcome.get_result(), call.excinfo and call.excinfo.value
        if report.skipped and (not self.may_skip or any(map(is_skip_of_program, (original, error)))):
            self.errors.append(RuntimeError("the program tried to skip its test"))
        elif report.failed:
            self.errors.append(error if isinstance(error, Exception) else AssertionError(error or report.longreprtext))
        self.passed += report.passed and report.when == "call"
        if report.when == "call" or not report.passed:
            self.unreported.discard(report.nodeid)


def is_skip_of_program(error: BaseException | None) -> bool:
    """For a test of `unittest`, pytest raises a skip of its own while it handles the original one."""
    skips = (pytest.skip.Exception, pytest.xfail.Exception, __import__("unittest").SkipTest)
    raised = (it for it in (error, error and error.__context__) if isinstance(it, skips))
    return any(frame.f_code.co_filename == "main.py" for it in raised for frame, _ in walk_tb(it.__traceback__))


def run(source: str) -> None:
    """Loads a test file as a module that starts with the caller's names, and runs all of its tests."""
    caller, module = sys._getframe(1), ModuleType("test_solution")
    outer = {name: value for name, value in caller.f_globals.items() if not name.startswith(("__", "pytest"))}
    vars(module).update(outer, pytest=pytest, __file__=os.path.abspath(FILE))
    # The lines keep the numbers that they have in the caller.
    source = "\n" * (caller.f_lineno - 1) + source.replace("\n ", "\n").replace("\uffff", "'" * 3)
    with open(FILE, "w", encoding="utf-8") as file:
        file.write(source)
    for name in ("PYTEST_ADDOPTS", "PYTEST_PLUGINS"):
        os.environ.pop(name, None)
    results = Results(outer, may_skip=any(word in source.lower() for word in ("skip", "xfail")))
    before = sys.modules["pytest"]
    sys.modules.update(pytest=pytest, solution=sys.modules["main"], test_solution=module)
    try:
        exec(compile(source, "case", "exec", dont_inherit=True), vars(module))  # noqa: S102
        status = pytest.main([*OPTIONS, FILE], [results])
    finally:
        sys.modules["pytest"] = before
    if results.errors:
        raise results.errors[0]
    if status != 0 or results.unreported or not results.passed:
        raise RuntimeError(f"pytest ended with {status!r}: {results.passed} passed, {len(results.unreported)} did not run")
