"""Puts the tests of a training set into a row of APPS or MBPP, whose rules the judge knows."""

from __future__ import annotations

import ast
import json
from collections.abc import Iterator, Mapping, Sequence
from typing import Any

from ._errors import InvalidRequestError

# The keys under which training sets nest their tests.
NESTING_KEYS = ("ground_truth", "test_cases", "assert_case")
# An unknown key could name a function, whose tests would then be mistaken for standard input.
PAIRS_KEYS = {"inputs", "outputs", "input", "output", "fn_name"}
# The keys under which training sets name the tested function. Only the first is read, and only within the tests.
NAME_KEYS = ("fn_name", "func_name", "function_name", "entry_point")


def row_of(tests: Any) -> tuple[Any, dict[str, Any]]:
    """Returns a row with these tests, and the options that they imply. A benchmark's row stays as it is."""
    value = _parsed(tests)
    if isinstance(value, Mapping):
        # Data frames give every row the keys of all rows, with None as the missing value.
        present = {key for key, item in value.items() if item is not None}
        nested = [key for key in NESTING_KEYS if key in present]
        if nested and "checker" not in present:
            row, options = row_of(value[nested[0]])
            _check_function_name(row, [value])
            language = str(value.get("language") or "python").lower()
            return row, options if language == "python" else {"language": language}
        if present & {"inputs", "outputs"} or present <= PAIRS_KEYS:
            if present - PAIRS_KEYS:
                raise InvalidRequestError(
                    f"the tests have the unknown key `{min(present - PAIRS_KEYS)}`; "
                    "expected `inputs`, `outputs` and `fn_name`"
                )
            return _pairs_row({key: value[key] for key in present if key != "fn_name" or value[key]}), {}
        return value, {}
    if isinstance(value, str) and value != tests:
        return row_of(value)  # Some sets encode their JSON twice.
    items = [value] if isinstance(value, str) else value
    if not isinstance(items, (list, tuple)) or not items:
        raise InvalidRequestError(f"expected tests, but found {value!r:.100}")
    if all(isinstance(item, str) for item in items):
        return _assertions_row(list(items)), {}
    if any(
        isinstance(it, Mapping) and it.get("type") == "function_call" and not it.get("fn_name")
        for it in items
    ):
        raise InvalidRequestError("a test of the type `function_call` has no `fn_name`")
    row = _pairs_row(items)
    _check_function_name(row, items)
    return row, {}


def _check_function_name(row: Mapping[str, Any], places: Sequence[Any]) -> None:
    """Refuses pairs that would be fed to standard input, although one of `places` names a function."""
    names = [key for place in places if isinstance(place, Mapping) for key in NAME_KEYS if place.get(key)]
    if not names or "input_output" not in row:
        return
    pairs = _parsed(row["input_output"])
    tests = pairs if isinstance(pairs, (list, tuple)) else [pairs]
    if not any(isinstance(test, Mapping) and test.get("fn_name") for test in tests):
        raise InvalidRequestError(f"`{names[0]}` is beside the tests; expected `fn_name` in each test")


def _parsed(tests: Any) -> Any:
    """Reads JSON or a Python literal. Any other string stays as it is."""
    if not isinstance(tests, str):
        return tests.tolist() if hasattr(tests, "tolist") else tests
    try:
        return json.loads(tests)
    except json.JSONDecodeError:
        pass
    except ValueError:
        # Python refuses integers of more than 4,300 digits, which only inputs and outputs contain.
        return _pairs_row(tests)
    try:
        return ast.literal_eval(tests)
    except (SyntaxError, ValueError, TypeError):
        return tests


def _pairs_row(tests: Any) -> dict[str, Any]:
    pending = [tests]
    while pending:
        value = pending.pop()
        if isinstance(value, Mapping):
            if not all(isinstance(key, str) for key in value):
                raise InvalidRequestError(f"JSON would turn the keys of {value!r:.100} into strings")
            pending.extend(value.values())
        elif isinstance(value, (list, tuple)):
            pending.extend(item for item in value if not isinstance(item, (str, int, float)))
    return {"problem_id": 0, "question": "", "input_output": tests}


def _assertions_row(tests: list[str]) -> dict[str, Any]:
    for test in tests:
        try:
            tree = ast.parse(test.strip())
        except (SyntaxError, ValueError) as error:
            raise InvalidRequestError(f"the test {test!r:.100} is neither JSON nor Python: {error}") from None
        if not any(isinstance(node, ast.Assert) for node in _executed_nodes(tree)):
            raise InvalidRequestError(
                f"the test {test!r:.100} has no `assert` outside its definitions, so every program would pass"
            )
    return {"task_id": 0, "text": "", "code": "", "test_list": tests}


def _executed_nodes(node: ast.AST) -> Iterator[ast.AST]:
    """Yields the statements outside definitions and outside `if __name__`, since tests are not `__main__`."""
    for child in ast.iter_child_nodes(node):
        is_main = isinstance(child, ast.If) and "'__name__'" in ast.dump(child.test)
        if not is_main and not isinstance(child, (ast.expr, ast.FunctionDef, ast.AsyncFunctionDef)):
            yield child
            yield from _executed_nodes(child)
