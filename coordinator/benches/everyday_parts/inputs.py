"""Problems in HumanEval's format, with answers whose verdicts are known."""

from __future__ import annotations

import json
import random
from collections.abc import Iterable
from itertools import cycle, islice
from pathlib import Path
from typing import Any, NamedTuple

WORDS = ("each", "list", "number", "sum", "return", "the", "of", "given", "largest", "value", "and", "order")
GENERATED_PROBLEMS = 200


class Problem(NamedTuple):
    row: dict[str, Any]
    # Each answer has `completion` and `passed`.
    answers: list[dict[str, Any]]


def generate(chance: random.Random) -> list[Problem]:
    problems = []
    for _ in range(GENERATED_PROBLEMS):
        factor = chance.randint(2, 999)
        statement = " ".join(chance.choices(WORDS, k=chance.randint(30, 200)))
        lists = [chance.sample(range(1, 999), 5) for _ in range(chance.randint(3, 12))]
        asserts = "".join(f"    assert candidate({it}) == {sum(it) * factor}\n" for it in lists)
        right, wrong = (f"    return sum(numbers) {operator} {factor}\n" for operator in "*+")

        prompt = f'def solve(numbers):\n    """{statement}"""\n'
        test = f"def check(candidate):\n{asserts}"
        row = {"prompt": prompt, "entry_point": "solve", "canonical_solution": right, "test": test}
        answers = [{"completion": right, "passed": True}, {"completion": wrong, "passed": False}]
        problems.append(Problem(row, answers))
    return problems


def read_real(shared: Path, chance: random.Random) -> list[Problem]:
    """Returns HumanEval in a random order, with the answers of two models."""
    directory = shared / "data/humaneval"
    problems = {row["task_id"]: Problem(row, []) for row in read_rows(directory / "HumanEval.jsonl")}
    verdicts = {(row["file"], row["task_id"]): row["passed"] for row in read_rows(directory / "verdicts.jsonl")}

    for path in sorted(directory.glob("sessions_*.jsonl")):
        for row in read_rows(path):
            answer = {"completion": row["completion"], "passed": verdicts[path.name, row["task_id"]]}
            problems[row["task_id"]].answers.append(answer)
    return chance.sample(list(problems.values()), len(problems))


def write(directory: Path, pool: list[Problem], problem_count: int, samples_each: int, seed: int) -> int:
    """Writes the problems, and their samples as programs, replies and scripts. Returns how many are right."""
    chance = random.Random(seed)
    rows, samples, replies, scripts = [], [], [], []
    passed = 0
    for number, problem in enumerate(islice(cycle(pool), problem_count), 1):
        row = {**problem.row, "task_id": f"task/{number}"}
        rows.append(row)

        for index, answer in enumerate(chance.choices(problem.answers, k=samples_each)):
            # The comment keeps the judge from reusing a verdict.
            program = f"{row['prompt']}{answer['completion']}\n# sample {number}.{index}\n"
            samples.append({"task_id": row["task_id"], "solution": program})
            replies.append({"row": row, "reply": f"```python\n{program}```"})
            scripts.append(f"{program}{row['test']}\ncheck({row['entry_point']})\n")
            passed += answer["passed"]

    write_rows(directory / "problems.jsonl", rows)
    write_rows(directory / "samples.jsonl", samples)
    write_rows(directory / "replies.jsonl", replies)
    write_rows(directory / "scripts.jsonl", scripts)
    return passed


def read_rows(path: Path) -> list[Any]:
    return [json.loads(line) for line in path.read_text().splitlines()]


def write_rows(path: Path, rows: Iterable[object]) -> None:
    path.write_text("".join(json.dumps(row) + "\n" for row in rows))
