"""Times `compute_score` beside verl's own local reward, on real programs. Prints a Markdown table.

Usage: python3 deploy/python/benchmark.py SHARED [--without-torch]

SHARED is the test data of CONTRIBUTING.md. The Python needs `roundhouse-bench` and verl. `--without-torch` loads
only verl's reward, which then forks much faster than in a trainer; numpy and `pip install --no-deps verl` are
enough for that. verl runs the programs without a sandbox, so use a machine that you can discard.
"""

from __future__ import annotations

import gzip
import importlib.util
import json
import multiprocessing
import os
import statistics
import sys
import time
from collections.abc import Iterator
from concurrent.futures import ProcessPoolExecutor
from importlib import metadata
from pathlib import Path
from typing import Any, Callable

from roundhouse_bench import Judge
from roundhouse_bench.rewards import compute_score, compute_score_batch

# The tests of a light program take at most this much CPU time together.
LIGHT_CPU_S = 0.1
PROGRAMS_MAX = 30
# Each side's best round counts.
ROUNDS = 3
OVERHEAD_CALLS = 2000
CORES = len(os.sched_getaffinity(0))
FORK = multiprocessing.get_context("fork")


def load_prime_code() -> Any:
    if "--without-torch" not in sys.argv:
        return importlib.import_module("verl.utils.reward_score.prime_code")
    path = metadata.distribution("verl").locate_file("verl/utils/reward_score/prime_code/__init__.py")
    spec = importlib.util.spec_from_file_location("prime_code", str(path))
    assert spec and spec.loader
    module = sys.modules["prime_code"] = importlib.util.module_from_spec(spec)
    spec.loader.exec_module(module)
    return module


prime_code = load_prime_code()


def verl_reward(answer: str, tests: str) -> float:
    """Calls the reward as verl's `default_compute_score` does."""
    return float(prime_code.compute_score(answer, tests, continuous=True)[0])


def read(path: Path) -> list[Any]:
    with (gzip.open if path.suffix == ".gz" else open)(path, "rt") as file:
        return [json.loads(line) for line in file] if ".jsonl" in path.name else json.load(file)


def programs(data: Path) -> Iterator[tuple[str, str, list[Any], str | None]]:
    """Yields the group, the code, the tests and the tested function of each program."""
    problems = {row["question_id"]: row for row in read(data / "livecodebench/problems.jsonl.gz")}
    for answer in read(data / "livecodebench/o1-mini.json.gz"):
        row = problems[answer["question_id"]]
        function = json.loads(row["metadata"]).get("func_name")
        group = f"LiveCodeBench, {'functions' if function else 'standard input'}"
        yield group, answer["code_list"][0], json.loads(row["public_test_cases"]), function
    tests = {row["problem_id"]: row["hidden_tests"] for row in read(data / "apps/problems.jsonl")}
    for row in read(data / "apps/verdicts.jsonl"):
        # verl rejects every program if an output is a list of lines.
        cases = [{**case, "output": "\n".join(case["output"])} for case in tests[row["problem_id"]]]
        yield "APPS", row["code"], cases, None
    for row in read(data / "code_contests/train_human.jsonl"):
        pairs = zip(row["private_tests"]["input"], row["private_tests"]["output"])
        cases = [{"input": given, "output": expected} for given, expected in pairs]
        yield "CodeContests", row["solutions"]["solution"][0], cases, None


def light_groups(data: Path) -> dict[str, dict[str, str]]:
    """Maps each group's answers to their tests. Both sides give each of them the same verdict."""
    groups: dict[str, dict[str, str]] = {}
    compared, disputed = 0, [0, 0]
    with ProcessPoolExecutor(1, FORK) as pool, Judge() as judge:
        for name, code, cases, function in programs(data):
            if len(groups.get(name, ())) == PROGRAMS_MAX or not code.strip():
                continue
            sides = {side + "s": [case[side] for case in cases] for side in ("input", "output")}
            answer, tests = f"```python\n{code}\n```", json.dumps({**sides, "fn_name": function})
            row = {"id": 0, "question": "", "input_output": tests}
            result = judge.judge(row, answer, time_limit="1s", timeouts_max=1)
            is_light = sum(test["cpu_s"] for test in result.tests) <= LIGHT_CPU_S and result.verdict != "TLE"
            # verl starts a program that it rejects up to ten more times, so those get a group of their own.
            group = groups.setdefault(name if result.passed else "wrong programs", {})
            if is_light and len(group) < PROGRAMS_MAX and answer not in group:
                compared += 1
                if result.passed == (pool.submit(verl_reward, answer, tests).result() == 1):
                    group[answer] = tests
                else:
                    disputed[result.passed] += 1
    print(f"Of {compared} programs, only verl accepts {disputed[0]}, and only Roundhouse {disputed[1]}.")
    return groups


def timed(work: Callable[[], Any]) -> tuple[float, Any]:
    began = time.perf_counter()
    result = work()
    return time.perf_counter() - began, result


def compare(answers: list[str], tests: list[str], is_parallel: bool) -> tuple[float, float]:
    """Returns our seconds and verl's. The judge is already running, as it is during training."""
    # The judge reuses the verdicts of identical programs, so each round changes a comment.
    answers = [answer.replace("\n", f"\n# {time.time_ns()}\n", 1) for answer in answers]
    if is_parallel:
        our_s, ours = timed(lambda: compute_score_batch(None, answers, tests))
    else:
        our_s, ours = timed(lambda: [compute_score(None, *pair) for pair in zip(answers, tests)])
    with ProcessPoolExecutor(CORES if is_parallel else 1, FORK) as pool:
        their_s, theirs = timed(lambda: list(pool.map(verl_reward, answers, tests)))
    assert ours == [float(reward == 1) for reward in theirs]
    return our_s, their_s


def print_overhead() -> None:
    """An answer without a program takes the whole path of a call, except for the sandbox."""
    tests = json.dumps({"inputs": ["1 2\n"] * 3, "outputs": ["3\n"] * 3})
    row = {"id": 0, "question": "", "input_output": tests}
    start_s, judge = timed(Judge().__enter__)
    print(f"The judge starts in {start_s:.2f} s.")
    calls: dict[str, Callable[[], Any]] = {
        "Judge.judge": lambda: judge.judge(row, "No."),
        "compute_score": lambda: compute_score(None, "No.", tests),
    }
    for name, call in calls.items():
        times = sorted(1000 * timed(call)[0] for _ in range(OVERHEAD_CALLS))
        median, high = statistics.median(times), times[len(times) * 99 // 100]
        print(f"The overhead of `{name}` is {median:.2f} ms (median) and {high:.2f} ms (99th percentile).")
    judge.close()


def main() -> None:
    if len(sys.argv) < 2 or sys.argv[2:] not in ([], ["--without-torch"]):
        sys.exit(__doc__)
    print(f"verl {metadata.version('verl')}, Python {sys.version.split()[0]}, {CORES} cores")
    print_overhead()
    groups = light_groups(Path(sys.argv[1], "data"))
    print("\n| programs | number | tests each | calls | Roundhouse | verl | speed |\n" + "|---" * 7 + "|")
    for name, group in sorted(groups.items()):
        answers, tests = list(group), list(group.values())
        tests_each = statistics.mean(len(json.loads(it)["inputs"]) for it in tests)
        for is_parallel in (False, True):
            rounds = [compare(answers, tests, is_parallel) for _ in range(ROUNDS)]
            ours, theirs = map(min, zip(*rounds))
            cells = [name, len(group), f"{tests_each:.0f}", "batch" if is_parallel else "single"]
            cells += [f"{1000 * seconds / len(group):.1f} ms" for seconds in (ours, theirs)]
            print("|", " | ".join(map(str, [*cells, f"{theirs / ours:.1f}x"])), "|", flush=True)


if __name__ == "__main__":
    main()
