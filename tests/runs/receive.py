"""Reads an export with the tool that it is for, and prints what the tool found as JSON in the last line.

Usage: receive.py TOOL PATH. The problems are in ./problems.jsonl. No tool is asked to use the network.
"""

import json
import os
import sys
from pathlib import Path
from unittest.mock import Mock


def inspect(path):
    from inspect_ai.log import list_eval_logs, read_eval_log

    (listed,) = list_eval_logs(path)
    header = read_eval_log(listed, header_only=True)
    samples = read_eval_log(listed).samples
    return {
        "status": header.status,
        "accuracy": [score.metrics["accuracy"].value for score in header.results.scores],
        "parameters": header.plan.config.model_dump(exclude_none=True),
        "scores": [sample.scores["tests"].value for sample in samples if sample.scores],
        "events": [event.event for event in samples[0].events],
    }


def every_eval_ever(path):
    from every_eval_ever.validator.validate import main

    os.chdir(path)
    (record,) = Path().glob("data/*/*/*/*.json")
    # The validator returns 2 for a mere warning.
    assert main([str(file) for file in record.parent.iterdir()]) == 0
    results = json.loads(record.read_text())["evaluation_results"]
    return {
        "scores": {result["evaluation_name"]: result["score_details"]["score"] for result in results},
        "parameters": results[0]["generation_config"]["generation_args"],
    }


def human_eval(path):
    from human_eval.evaluation import evaluate_functional_correctness

    scores = evaluate_functional_correctness(path, k=[1], timeout=60, problem_file="problems.jsonl")
    return scores["pass@1"]


def evalplus(path):
    # EvalPlus needs these modules only to download problems and to generate samples.
    for name in ["datasets", "evalplus.codegen", "tempdir", "wget"]:
        sys.modules[name] = Mock()
    os.environ["MBPP_OVERRIDE_PATH"] = "problems.jsonl"
    from evalplus.evaluate import evaluate

    evaluate("mbpp", path, parallel=1, min_time_limit=30)
    tasks = json.loads(Path(path.replace(".jsonl", "_eval_results.json")).read_text())
    return {task: [sample["plus_status"] for sample in samples] for task, samples in tasks["eval"].items()}


def parquet(path):
    from pyarrow.parquet import read_table

    return read_table(path, columns=["passed", "run_finished"]).to_pydict()


if __name__ == "__main__":
    print(json.dumps(globals()[sys.argv[1]](sys.argv[2])), flush=True)
    # EvalPlus leaves a thread behind that sleeps for 20 seconds.
    os._exit(0)
