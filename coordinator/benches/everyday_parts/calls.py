"""Makes one everyday call of the Python package on the files in this directory, and prints its result."""

from __future__ import annotations

import json
import sys
from collections.abc import Callable
from pathlib import Path

from roundhouse_bench import Benchmark, Judge, load_run, load_runs
from roundhouse_bench.code_eval import CodeEval
from roundhouse_bench.rewards import code_reward, compute_score_batch


def rows_and_replies() -> tuple[list[dict[str, str]], list[str]]:
    lines = [json.loads(line) for line in Path("replies.jsonl").read_text().splitlines()]
    return [line["row"] for line in lines], [line["reply"] for line in lines]


def judge_each() -> int:
    with Judge() as judge:
        return sum(judge.judge(row, reply).passed for row, reply in zip(*rows_and_replies()))


def judge_many() -> int:
    with Judge() as judge:
        return sum(result.passed for result in judge.judge_many(zip(*rows_and_replies())))


def benchmark() -> int:
    rows, replies = rows_and_replies()
    with Benchmark("humaneval", problems="problems.jsonl") as loaded:
        assert all(problem.messages for problem in loaded)
        return sum(result.passed for result in loaded.judge_many(zip([row["task_id"] for row in rows], replies)))


def trl_reward() -> int:
    rows, replies = rows_and_replies()
    by_column = {name: [row[name] for row in rows] for name in rows[0]}
    return round(sum(code_reward(by_column.pop("prompt"), replies, **by_column)))


def verl_reward() -> int:
    rows, replies = rows_and_replies()
    return round(sum(compute_score_batch(None, replies, rows)))


def pass_at_k() -> int:
    scripts = [json.loads(line) for line in Path("scripts.jsonl").read_text().splitlines()]
    scores, _ = CodeEval().compute(predictions=[scripts], references=[""])
    return round(scores["pass@1"] * len(scripts))


CALLS: dict[str, Callable[[], int]] = {
    "Judge.judge": judge_each,
    "Judge.judge_many": judge_many,
    "Benchmark.judge_many": benchmark,
    "code_reward": trl_reward,
    "compute_score_batch": verl_reward,
    "CodeEval": pass_at_k,
    "load_run": lambda: sum(row["passed"] for row in load_run("runs/given").rows()),
    "load_runs": lambda: load_runs("runs").run.nunique(),
}

if __name__ == "__main__":
    print(f"result: {CALLS[sys.argv[1]]()}.")
