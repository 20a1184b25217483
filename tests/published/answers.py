"""Reads published answers and their published verdicts."""

from __future__ import annotations

import gzip
import json
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import Any


@dataclass
class Answer:
    problem: str
    text: str
    passed: bool


@dataclass
class AnswerSet:
    benchmark: str
    author: str
    problems: Path
    # Gives the answers and the published score in percent.
    read: Callable[[], tuple[list[Answer], float]]
    # The field of a samples file that takes the text of an answer.
    text_field: str = "completion"
    # The function of harnesses.py that judges the same answers, if there is one.
    harness: str | None = None
    # False if the data lacks tests, so that an answer that is published as wrong may pass.
    has_all_tests: bool = True
    flags: list[str] = field(default_factory=list)

    @property
    def name(self) -> str:
        return f"{self.benchmark}, {self.author}"


def text_of(path: Path) -> str:
    data = path.read_bytes()
    return (gzip.decompress(data) if path.suffix == ".gz" else data).decode()


def document(path: Path) -> Any:
    return json.loads(text_of(path))


def rows(path: Path) -> list[Any]:
    return [json.loads(line) for line in text_of(path).split("\n") if line]


def scored(answers: list[Answer]) -> tuple[list[Answer], float]:
    return answers, 100 * sum(answer.passed for answer in answers) / len(answers)


def multipl_e(problems: Path, results: Path, language: str) -> tuple[list[Answer], float]:
    prompts = {row["name"]: row["prompt"] for row in rows(problems)}
    verdicts = document(results / f"humaneval-{language}-details.json")
    answers = []
    for row in rows(results / f"pred_{language}_output.jsonl"):
        name = row["task_id"]
        completion = row["generation"].removeprefix(prompts[name])
        answers.append(Answer(name, completion, verdicts[name][0][1]["passed"]))
    return scored(answers)


def cruxeval(problems: Path, results: Path, mode: str) -> tuple[list[Answer], float]:
    published = document(results)
    answers = []
    for row in rows(problems):
        texts = published["raw_generations"][row["id"]]
        verdicts = iter(published["raw_scored_generations"][row["id"]])
        for text in texts:
            # The harness lists no verdict for an answer that it refuses without running it.
            is_refused = "f(" not in text if mode == "input" else f"f({row['input']})" in text
            answers.append(Answer(row["id"], text, not is_refused and next(verdicts)))
    return answers, published["pass_at_1"]


def bigcodebench(results: Path) -> tuple[list[Answer], float]:
    verdicts = document(results / "completion-sanitized-calibrated_hard_eval_results.json")["eval"]
    samples = rows(results / "completion-sanitized-calibrated.jsonl")
    passed = {name: results[0]["status"] == "pass" for name, results in verdicts.items()}
    return scored([Answer(row["task_id"], row["solution"], passed[row["task_id"]]) for row in samples])


def humanevalpack(problems: Path) -> tuple[list[Answer], float]:
    kinds = {"canonical_solution": True, "buggy_solution": False}
    return scored(
        [Answer(row["task_id"], row[kind], kinds[kind]) for row in rows(problems) for kind in kinds]
    )


def livecodebench(problems: Path, results: Path) -> tuple[list[Answer], float]:
    known = {row["question_id"] for row in rows(problems)}
    found = [row for row in document(results) if row["question_id"] in known]
    return scored([Answer(row["question_id"], row["code_list"][0], row["graded_list"][0]) for row in found])


def in_shared_data(data: Path) -> Iterator[AnswerSet]:
    problems = data / "cruxeval/cruxeval.jsonl"
    for mode in ["input", "output"]:
        read = partial(cruxeval, problems, data / f"cruxeval/codellama-7b_{mode}.json.gz", mode)
        yield AnswerSet(f"cruxeval:{mode}", "Code Llama 7B", problems, read, harness="cruxeval")
    for language in ["python", "cpp", "go", "java", "js", "rust"]:
        problems = data / f"humanevalpack/{language}.jsonl.gz"
        read = partial(humanevalpack, problems)
        yield AnswerSet(f"humanevalpack:{language}", "right and wrong programs", problems, read)
    problems = data / "livecodebench/problems.jsonl.gz"
    for model in ["o1-mini", "o1-preview"]:
        read = partial(livecodebench, problems, data / f"livecodebench/{model}.json.gz")
        yield AnswerSet(
            "livecodebench:v5", model, problems, read, "solution", "livecodebench", has_all_tests=False
        )


def in_qwen_repository(repository: Path, scratch: Path) -> Iterator[AnswerSet]:
    author = "Qwen2.5-Coder 7B"
    data = repository / "qwencoder-eval/base/benchmarks"
    results = repository / "qwencoder-eval/base/outptus/qwen2.5-coder/7b-base"
    for language in ["cpp", "cs", "java", "js", "php", "sh", "ts"]:
        problems = data / f"multiple-eval/data/humaneval-{language}.jsonl"
        read = partial(multipl_e, problems, results / "multipl-e", language)
        yield AnswerSet(f"multipl-e:humaneval-{language}", author, problems, read, harness="multipl_e")
    problems = data / "cruxeval/data/cruxeval.jsonl"
    for mode in ["input", "output"]:
        read = partial(cruxeval, problems, results / f"cruxeval/{mode}-cot/completion_scored.json", mode)
        yield AnswerSet(f"cruxeval:{mode}-cot", author, problems, read)
    problems = scratch / "bigcodebench_hard.json"
    problems.write_text(json.dumps(list(document(data / "bigcodebench/data" / problems.name).values())))
    read = partial(bigcodebench, results / "bigcodebench/hard")
    flags = ["--allow-loopback", "--skip-references"]
    yield AnswerSet(
        "bigcodebench:hard-complete", author, problems, read, "solution", "bigcodebench", flags=flags
    )


def mapcoder(results: Path) -> tuple[list[Answer], float]:
    answers = []
    for row in rows(results):
        program = row["source_codes"][0] if "source_codes" in row else row["solution"]
        # The rows of MBPP have names such as `mbpp_3_is_not_prime`.
        name = row.get("name", "")
        if name.startswith("mbpp_"):
            problem = name.split("_")[1]
            # MapCoder's statements have typed signatures, and MBPP-ET's have none.
            program = f"from typing import *\n{program}"
        else:
            problem = row["task_id"]
        answers.append(Answer(problem, program, row["is_solved"]))
    return scored(answers)


def in_mapcoder_repository(root: Path) -> Iterator[AnswerSet]:
    problems = root / "data/HumanEval/HumanEvalET.jsonl"
    for results in sorted(root.glob("final-results/*GPT*/HumanEvalET/*.jsonl")):
        yield AnswerSet("humaneval-et", results.stem, problems, partial(mapcoder, results), "solution")

    problems = root / "data/MBPPEval/MBPP_ET.jsonl"
    for results in sorted(root.glob("final-results/*GPT*/MBPPET/*MapCoder*.jsonl")):
        yield AnswerSet("mbpp-et", results.stem, problems, partial(mapcoder, results), "solution")
