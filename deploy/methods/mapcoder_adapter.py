"""Runs the authors' code of MapCoder (Islam et al. 2024, arXiv:2405.11403).

Tried with commit 0027da7 of github.com/Md-Ashraful-Pramanik/MapCoder, checked out beside this file.
See docs/guides/published-methods.md.
"""

from __future__ import annotations

import os
import sys
import traceback
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from xml.etree.ElementTree import ParseError

from reporting import report_round
from roundhouse_method import Problem

SOURCE = Path(__file__).resolve().parent / "MapCoder" / "src"
if not SOURCE.is_dir():
    raise FileNotFoundError(f"expected commit 0027da7 of MapCoder in `{SOURCE.parent}`")
sys.path.insert(0, str(SOURCE))


def solve(problem: Problem, plans: int = 3, repairs: int = 5) -> str | None:
    if problem.language != "python3":
        raise ValueError("this method needs problems in Python")
    if plans not in range(2, 10):
        raise ValueError("`plans` must be a whole number from 2 to 9")
    if not isinstance(repairs, int) or repairs < 1:
        raise ValueError("`repairs` must be a whole number, and at least 1")

    enter_empty_workspace(problem.directory)
    from promptings.MapCoder import MapCoder

    prompts = []
    progress = Progress(problem)

    def ask(processed_input: list[dict[str, str]]) -> tuple[str, int, int]:
        prompts.append(str(processed_input))
        return problem.ask(processed_input, role=progress.begin_call()), 0, 0

    data, item = function_task(problem) if problem.entry_point else contest_task(problem)
    model = SimpleNamespace(prompt=ask)
    strategy = MapCoder(plans, repairs, model=model, data=data, language="Python3", pass_at_k=1, results=None)
    malformed_replies = watch_parsers(strategy, prompts)
    progress.watch(strategy)

    try:
        # `strategy.run` would consult the hidden tests, and could try again until they pass.
        return strategy.run_single_pass(item)[0]
    except (ParseError, LookupError, TypeError, ValueError):
        if not malformed_replies:
            raise
        # MapCoder raises these for a reply that lacks the requested form, which is the model's mistake.
        traceback.print_exc()
        return None


class Progress:
    """Follows MapCoder's steps, to name the role of each call and to report each program that it replaces."""

    def __init__(self, problem: Problem) -> None:
        self.problem = problem
        self.examples: Any = None
        self.call_count = 0
        # The program of the open round, and the result of its test if it has had one.
        self.program: str | None = None
        self.passed: bool | None = None

    def watch(self, strategy: Any) -> None:
        parse_xml, parse_code = strategy.parse_xml, strategy.parse_code
        evaluate = strategy.data.evaluate_sample_io

        def watched_xml(reply: str) -> Any:
            fields = parse_xml(reply)
            if self.call_count == 1:
                self.examples = fields.get("problem")
            return fields

        def watched_code(reply: str) -> Any:
            self.program, self.passed = parse_code(reply), None
            return self.program

        def watched_evaluate(*arguments: Any) -> Any:
            self.passed, feedback = evaluate(*arguments)
            return self.passed, feedback

        strategy.parse_xml, strategy.parse_code = watched_xml, watched_code
        strategy.data.evaluate_sample_io = watched_evaluate

    def begin_call(self) -> str:
        """Ends the round of the latest program, which this call will replace. Returns the call's role."""
        if self.program is not None:
            report_round(self.problem, self.program, self.passed)

        self.call_count += 1
        if self.call_count == 1:
            return "retriever"
        # Each example that the model has recalled leads to a plan and to a rating of that plan.
        if self.call_count <= 1 + 2 * len(self.examples):
            return "planner"
        return "debugger" if self.passed is False else "coder"


def watch_parsers(strategy: Any, prompts: list[str]) -> list[str]:
    """Returns a list that collects each reply that lacks the form which its prompt asked for."""
    malformed = []
    parse_xml, parse_code = strategy.parse_xml, strategy.parse_code

    def watched_xml(reply: str) -> Any:
        try:
            fields = parse_xml(reply)
        except ParseError:
            malformed.append(reply)
            raise
        if any(f"<{tag}>" in prompts[-1] for tag in unusable_tags(fields)):
            malformed.append(reply)
        return fields

    def watched_code(reply: str) -> Any:
        try:
            return parse_code(reply)
        except IndexError:
            # The block of code never ends.
            malformed.append(reply)
            raise

    strategy.parse_xml, strategy.parse_code = watched_xml, watched_code
    return malformed


def unusable_tags(fields: dict[str, Any]) -> set[str]:
    """Names the tags of MapCoder's two XML forms for which a reply has no usable value."""
    tags = {"algorithm"} - fields.keys()
    try:
        int(str(fields.get("confidence")))
    except ValueError:
        tags.add("confidence")

    examples = fields.get("problem")
    if not isinstance(examples, list) or not all(isinstance(example, dict) for example in examples):
        return tags | {"problem"}
    return tags | {tag for example in examples for tag in ("description", "planning") if tag not in example}


def enter_empty_workspace(directory: Path) -> None:
    """MapCoder's modules load hidden tests from the working directory, so they get an empty set."""
    os.chdir(directory)
    Path("src").symlink_to(SOURCE)

    hidden_tests = Path("data/xCodeEval/unittest_db.json")
    hidden_tests.parent.mkdir(parents=True)
    hidden_tests.write_text("{}")


def run_public_tests(problem: Problem, program: str) -> list[Any]:
    """Returns a result for each public test. Without a program, they all fail."""
    results: list[Any] = list(problem.run_tests(program).tests)
    missing = len(problem.public_tests) - len(results)
    return results + [SimpleNamespace(passed=False, stdout="", stderr="")] * missing


def function_task(problem: Problem) -> tuple[Any, dict[str, Any]]:
    """Returns MapCoder's data set and item for a function. MapCoder words the sandbox's results."""
    from datasets.HumanEvalDataset import HumanDataset
    from evaluations import func_evaluate

    def evaluate(item: dict[str, Any], program: str, _language: str) -> tuple[bool, str]:
        results = iter(run_public_tests(problem, program))

        def raise_if_failed(*_arguments: object) -> None:
            if not next(results).passed:
                raise AssertionError

        func_evaluate.function_with_timeout = raise_if_failed
        return func_evaluate.evaluate_io(item["sample_io"], program)

    data = HumanDataset(os.devnull)
    data.evaluate_sample_io = evaluate
    examples = [test["code"].strip() for test in problem.public_tests]
    return data, {"prompt": problem.statement, "sample_io": examples}


def contest_task(problem: Problem) -> tuple[Any, dict[str, Any]]:
    """Does the same for a program that reads standard input, which MapCoder would send to a server."""
    from datasets.CodeContestDataset import CodeContestDataset
    from evaluations import evalute

    def execute(source_code: str, **_options: object) -> tuple[list[dict[str, str]], None, None]:
        outcomes = []
        for result in run_public_tests(problem, source_code):
            outcome = "PASSED" if result.passed else "WRONG_ANSWER"
            outcomes.append({"exec_outcome": outcome, "result": (result.stdout + result.stderr).strip()})
        return outcomes, None, None

    evalute.api_comm.execute_code = execute
    examples = [{"input": test["input"], "output": [test["output"]]} for test in problem.public_tests]
    return CodeContestDataset(os.devnull), {"id": 0, "description": problem.statement, "sample_io": examples}
