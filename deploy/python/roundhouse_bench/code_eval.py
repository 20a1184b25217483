"""A replacement for Hugging Face's metric `code_eval` that runs the programs in the sandbox.

Use `CodeEval()` in place of `evaluate.load("code_eval")`. For tasks that you cannot edit, call `install()` first, or
start their tool as `python -m roundhouse_bench.code_eval lm_eval ARGUMENTS`.
"""

from __future__ import annotations

import json
import os
import runpy
import sys
import threading
from collections import defaultdict
from collections.abc import Iterable, Sequence
from functools import partial
from pathlib import Path
from statistics import fmean
from typing import Any

from ._errors import InfrastructureError, InvalidRequestError
from ._judge import Judge, log_once
from ._pass_at import pass_at

# The service would lower a longer time limit.
TIMEOUT_MAX_S = 600
_DRIVER = Path(__file__).with_name("_code_eval_driver.py")


class CodeEval:
    """The metric. `judge` runs the programs; by default a child process with the current interpreter does."""

    def __init__(self, judge: Judge | None = None) -> None:
        self._judge = judge or Judge(flags=["--languages=python3"])
        self._driver = _DRIVER.read_text()

    def compute(
        self,
        *,
        predictions: Sequence[Sequence[str]],
        references: Sequence[str],
        k: Iterable[int] = (1, 10, 100),
        num_workers: int = 4,
        timeout: float = 3.0,
    ) -> tuple[dict[str, float], dict[int, list[tuple[int, dict[str, Any]]]]]:
        """Runs each problem's candidates with its test. Returns pass@k, and the result of each candidate.

        `timeout` is in seconds of CPU time. At most `num_workers` programs run at once.

        Raises:
            InvalidRequestError: An argument is invalid.
            InfrastructureError: A program has no result.
        """
        has_lists = not any(isinstance(item, str) for item in [references, *predictions])
        if not has_lists or len(predictions) != len(references):
            raise InvalidRequestError("`predictions` needs a list of programs for each item of `references`")
        if not 0 < timeout <= TIMEOUT_MAX_S or num_workers < 1:
            raise InvalidRequestError(f"expected a `timeout` of up to {TIMEOUT_MAX_S} s, and at least one worker")

        scripts = {
            (task_id, completion_id): candidate + "\n" + test
            for task_id, (candidates, test) in enumerate(zip(predictions, references))
            for completion_id, candidate in enumerate(candidates)
        }
        workers = threading.Semaphore(num_workers)
        calls = (partial(self._run, text, timeout, workers) for text in scripts.values())
        endings = self._judge._service.threads.call_all(calls)

        results: dict[int, list[tuple[int, dict[str, Any]]]] = defaultdict(list)
        for (task_id, completion_id), ending in zip(scripts, endings):
            passed = ending == "passed"
            result = {"task_id": task_id, "passed": passed, "result": ending, "completion_id": completion_id}
            results[task_id].append((completion_id, result))

        problems = [[result["passed"] for _, result in samples] for samples in results.values()]
        fewest = min(map(len, problems), default=0)
        scores = {f"pass@{n}": fmean(pass_at(n, samples) for samples in problems) for n in k if n <= fewest}
        return scores, results

    def _run(self, script: str, timeout: float, workers: threading.Semaphore, cancelled: threading.Event) -> str:
        request = {"language": "python", "code": self._driver, "stdin": json.dumps(script), "run_timeout": timeout}
        with workers:
            check = self._judge._start_call(cancelled)
            reply = self._judge._service.request("POST", "/run_code", json.dumps(request).encode(), check)
        return _ending_of(reply)


def _ending_of(reply: dict[str, Any]) -> str:
    """Returns `passed`, `timed out` or `failed: MESSAGE` for a reply of `/run_code`."""
    if reply["status"] == "SandboxError":
        raise InfrastructureError(f"a program has no result: {reply['message']}")

    run = reply["run_result"]
    if run["status"] == "TimeLimitExceeded":
        return "timed out"
    if reply["message"]:
        return f"failed: {reply['message']}"

    try:
        ending = json.loads(run["stdout"])
        result = str(ending["result"])
    except (ValueError, KeyError, TypeError, RecursionError):
        return f"failed: the program ended early, with the status {run['return_code']}"

    if "missing" in ending:
        log_once(f"a program failed because the sandbox has no module {ending['missing']!r:.100}")
    return result


def install(judge: Judge | None = None) -> None:
    """Makes `evaluate.load("code_eval")` return the replacement, and withdraws the original's permission to run."""
    import evaluate

    os.environ.pop("HF_ALLOW_CODE_EVAL", None)
    load_other = evaluate.load

    def load(path: str, *arguments: Any, **options: Any) -> Any:
        if path in ("code_eval", "evaluate-metric/code_eval"):
            return CodeEval(judge)
        return load_other(path, *arguments, **options)

    evaluate.load = evaluate.loading.load = load


if __name__ == "__main__":
    del sys.argv[0]
    if not sys.argv or sys.argv[0].startswith("-"):
        sys.exit("usage: python -m roundhouse_bench.code_eval MODULE [ARGUMENTS]")
    install()
    runpy.run_module(sys.argv[0], run_name="__main__", alter_sys=True)
