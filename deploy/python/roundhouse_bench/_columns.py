"""Chooses the column with the tests among those that TRL passes, and the other columns that the judge needs.

The judge could choose by itself, but a subclass's `score` takes the tests, and other columns may be too large to send.
`dataset verify --for-training` must make the same choice: see proto/dataset/benchmarks/training/benchmark.toml.
"""

from __future__ import annotations

import json
from collections.abc import Mapping
from typing import Any, NamedTuple

from ._judge import log_once, to_plain

# The columns that take precedence. Beside a column on the right, they are only a part of a benchmark's row.
_USUAL_TESTS: dict[str, set[str]] = {
    "verification_info": set(),
    "ground_truth": set(),
    "reward_model": set(),
    "test_cases": {"checker"},
    "tests": {"stop_tokens"},
    "test_list": {"code", "test", "test_imports", "test_setup_code"},
    "input_output": {"question"},
}
_OTHER_TESTS = (
    *("verifier_metadata", "unit_tests", "assert_case", "functional", "pytest", "test_code", "test"),
    *("test_list", "input_output", "inputs", "public_tests", "private_tests", "private_test_cases"),
)
# A Boolean or a number in these columns is a flag or a count.
_FLAGS = {*_OTHER_TESTS} - {"inputs"}
_FUNCTION_NAMES = ("fn_name", "func_name", "function_name", "entry_point")
# What the judge reads beside the tests: strings, and one key of some objects.
_TEXTS = (
    *_FUNCTION_NAMES,
    *("problem", "question", "problem_statement", "problem_description", "prompt"),
    *("starter_code", "solution", "gold_standard_solution"),
)
_OBJECT_KEYS = {"metadata": "func_name", "extra_info": "reference"}
_CONTEXT_CHARS_MAX = 1 << 20


class ChosenTests(NamedTuple):
    """The tests of one completion, as `CodeReward.score` takes them, and the row that the judge gets for them."""

    tests: Any
    row: dict[str, Any]


def choose_tests(cells: Mapping[str, Any], column: str | None) -> ChosenTests:
    """Takes `column`, or else the only usual column. Otherwise the judge looks for tests in the whole row."""
    row = {name: it for name, it in cells.items() if not (name in _FLAGS and _is_flag(it))}
    names = {key: row[key] for key in _FUNCTION_NAMES if isinstance(row.get(key), str) and row[key]}
    if column:
        tests = cells[column]
        # The judge would pass over an empty value, and report that the row has no tests.
        chosen = {"chosen_column": tests if _has_value(tests) else []}
    elif (column := _usual_column(row, names)) is None:
        row = {name: _or_placeholder(it) for name, it in row.items()}
        return ChosenTests(row, row)
    elif column in ("input", "inputs"):
        tests = {key: row[key] for key in (column, column.replace("in", "out"), "fn_name") if key in row}
        chosen = tests if column == "inputs" else {"chosen_column": tests}
    else:
        tests = row if column == "assert_case" else row[column]
        chosen = {column: row[column]}
    return ChosenTests({"test_cases": tests, **names} if names else tests, {**_context(row), **chosen})


def _usual_column(row: Mapping[str, Any], function_names: Mapping[str, str]) -> str | None:
    usual = [name for name, others in _USUAL_TESTS.items() if name in row and others.isdisjoint(row)]
    if not usual and {"inputs", "outputs"} <= row.keys():
        usual = ["inputs"]
    elif not usual and "checker" not in row:
        usual = ["input" if row.keys() <= {"input", "output", "fn_name"} else "assert_case"]
    if len(usual) != 1 or not _has_value(row.get(column := usual[0])):
        return None
    others = [name for name in _OTHER_TESTS if name != column and _has_value(row.get(name))]
    if others and column in _OTHER_TESTS:
        # Pairs that do not name the row's function only illustrate its tests, as in LeetCodeDataset.
        named_in = {"input_output": row[column], "inputs": list(function_names)}
        if function_names and column in named_in and "fn_name" not in str(named_in[column]):
            return None
        log_once(f"the reward uses the tests in `{column}` and ignores `{others[0]}`; pass `column=` to choose")
    return column


def _context(row: Mapping[str, Any]) -> dict[str, Any]:
    context = {name: row[name] for name in _TEXTS if isinstance(row.get(name), str)}
    for name, key in _OBJECT_KEYS.items():
        value = row.get(name)
        context[name] = _or_placeholder({key: value.get(key)} if isinstance(value, Mapping) else value)
    context["solutions"] = _or_placeholder(row.get("solutions"))
    return {
        name: it
        for name, it in context.items()
        if it is not None and len(json.dumps(it, default=to_plain)) <= _CONTEXT_CHARS_MAX
    }


def _or_placeholder(value: Any) -> Any:
    """Replaces what JSON cannot hold, such as an image. Leaving it out could silently drop a part of the tests."""
    try:
        if not isinstance(value, str):
            json.dumps(value, default=to_plain)
    except (TypeError, ValueError) as error:
        return f"<{error}>"
    return value


def _is_flag(value: Any) -> bool:
    return isinstance(value, (int, float)) or getattr(value, "ndim", None) == 0 and not isinstance(value, str)


def _has_value(value: Any) -> bool:
    """Sets that mix several forms of tests fill the unused columns with None, or with empty strings and lists."""
    return len(value) > 0 if isinstance(value, (str, list)) else value is not None
