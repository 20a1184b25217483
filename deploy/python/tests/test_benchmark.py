"""The class `Benchmark`."""

import asyncio
import json
import os
import signal
import subprocess
import sys

import pytest
from problems import RIGHT, SLEEPS, SQUARE, TWICE, fenced
from processes import is_alive, pid_of, programs_of, wait_until

from roundhouse_bench import Benchmark, InvalidRequestError, JudgeError
from roundhouse_bench._program import find_coordinator

MANIFEST = """
title = "Mine"
fields = { id = "name", statement = "text", function = "name" }
tests = [{ code = "test" }]
protocol = { temperature = 0.3, system = "system.j2", prompt = "prompt.j2" }
variants.all = { default = true, files = ["rows.jsonl"], problems = 1, warning = "its test is weak" }
"""
OWN = {
    "benchmark.toml": MANIFEST,
    "system.j2": "Be brief.",
    "prompt.j2": "Solve: {{ statement }}",
    "rows.jsonl": json.dumps({"name": "twice", "text": "Write twice(n).", "test": "assert twice(21) == 42"}),
}
CONTEST = {
    "twice/problem.yaml": "name: Twice",
    "twice/problem_statement/problem.en.tex": "Double it.",
    "twice/data/sample/1.in": "2\n",
    "twice/data/sample/1.ans": "4\n",
    "twice/data/secret/1.in": "4321\n",
    "twice/data/secret/1.ans": "8642\n",
}


def write(directory, files):
    for name, text in files.items():
        (directory / name).parent.mkdir(parents=True, exist_ok=True)
        (directory / name).write_text(text)
    return directory


@pytest.fixture
def rows(tmp_path):
    return write(tmp_path, {"rows.jsonl": json.dumps(TWICE)}) / "rows.jsonl"


def test_caller_gets_no_token_limit_of_ours(rows):
    with Benchmark(rows) as benchmark:
        assert benchmark.sampling == {"temperature": 0.0, "top_p": 0.95}


def test_own_benchmark_has_its_protocol_and_warnings(tmp_path, capsys):
    right = fenced("def twice(n): return 2 * n")
    with Benchmark(write(tmp_path, OWN), top_p="none", max_tokens=99) as benchmark:
        [problem] = benchmark
        assert [(message["role"], message["content"]) for message in problem.messages] == [
            ("system", "Be brief."),
            ("user", "Solve: Write twice(n)."),
        ]
        assert benchmark.sampling == {"temperature": 0.3, "max_tokens": 99}

        replies = [
            ("twice", right + "\ud83d"),
            ("twice", fenced("def twice(n): return m")),
            ("twice", None),
            ("twice", "<think>Let me", "length"),
            ("twice", right, "content_filter"),
        ]
        assert [result.explanation for result in benchmark.judge_many(replies)] == [
            "AC",
            "RE in test 1 of 1: NameError: name 'm' is not defined",
            "NO_CODE: no program (no_code)",
            "TRUNCATED: the answer was cut off",
            "NO_CODE: no program (refused)",
        ]
        for invalid in [("other", right), ("twice", [right]), ("twice", right, "abort")]:
            with pytest.raises(InvalidRequestError):
                benchmark.judge(*invalid)

    report = capsys.readouterr().err.partition("Roundhouse's report")[2]
    for part in ["Pass@1: 20.00% (1/5)", "its test is weak", "4 of 5 samples failed before a test"]:
        assert part in report


def test_contest_has_the_prompt_and_warnings_of_a_run(tmp_path):
    show = [find_coordinator(), "dataset", "show", write(tmp_path, CONTEST), "--prompt", "--json"]
    with Benchmark(tmp_path) as benchmark:
        [problem] = benchmark
        assert problem.messages == json.loads(subprocess.check_output(show))
        assert "4321" not in repr(problem)
        assert benchmark.judge("twice", SQUARE).explanation == "WA in test 2 of 2: wrong result"
        assert "time limit" in benchmark.report().partition("⚠️")[2]


@pytest.mark.parametrize(
    ("name", "options", "message"),
    [
        ("humanevl", {}, "humaneval"),
        ("humaneval", {"subsets": 3}, "--subset'$"),
        ("humaneval", {"ids": []}, "`ids` is an empty list"),
    ],
)
def test_mistake_is_named(name, options, message):
    with pytest.raises(InvalidRequestError, match=message):
        Benchmark(name, **options)


def test_restarted_judge_refuses_changed_problems(rows, monkeypatch):
    def kill():
        os.kill(pid_of(benchmark), signal.SIGKILL)
        wait_until(lambda: not benchmark._service.child)

    monkeypatch.chdir(rows.parent)
    with Benchmark(rows.name) as benchmark:
        monkeypatch.chdir("/")
        kill()
        assert benchmark.judge("twice", RIGHT)

        rows.write_text(json.dumps({**TWICE, "description": "Square it."}))
        kill()
        with pytest.raises(InvalidRequestError, match="have changed"):
            benchmark.judge("twice", RIGHT)

        rows.unlink()
        kill()
        with pytest.raises(JudgeError, match=rows.name):
            benchmark.judge("twice", RIGHT)


def test_event_loop_runs_and_can_cancel_a_program(rows):
    async def cancel():
        judging = asyncio.ensure_future(benchmark.ajudge("twice", SLEEPS))
        await asyncio.to_thread(wait_until, lambda: programs_of(benchmark))
        judging.cancel()

    with Benchmark("code_contests", problems=[rows], time_limit="500s") as benchmark:
        assert "these files have 1" in benchmark.notes
        asyncio.run(cancel())
        wait_until(lambda: not programs_of(benchmark))
        assert benchmark.report() == ""


def test_judge_ends_with_its_parent(rows):
    script = (
        "import os, sys, roundhouse_bench, processes\n"
        "print(processes.pid_of(roundhouse_bench.Benchmark(sys.argv[1])), flush=True)\n"
        "os._exit(0)"
    )
    variables = {**os.environ, "PYTHONPATH": os.pathsep.join(sys.path)}
    pid = int(subprocess.check_output([sys.executable, "-c", script, rows], env=variables))
    wait_until(lambda: not is_alive(pid))
