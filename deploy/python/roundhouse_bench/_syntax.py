"""Refuses assertions with a syntax error, whatever the answer. The judge only compiles the tests that a program reaches."""

from __future__ import annotations

import ast
import json
from collections.abc import Mapping
from contextlib import suppress
from functools import lru_cache
from typing import Any

from ._errors import InvalidRequestError
from ._judge import Judge

_NESTING_KEYS = ("ground_truth", "test_cases", "assert_case")
_PARSER = "```python\nimport ast, sys\nast.parse(sys.stdin.read())\nprint('valid')\n```"
_PARSE_ERRORS = (SyntaxError, ValueError, TypeError, RecursionError, MemoryError)


def check_syntax(tests: Any, judge: Judge) -> None:
    """Raises `InvalidRequestError` if `tests` has an assertion that the judge's Python cannot parse."""
    for test, error in _rejected(tests):
        # The judge's Python may be newer than this one.
        if not judge.judge({"inputs": [test], "outputs": ["valid"]}, _PARSER):
            raise InvalidRequestError(f"the test {test!r:.100} is neither JSON nor Python: {error}")


def _rejected(tests: Any) -> list[tuple[str, str]]:
    """Returns the assertions that this Python cannot parse, each with its error."""
    tests = tests.tolist() if hasattr(tests, "tolist") else tests
    if isinstance(tests, str):
        return _rejected_in_text(tests.strip()) if "assert" in tests else []
    if isinstance(tests, Mapping) and str(tests.get("language") or "python").lower().startswith("py"):
        return _rejected(next((tests[key] for key in _NESTING_KEYS if tests.get(key) is not None), None))
    items = tests if isinstance(tests, (list, tuple)) else ()
    return [found for item in items if isinstance(item, str) for found in _rejected(item)]


@lru_cache
def _rejected_in_text(text: str) -> list[tuple[str, str]]:
    with suppress(*_PARSE_ERRORS):
        return _rejected(json.loads(text, parse_int=float))
    try:
        body = ast.parse(text).body
    except _PARSE_ERRORS as error:
        return [(text, str(error))]
    if len(body) == 1 and isinstance(body[0], ast.Expr):
        with suppress(*_PARSE_ERRORS):
            return _rejected(ast.literal_eval(body[0].value))
    return []
