"""Verdicts, options and batches."""

import asyncio
import datetime
import json
from array import array
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from types import MappingProxyType

import pytest
from problems import ONE_TEST, RIGHT, SLEEPS, SQUARE, TWICE, fenced
from processes import programs_of, wait_until

from roundhouse_bench import InvalidRequestError, Judge, JudgeError

PAIRS = [(TWICE, RIGHT), (TWICE, SQUARE), (TWICE, "I cannot."), (TWICE, fenced("print(1 / 0)"))] * 3
VERDICTS = ["AC", "WA", "NO_CODE", "RE"] * 3


def verdicts(results):
    return [result.verdict for result in results]


def test_all_tests_are_run(judge):
    result = judge.judge(TWICE, SQUARE)
    assert (result.passed, bool(result), result.verdict) == (False, False, "WA")
    assert (result.passed_tests, result.total, result.first_failed) == (2, 3, 2)
    assert [test["verdict"] for test in result.tests] == ["AC", "WA", "AC"]
    assert result.program == "print(int(input()) ** 2)\n"


def test_usual_reply_needs_no_general_parser(judge, monkeypatch):
    monkeypatch.delattr("http.client.HTTPResponse")
    assert judge.judge(TWICE, RIGHT).passed


def test_options_reach_the_service(judge):
    assert judge.judge(TWICE, SQUARE, tiers=["public"]).passed
    pairs = [(TWICE, SQUARE), (TWICE, SQUARE, {"tiers": ["private"]})]
    assert verdicts(judge.judge_many(pairs, tiers=["public"])) == ["AC", "WA"]


def test_rows_of_data_frames_are_converted(judge):
    tests = MappingProxyType({"input": array("i", [2]), "output": ("4",)})
    row = {**ONE_TEST, "public_tests": tests, "day": datetime.date(2026, 1, 1), "rating": float("nan")}
    assert verdicts(judge.judge_many([(row, RIGHT), (json.dumps(TWICE), RIGHT)])) == ["AC", "AC"]


def test_unusual_text_gets_a_verdict(judge):
    answers = ["", "\ud800" + RIGHT, fenced("print('\0')"), "é" * 1_000_000 + RIGHT]
    assert [judge.judge(ONE_TEST, answer).passed for answer in answers] == [False, True, False, True]


@pytest.mark.parametrize(
    ("row", "answer", "options", "message"),
    [
        ({"a": 1}, RIGHT, {}, "no benchmark has rows with the fields"),
        ({**TWICE, "a": {1}}, RIGHT, {}, "the type `set`"),
        (TWICE, None, {}, "answer"),
        (TWICE, RIGHT, {"time_limt": "1s"}, "unknown field `time_limt`"),
    ],
)
def test_invalid_request_names_its_cause(judge, row, answer, options, message):
    with pytest.raises(InvalidRequestError, match=message):
        judge.judge(row, answer, **options)


@pytest.mark.parametrize(
    "settings",
    [{"timeout": 0}, {"slots": 0}, {"flags": "-h"}, {"url": "host:1"}, {"url": "http://a:b"}, {"url": ""}],
)
def test_invalid_settings_are_refused(settings):
    with pytest.raises(InvalidRequestError):
        Judge(**settings)


def test_interactive_problem_gives_a_warning(judge):
    with pytest.warns(RuntimeWarning, match="no interactor"):
        judge.judge({**ONE_TEST, "description": "This is an interactive problem."}, RIGHT)


def test_results_keep_their_order(judge):
    assert verdicts(judge.judge_many(iter(PAIRS))) == VERDICTS
    assert verdicts(asyncio.run(judge.ajudge_many(PAIRS))) == VERDICTS
    with ThreadPoolExecutor(len(PAIRS)) as threads:
        assert verdicts(threads.map(judge.judge, *zip(*PAIRS))) == VERDICTS
    assert judge.judge_many([]) == asyncio.run(judge.ajudge_many([])) == []


def test_first_error_stops_the_batch(judge):
    with pytest.raises(InvalidRequestError, match="answer at index 1: "):
        judge.judge_many([(TWICE, SLEEPS), ({}, RIGHT), (TWICE, SLEEPS)], time_limit="500s")
    wait_until(lambda: programs_of(judge) == 0)


def test_errors_can_replace_results(judge):
    error, result = judge.judge_many([({}, RIGHT), (TWICE, RIGHT)], return_errors=True)
    assert isinstance(error, JudgeError) and result.passed


def test_cancelled_task_stops_its_program(judge):
    async def cancel():
        task = asyncio.ensure_future(judge.ajudge(TWICE, SLEEPS, time_limit="500s"))
        await asyncio.get_running_loop().run_in_executor(None, wait_until, lambda: programs_of(judge) == 1)
        task.cancel()
        return await judge.ajudge(TWICE, RIGHT)

    assert asyncio.run(cancel()).passed
    wait_until(lambda: programs_of(judge) == 0)


def test_documented_example_prints_its_comments(capsys):
    page = Path(__file__).parents[3] / "docs/reference/python.md"
    example = page.read_text().split("\n```python\n")[1].split("\n```\n")[0]
    exec(example, {})  # noqa: S102
    expected = [line.rpartition("# ")[2] for line in example.splitlines() if "print(" in line]
    assert capsys.readouterr().out.splitlines() == expected
