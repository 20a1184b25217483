"""The task for Inspect, which is in the Python that ROUNDHOUSE_INSPECT names."""

import json
import os
import subprocess
from pathlib import Path

import pytest
import tomllib
from problems import RIGHT, SQUARE, TWICE, fenced
from test_contests import PACKAGE

TESTS = Path(__file__).parent
# It fails on one output, which is an infrastructure error.
CHECKER = """
import os, sys
_, first, second = (open(path).read().split() for path in sys.argv[1:4])
if "crash" in first + second:
    os.abort()
sys.exit(first != second)
"""


def install(site_packages):
    """Makes the package look installed, with the entry points of pyproject.toml."""
    project = tomllib.loads((TESTS.parents[2] / "pyproject.toml").read_text())["project"]
    [(name, module)] = project["entry-points"]["inspect_ai"].items()

    metadata = site_packages / "roundhouse_bench-0.dist-info"
    metadata.mkdir(parents=True)
    (metadata / "METADATA").write_text("Name: roundhouse-bench\nVersion: 0\n")
    (metadata / "entry_points.txt").write_text(f"[inspect_ai]\n{name} = {module}\n")
    (site_packages / "roundhouse_bench").symlink_to(TESTS.parent / "roundhouse_bench")


def evaluate(tmp_path, task, replies, **options):
    install(tmp_path / "site-packages")
    command = [os.environ["ROUNDHOUSE_INSPECT"], TESTS / "inspect_eval.py", *map(json.dumps, [task, replies, options])]
    variables = dict.fromkeys(["XDG_CACHE_HOME", "XDG_DATA_HOME"], tmp_path)
    variables["PYTHONPATH"] = tmp_path / "site-packages"
    subprocess.run(command, cwd=tmp_path, env={**os.environ, **variables}, check=True)
    return json.loads(next(tmp_path.glob("logs/*.json")).read_text())


def test_epochs_have_verdicts_or_errors(tmp_path):
    (tmp_path / "rows.jsonl").write_text(json.dumps(TWICE))
    (tmp_path / "check.py").write_text(CHECKER)
    task = {"name": "rows.jsonl", "samples": 6, "comparator": "checker:check.py"}
    replies = [(text, "stop") for text in [RIGHT, RIGHT, SQUARE, SQUARE, fenced("print('crash')")]]
    replies.append(("Let me", "max_tokens"))

    log = evaluate(tmp_path, task, replies)

    [unjudged] = [sample for sample in log["samples"] if "error" in sample]
    assert "InfrastructureError" in unjudged["error"]["message"]
    scores = [score for sample in log["samples"] for score in sample["scores"].values()]
    assert sorted((score["value"], score["explanation"]) for score in scores) == [
        *[("C", "AC")] * 2,
        ("I", "TRUNCATED: the answer was cut off"),
        *[("I", "WA in test 2 of 3: wrong result")] * 2,
    ]

    metrics = {score["reducer"]: score["metrics"]["accuracy"]["value"] for score in log["results"]["scores"]}
    assert (metrics["pass_at_1"], metrics["pass_at_5"]) == pytest.approx((2 / 5, 1))
    assert log["plan"]["config"]["temperature"] == 0.8
    assert log["plan"]["config"].get("max_tokens") is None
    assert "answers were cut off" in log["results"]["early_stopping"]["metadata"]["report"]


def test_log_has_the_points_and_names_a_limit_of_inspect(tmp_path):
    (tmp_path / "twice").mkdir()
    for name, content in {**PACKAGE, "statement.md": "Double a number."}.items():
        (tmp_path / "twice" / name).write_text(content)
    replies = [(text, "stop") for text in [RIGHT, SQUARE, RIGHT + "." * 1000]]

    log = evaluate(tmp_path, {"name": "twice", "samples": 3}, replies, token_limit=1000)

    kept = log["results"]["early_stopping"]["metadata"]
    assert kept["points"] == pytest.approx((1 + 1 / 4 + 0) / 3)
    assert "Points: 41.67%" in kept["report"]
    assert kept["report"].startswith("warning: 1 of 3 samples failed because Inspect ended the sample")
    assert "retry" not in kept["report"]


def test_refused_request_is_not_judged_as_a_reply(tmp_path):
    refusal = {"text": "Too long.", "stop": "model_length"}
    error = "InfrastructureError('the model server refused the prompt: Too long."
    cases = [
        ([refusal], error),
        # Anthropic's provider adds the usage of the call's earlier requests.
        ([{**refusal, "error": "too long", "tokens": 5}], error),
        ([{"text": SQUARE, "stop": "stop"}, refusal], "I the conversation outgrew the model's context: Too long."),
        # A filter's error may quote a program from the prompt.
        ([{"text": RIGHT, "stop": "content_filter"}], "I NO_CODE"),
        # These are replies that filled the context.
        ([{"text": "Let me", "stop": "model_length", "tokens": 2}], "I TRUNCATED"),
        ([{"text": "Let me", "stop": "model_length", "id": "reply-1"}], "I TRUNCATED"),
        ([{"text": RIGHT, "stop": "model_length", "tokens": 9}], "C AC"),
    ]
    (tmp_path / "rows.jsonl").write_text(json.dumps(TWICE))
    epochs = json.dumps([calls for calls, _ in cases])
    command = [os.environ["ROUNDHOUSE_INSPECT"], TESTS / "inspect_scripted.py", "rows.jsonl", epochs]
    variables = {"XDG_CACHE_HOME": tmp_path, "XDG_DATA_HOME": tmp_path, "PYTHONPATH": TESTS.parent}

    printed = subprocess.check_output(command, cwd=tmp_path, env={**os.environ, **variables}, text=True)

    expected = [start for _, start in cases]
    assert [line[: len(start)] for line, start in zip(printed.splitlines(), expected)] == expected
