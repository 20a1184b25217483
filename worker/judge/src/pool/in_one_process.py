"""A joined test that runs several tests in order, in the program's module, as if all were in one file with it.

`in_one_process.rs` appends the call of `_run_tests`. The driver reports the left side of that assertion.
"""

from __future__ import annotations


def _run_tests(names: dict[str, object], tests: list[str]) -> object:
    """Returns an object whose `repr` is a JSON list. Each item is null for a pass, or else the verdict and the error."""
    # The program may have replaced built-in names, so these are imported again.
    import json
    import sys
    import traceback
    from builtins import AssertionError, BaseException, compile, exec, isinstance, type, vars  # noqa: UP029

    outcomes: list[list[str] | None] = []
    for test in tests:
        vars(sys.modules["main"])["_recorded"] = b""
        try:
            exec(compile(test, "case", "exec", dont_inherit=True), names)  # noqa: S102
            outcomes.append(None)
        except BaseException as error:  # noqa: BLE001
            frames = traceback.extract_tb(error.__traceback__)[1:]
            is_wrong = isinstance(error, AssertionError) and "main.py" not in [it.filename for it in frames]
            lines = traceback.format_list(frames[-5:]) + traceback.format_exception_only(type(error), error)
            outcomes.append(["WA" if is_wrong else "RE", "".join(lines)[-500:]])
    return type("Outcomes", (), {"__repr__": lambda _: json.dumps(outcomes)})()
