"""Describes a failed test for its reader: the value that it expected, and where it failed. Decides nothing."""

from __future__ import annotations

import ast
import sys
from contextlib import suppress
from types import TracebackType
from typing import Any

# The attribute in which an exception of the program has its traceback.
REMOTE_TRACEBACK = "_program_traceback"
# Characters of a value or a traceback, and of a line in that.
TEXT_CHARS_MAX, LINE_CHARS_MAX = 2000, 200
# Lines of an assertion that is looked at.
STATEMENT_LINES_MAX = 50
# Longer integers take too long to print.
DIGITS_MAX = 20_000
# The usual names of the expected value in a function that compares.
EXPECTED_NAMES = ("expected", "exp")


def expected(error: BaseException, code: bytes, returned: list[Any]) -> str:
    """The value with which the failed assertion compares the result, or else its condition. Empty if neither is known."""
    last = entries(error)[-1]
    frame = last.tb_frame
    names, own = frame.f_globals, frame.f_locals
    for name in EXPECTED_NAMES:
        if own is not names and name in own:
            return shown(own[name])
    statement, source = assertion(code, last.tb_lineno) if frame.f_code.co_filename == "case" else (None, "")
    if not statement:
        return ""
    test = statement.test
    if isinstance(test, ast.Compare) and [type(operator) for operator in test.ops] in ([ast.Eq], [ast.Is]):
        for operand in (test.comparators[0], test.left):
            with suppress(Exception):
                # An operand that calls the function raises an exception now.
                value = eval(compile(ast.Expression(operand), "case", "eval"), {**names, **own})
                is_result = isinstance(operand, ast.Name) and any(value is result for result in returned)
                if not is_result and type(value).__repr__ is not object.__repr__:
                    return shown(value)
    return clipped(source.strip()[len("assert") :].strip())


def assertion(code: bytes, line: int) -> tuple[ast.Assert | None, str]:
    """The assertion that begins in this line or shortly before, and its text."""
    lines = code.split(b"\n")
    starts = range(min(line, len(lines)) - 1, max(line - STATEMENT_LINES_MAX, 0) - 1, -1)
    start = next((start for start in starts if lines[start].lstrip().startswith(b"assert")), len(lines))
    for end in range(max(line, start + 1), min(start + STATEMENT_LINES_MAX, len(lines)) + 1):
        source = b"\n".join(lines[start:end]).decode("utf-8", "replace").lstrip()
        with suppress(SyntaxError, ValueError):
            statement = ast.parse(source).body[0]
            is_there = start + (statement.end_lineno or 0) >= line
            return (statement, source) if isinstance(statement, ast.Assert) and is_there else (None, "")
    return None, ""


def traceback(error: BaseException, code: bytes) -> str:
    """The frames of the test, and then those of the program."""
    text, lines = "Traceback (most recent call last):\n", code.split(b"\n")
    for entry in entries(error):
        file, line = entry.tb_frame.f_code.co_filename, entry.tb_lineno or 0
        if not file.startswith("<roundhouse"):
            text += f'  File "{file}", line {line}, in {entry.tb_frame.f_code.co_name}\n'
        if file == "case" and 0 < line <= len(lines):
            text += f"    {clipped(lines[line - 1].decode('utf-8', 'replace').strip(), LINE_CHARS_MAX)}\n"
    return clipped(text) + (getattr(error, REMOTE_TRACEBACK, None) or message(error) + "\n")


def summary(error: BaseException, file: str) -> str:
    """An exception in one line, with the line of the file that raised it."""
    lines = [entry.tb_lineno for entry in entries(error) if entry.tb_frame.f_code.co_filename == file]
    return message(error) + (f" in line {lines[-1]}" if lines else "")


def message(error: BaseException) -> str:
    text = shown(error, str)
    return clipped(f"{type(error).__name__}: {text}" if text else type(error).__name__, LINE_CHARS_MAX)


def entries(error: BaseException) -> list[TracebackType]:
    found, entry = [], error.__traceback__
    while entry:
        found.append(entry)
        entry = entry.tb_next
    return found


def shown(value: object, convert: Any = repr) -> str:
    limit_digits = getattr(sys, "set_int_max_str_digits", int)
    digits = getattr(sys, "get_int_max_str_digits", int)()
    limit_digits(DIGITS_MAX)
    try:
        return clipped(convert(value))
    except Exception:  # noqa: BLE001
        return f"<{type(value).__name__} that is too large to show>"
    finally:
        limit_digits(digits)


def clipped(text: str, chars_max: int = TEXT_CHARS_MAX) -> str:
    """Keeps the beginning and the end of a long text. Raises an exception for anything but a text."""
    half = (chars_max - 1) // 2
    return "" + (text if len(text) <= chars_max else text[:half] + "…" + text[-half:])
