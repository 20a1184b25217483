# Runs the class `TestCases` in the program's module, under the conditions of BigCodeBench's own evaluation. That gives a
# program the names `os`, `sys` and `environ` and no others, so everything else is inside one function.
import os
import sys

environ = os.environ


def _install() -> None:
    import builtins
    import contextlib
    import importlib
    import io
    import signal
    import subprocess
    import tempfile
    import threading
    import time
    import unittest
    from typing import Any

    elapsed_seconds_max = 241
    thread_stack_bytes = 10 << 20
    # The benchmark's own process has loaded these, so code there may use one after it has imported only the package.
    submodules = (
        "concurrent.futures email.message email.utils http.client importlib.util logging.handlers "
        "unittest.mock urllib.error urllib.parse urllib.request"
    )
    # A program may assign other values to the global names.
    names, remove, write, leave = globals(), os.remove, os.write, os._exit
    program = os.path.abspath("main.py")
    failed_calibration: list[BaseException] = []
    started = time.monotonic()

    class Output(io.StringIO):
        def read(self, *_: Any) -> Any:
            raise OSError("there is no input")

        readline = readlines = read

        def readable(self) -> bool:
            return False

    class Popen(subprocess.Popen):
        """Captures the output unless the caller redirects it, and hides a timeout of `communicate`."""

        def __init__(self, *arguments: Any, **options: Any) -> None:
            super().__init__(*arguments, **{"stdout": subprocess.PIPE, "stderr": subprocess.PIPE, **options})

        def communicate(self, *arguments: Any, **options: Any) -> Any:
            with contextlib.suppress(subprocess.TimeoutExpired):
                return super().communicate(*arguments, **options)
            return None, None

    def end_if_waiting(*_: Any) -> None:
        # A program that computes is left to the limit on CPU time, which does not depend on the load of the host.
        if time.process_time() < (time.monotonic() - started) / 20:
            # After a signal, the judge would wait as long again to rule out the load.
            write(2, b"TimeoutError: the tests are still waiting after %d s\n" % elapsed_seconds_max)
            leave(1)

    def load_submodules(source: str) -> None:
        wanted = [name for name in submodules.split() if name in source]
        if "matplotlib" in source:
            wanted.append("matplotlib.pyplot")
        for name in wanted:
            with contextlib.suppress(ImportError):
                importlib.import_module(name)

    def run(source: str, file: str) -> None:
        load_submodules(source)
        exec(compile(source, file, "exec", dont_inherit=True), names)  # noqa: S102

    def calibrate(beginning: str) -> None:
        with open(program, encoding="utf-8", errors="replace") as file:
            load_submodules(file.read())
        try:
            run(beginning + "\n    pass\n", "prompt")
        except BaseException as error:  # noqa: BLE001
            # The benchmark counts this as a failure of the program, not as an invalid test.
            failed_calibration.append(error)

    def run_tests(source: str) -> None:
        with contextlib.suppress(OSError):
            remove("main.py")
        if failed_calibration:
            raise failed_calibration[0]
        run(source, "tests")
        suite = unittest.TestLoader().loadTestsFromTestCase(names["TestCases"])
        expected, result = suite.countTestCases(), unittest.TestResult()
        suite.run(result)
        for problems, kind in (result.errors, RuntimeError), (result.failures, AssertionError):
            for test, trace in problems:
                raise kind(f"{test}\n{trace}")
        # No test of the benchmark skips itself, so only a program can have caused that.
        finished = result.testsRun - len(result.skipped)
        if not 0 < expected == finished:
            raise AssertionError(f"only {finished} of {expected} tests ran to their end")

    # The tests get an empty directory. The program is read from there first.
    sys.path[0] = os.getcwd()
    os.chdir(tempfile.mkdtemp())
    os.symlink(program, "main.py")
    environ.update(TZ="UTC", TF_CPP_MIN_LOG_LEVEL="3", TF_ENABLE_ONEDNN_OPTS="0", USER="user")
    time.tzset()
    if hasattr(sys, "set_int_max_str_digits"):
        sys.set_int_max_str_digits(sys.int_info.default_max_str_digits)
    threading.stack_size(thread_stack_bytes)
    signal.signal(signal.SIGALRM, end_if_waiting)
    signal.alarm(elapsed_seconds_max)
    sys.stdin = sys.stdout = sys.stderr = Output()
    vars(subprocess).update(Popen=Popen)
    vars(builtins).update(exit=None, quit=None)
    sys.modules["__test__"] = sys.modules[__name__]
    names.update(__name__="__test__", __file__="__test__.py", _calibrate=calibrate, _run_tests=run_tests)


_install()
