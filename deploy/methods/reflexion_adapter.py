"""Runs the authors' code of Reflexion (Shinn et al. 2023, arXiv:2303.11366).

Tried with commit 218cf0e of github.com/noahshinn/reflexion, checked out beside this file.
See docs/guides/published-methods.md.
"""

from __future__ import annotations

import random
import sys
from collections.abc import Callable
from dataclasses import asdict
from pathlib import Path
from typing import Any

from reporting import report_round
from roundhouse_method import Problem
from sandboxed import Sandbox

SOURCE = Path(__file__).resolve().parent / "reflexion" / "programming_runs"
if not SOURCE.is_dir():
    raise FileNotFoundError(f"expected commit 218cf0e of Reflexion in `{SOURCE.parent}`")
sys.path.insert(0, str(SOURCE))

import reflexion
from executors import py_executor
from generators import model, py_generate


def solve(problem: Problem, rounds: int = 2) -> str | None:
    if not isinstance(rounds, int) or rounds < 1:
        raise ValueError("`rounds` must be a whole number, and at least 1")

    # Reflexion draws one of the model's tests at random, and must draw the same one after a restart.
    random.seed(f"{problem.sample} {problem.statement}")

    reflexion.model_factory = model.GPTChat
    generator = py_generate.PyGenerator
    generator.internal_tests = with_role(problem, "tester", generator.internal_tests)
    generator.func_impl = with_role(problem, "coder", generator.func_impl)
    generator.self_reflection = with_role(problem, "reflector", generator.self_reflection)

    sandbox = Sandbox(problem)
    py_executor.exec = sandbox.exec
    py_executor.eval = sandbox.eval
    py_executor.function_with_timeout = lambda function, arguments, _timeout: function(*arguments)
    report_tested_programs(problem)

    # This would run the hidden tests. In a single pass, its result does not affect the program.
    py_executor.PyExecutor.evaluate = lambda *_arguments, **_options: False

    # A reply without code would fail an assertion. It is the model's mistake, so it becomes an empty program.
    parse = py_generate.parse_code_block
    py_generate.parse_code_block = lambda *arguments: parse(*arguments) or ""

    item = {"prompt": problem.statement, "entry_point": problem.entry_point, "test": None}
    log = str(problem.directory / "log.jsonl")
    reflexion.run_reflexion([item], problem.model, "py", rounds, pass_at_k=1, log_path=log, verbose=False)
    return item["solution"] or None


def with_role(problem: Problem, role: str, step: Callable[..., Any]) -> Callable[..., Any]:
    """Wraps a step of Reflexion, so that its calls go to the run's model under the name `role`."""

    def ask(_model: str, messages: list[Any], _max_tokens: int, temperature: float, _choices: int) -> str:
        return problem.ask([asdict(message) for message in messages], role=role, temperature=temperature)

    def run_step(*arguments: Any, **options: Any) -> Any:
        model.gpt_chat = ask
        return step(*arguments, **options)

    return run_step


def report_tested_programs(problem: Problem) -> None:
    """Ends a round whenever Reflexion has run a program on the model's tests."""
    execute = py_executor.PyExecutor.execute

    def execute_and_report(executor: Any, program: str, tests: list[str]) -> Any:
        result = execute(executor, program, tests)
        # Without a valid test, Reflexion returns its first program unchecked.
        if tests:
            report_round(problem, program, result.is_passing)
        return result

    py_executor.PyExecutor.execute = execute_and_report
