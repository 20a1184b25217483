"""BigCodeBench-Hard, through the harness's function `evaluate`: with its OpenAI client and its vLLM back end.

All rows replay the programs of Qwen2.5-Coder 7B, a base model, with text of ours around them. The harness
refuses a base model on the split `instruct`, and so does Roundhouse.

Both sides judge with this script's Python instead of the benchmark's pinned environment. It must be a virtual
environment with an empty file `roundhouse-environment`; see docs/guides/environments.md.
"""

from __future__ import annotations

import ast
import json
import os
import re
import sys
from collections.abc import Iterator
from functools import partial
from importlib.util import find_spec
from pathlib import Path
from typing import Any

from adapter import MODEL, Job, NotRun, Problem, Row, Sources, Verdicts
from answers import bigcodebench, document, rows
from stubs import stub, stub_vllm
from wrapping import as_base_answer, as_chat_answer

# The harness has no sandbox, so problems are left out if they may reach the network or other processes.
UNSAFE = re.compile(
    r"\b(subprocess|psutil|socket|requests|urllib|http|ftplib|smtplib|flask\w*|nltk|os\.(system|kill|popen)"
    r"|fetch_\w+|load_dataset)\b"
)


def read(split: str, kind: str, sources: Sources) -> list[Problem]:
    if not Path(sys.prefix, "roundhouse-environment").exists():
        raise NotRun("this Python has no file `roundhouse-environment`, so the sandbox hides its packages")
    directory = "qwencoder-eval/base"
    tasks = document(sources.file("qwen", f"{directory}/benchmarks/bigcodebench/data/bigcodebench_hard.json"))
    results = sources.file("qwen", f"{directory}/outptus/qwen2.5-coder/7b-base/bigcodebench/hard")
    right = {answer.problem for answer in bigcodebench(results)[0] if answer.passed}
    problems = []
    for place, sample in enumerate(rows(results / "completion.jsonl")):
        row, program = tasks[sample["task_id"]], sample["solution"]
        # Most programs are wrong, and fail however they are extracted. A quarter of those is enough.
        if not can_run(row, program) or (row["task_id"] not in right and place % 4):
            continue
        if kind == "chat":
            answer = as_chat_answer(program, row["entry_point"])
        else:
            answer = as_base_answer(program.removeprefix(row["complete_prompt"]), row["entry_point"])
        problems.append(Problem(row["task_id"], row, row[f"{split}_prompt"], answer))
    return problems


def can_run(row: dict[str, Any], program: str) -> bool:
    """Returns whether the problem is safe, and this Python has its packages. Otherwise both sides fail it."""
    is_safe = not UNSAFE.search(program + row["canonical_solution"] + row["test"])
    return is_safe and all(map(find_spec, ast.literal_eval(str(row["libs"]))))


def run(split: str, kind: str, backend: str, job: Job) -> Verdicts:
    # By default, the harness downloads the problems and sends the programs to a remote judge.
    os.environ["BIGCODEBENCH_OVERRIDE_PATH"] = str(job.problems_file)
    stub("datasets", "huggingface_hub", "gradio_client", "e2b")
    stub_vllm(job, kind)
    from bigcodebench.evaluate import evaluate

    # The reference solutions have no effect on a verdict, so they are not run.
    model = {"model": MODEL, "backend": backend, "base_url": job.base_url}
    evaluate(split, "hard", execution="local", no_gt=True, **model)
    results = json.loads(next(Path().glob("*/*_eval_results.json")).read_text())["eval"]
    return {id: [one["status"] == "pass" for one in results[id]] for id in results}


def rows_of(split: str) -> Iterator[Row]:
    flags = ["--python", sys.executable, "--allow-loopback", "--skip-references"]
    row = partial(Row, f"bigcodebench:hard-{split}", drops_environment=True)
    chat = partial(row, "chat", "bigcodebench", partial(read, split, "chat"))
    base = partial(row, "base", "bigcodebench", partial(read, split, "base"))
    yield chat(partial(run, split, "chat", "openai"), flags)
    yield chat(
        partial(run, split, "chat", "vllm"), [*flags, "--prefill"], poses_as_vllm=True, note="prefilled"
    )
    if split == "complete":
        yield base(partial(run, split, "base", "vllm"), flags, poses_as_vllm=True)


ROWS = [*rows_of("complete"), *rows_of("instruct")]
