"""Runs the authors' code of Self-collaboration (Dong et al. 2023, arXiv:2304.07590).

Tried with commit b471e12 of github.com/YihongDong/Self-collaboration-Code-Generation, checked out beside
this file. See docs/guides/published-methods.md.
"""

from __future__ import annotations

import sys
from contextlib import nullcontext
from functools import partial
from pathlib import Path
from typing import Any

from reporting import report_round
from roundhouse_method import Problem
from sandboxed import Sandbox

SOURCE = Path(__file__).resolve().parent / "Self-collaboration-Code-Generation"
if not (SOURCE / "session.py").is_file():
    raise FileNotFoundError(f"expected commit b471e12 of Self-collaboration in `{SOURCE}`")
sys.path.insert(0, str(SOURCE))

import session
from roles import rule_descriptions_actc as prompts


def solve(problem: Problem, rounds: int = 2) -> str | None:
    if not isinstance(rounds, int) or rounds < 1:
        raise ValueError("`rounds` must be a whole number, and at least 1")

    # The sandbox has its own limits. The authors' timer would also count the wait for a free sandbox.
    session.exec = Sandbox(problem, session.TimeoutException).exec
    session.time_limit = nullcontext
    session.reliability_guard = lambda: None

    preamble = code_before_function(problem.statement)
    team = session.Session(
        prompts.TEAM,
        prompts.ANALYST,
        prompts.PYTHON_DEVELOPER,
        prompts.TESTER,
        requirement=problem.statement,
        model="gpt",  # With any other name, the coder ignores code fences and drops imports.
        max_round=rounds,
        before_func=preamble,
    )

    def ask(role: str, prompt: list[dict[str, str]], **_sampling: object) -> list[str]:
        return [problem.ask(prompt, role=role)]

    for role in ("analyst", "coder", "tester"):
        getattr(team, role).itf.run = partial(ask, role)

    report_tested_programs(problem, team.tester, preamble)
    program, history = team.run_session()
    print(history)
    return None if program == "error" else preamble + program


def report_tested_programs(problem: Problem, tester: Any, preamble: str) -> None:
    """Ends a round whenever the session has run a program on the tester's tests."""
    write_tests, run_source, execute = tester.test, session.exec, session.unsafe_execute
    program, passed = "", False

    def watched_tests(code: str) -> Any:
        nonlocal program, passed
        program, passed = preamble + code, False
        return write_tests(code)

    def watched_source(*arguments: Any) -> None:
        nonlocal passed
        run_source(*arguments)
        passed = True

    # A report from within `exec` would be simpler, but the session would blame the program for its errors.
    def execute_and_report(*arguments: Any) -> Any:
        feedback = execute(*arguments)
        report_round(problem, program, passed)
        return feedback

    tester.test, session.exec, session.unsafe_execute = watched_tests, watched_source, execute_and_report


def code_before_function(statement: str) -> str:
    """Returns the imports and helpers before a statement's last function, or nothing if it is prose."""
    preamble = statement.rpartition("\ndef ")[0] + "\n"
    try:
        compile(preamble, "statement", "exec")
    except SyntaxError:
        return ""
    return preamble
