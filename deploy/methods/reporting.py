"""Reports the rounds of the adapters in this folder."""

from __future__ import annotations

from roundhouse_method import Problem, RequestRefused


def report_round(problem: Problem, program: str, passed: bool | None) -> None:
    """Ends a round. Once the sample has reported all that it may, its further work joins the last round."""
    try:
        problem.report_round(program, passed)
    except RequestRefused as error:
        if error.code != "too_many_rounds":
            raise
