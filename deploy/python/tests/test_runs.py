"""`load_run` and `load_runs`, on new runs and on those of older releases."""

import csv
import io
import json
import subprocess
import tarfile
from pathlib import Path

import pytest

from roundhouse_bench import load_run, load_runs
from roundhouse_bench._program import find_coordinator

STORED = Path(__file__).parents[3] / "tests/stored"


def coordinator(*arguments, cwd=None):
    command = [find_coordinator(), *map(str, arguments)]
    return subprocess.run(command, cwd=cwd, capture_output=True, text=True, check=True, timeout=300).stdout


def stored_run(release, kind, directory):
    with tarfile.open(STORED / f"{release}.tar.gz") as archive:
        archive.extractall(directory, [it for it in archive if it.name.startswith(kind)])
    return next(directory.glob(f"{kind}/baseline_outputs/run_*"))


def assert_equals_export(run):
    exported = csv.DictReader(io.StringIO(coordinator("export", run.path, "--to", "csv")))
    frame = run.to_pandas()
    assert list(frame.columns) == exported.fieldnames
    for row, texts in zip(frame.to_dict("records"), list(exported), strict=True):
        read = {key: it if isinstance(row[key], str) else json.loads(it or "NaN") for key, it in texts.items()}
        assert row == pytest.approx(read, nan_ok=True)
    lowest_score = run.summary["pass_at_1"] if run.finished else run.summary["pass_at_1_range"]["low"]
    assert 100 * frame.passed.mean() == pytest.approx(lowest_score, abs=0.01)


def test_new_run_equals_its_export(tmp_path):
    coordinator("run", "--model", "reference", "--limit", "2", "--samples", "2", cwd=tmp_path)
    run = load_run(next(tmp_path.glob("baseline_outputs/run_*")))
    assert run.finished and len(run.results) == 4
    assert_equals_export(run)
    assert load_run(str(tmp_path / "baseline_results.json")).rows() == run.rows()
    frame = load_runs(tmp_path)
    assert list(frame.columns[-5:]) == ["run", "method_label", "caveats", "replaced", "belief"]
    assert list(frame.belief) == [result["belief"] for result in run.results]
    curve = load_runs(tmp_path, retry=True)
    assert curve[["k", "rate", "samples"]].values.tolist() == [[1, 100, 1], [2, 100, 1]]
    assert curve.cost_usd.isna().all() and set(curve.run) == {str(run.path)}


def test_existing_programs_on_several_files_equal_their_export(tmp_path):
    for name in "ab":
        problem = {
            "task_id": name,
            "prompt": "def f():\n",
            "entry_point": "f",
            "test": "def check(f): assert f() == 1",
        }
        (tmp_path / f"{name}.jsonl").write_text(json.dumps(problem))
    samples = [json.dumps({"task_id": name, "completion": "    return 1"}) for name in "ab"]
    (tmp_path / "samples.jsonl").write_text("\n".join(samples))
    files = ["--problems", "a.jsonl", "--problems", "b.jsonl"]
    coordinator("evaluate", "--samples", "samples.jsonl", *files, cwd=tmp_path)
    run = load_run(next(tmp_path.glob("baseline_outputs/run_*")))
    assert run.rows()[0]["benchmark"].endswith(" (a.jsonl +1)") and run.rows()[0]["method"] == ""
    assert_equals_export(run)


@pytest.mark.parametrize("release", ["a6a6053", "f2336dd"])
def test_old_run_equals_its_export(tmp_path, release):
    assert_equals_export(load_run(stored_run(release, "finished", tmp_path)))


def test_killed_run_is_read_unchanged(tmp_path):
    path = stored_run("f2336dd", "interrupted", tmp_path)
    before = {file: file.stat().st_mtime_ns for file in path.rglob("*")}
    with pytest.warns(RuntimeWarning, match="unfinished"):
        run = load_run(path)
    assert {file: file.stat().st_mtime_ns for file in path.rglob("*")} == before
    assert not run.finished and "open" in set(run.to_pandas().outcome)
    coordinator("report", path)
    assert_equals_export(run)


def test_runs_below_a_directory_are_one_frame(tmp_path: Path) -> None:
    problem = {
        "question_id": "a",
        "question_content": "Print 1.",
        "public_test_cases": json.dumps([{"input": "", "output": "1", "testtype": "stdin"}]),
        "private_test_cases": "[]",
        "difficulty": "easy",
        "contest_date": "2024-08-01T00:00:00",
    }
    (tmp_path / "p.jsonl").write_text(json.dumps(problem))
    for step in (1, 2):
        (tmp_path / "s.jsonl").write_text(json.dumps({"task_id": "a", "solution": f"print({step})"}))
        flags = ["--model", f"step-{step}", "--output-dir", f"out/{step}"]
        coordinator("evaluate", "--samples", "s.jsonl", "--problems", "p.jsonl", *flags, cwd=tmp_path)
    first, second = sorted(tmp_path.glob("out/*/run_*"))
    (second / "ledger.jsonl").write_text('{"problem": "problem_001", "usd": 0.25, "duration_ms": 60000}\n{"pro')
    assert_equals_export(load_run(second))
    retry = {"summary": {"provenance": {"parent": "r"}}, "results": load_run(second).results}
    stage = {**retry, "summary": {"stage": {"number": 2}}}
    for name, content in [("damaged", "{"), ("retry", json.dumps(retry)), ("stage", json.dumps(stage))]:
        (tmp_path / "out" / name).mkdir()
        (tmp_path / "out" / name / "summary.json").write_text(content)

    with pytest.warns(RuntimeWarning, match="left out") as warned:
        frame = load_runs(tmp_path / "out", first)
    assert len(warned) == 3
    assert load_run(tmp_path / "out/stage").rows()[0]["stage"] == 2
    assert frame[["model", "passed", "difficulty", "date", "failure_cause", "run"]].values.tolist() == [
        ["step-1", True, "easy", "2024-08-01", "", str(first)],
        ["step-2", False, "easy", "2024-08-01", "wrong_result", str(second)],
    ]
    assert frame.cost_usd.fillna(-1).tolist() == [-1, 0.25] and frame.seconds[1] >= 60
    for path, message in [(tmp_path / "missing", "no directory"), (first / "problem_001", "no run with")]:
        with pytest.raises(FileNotFoundError, match=message):
            load_runs(path)


def test_directory_stands_for_its_only_run(tmp_path):
    run = stored_run("f2336dd", "finished", tmp_path)
    assert load_run(run.parent).path == run

    (run.parent / "run_unfinished").mkdir()
    with pytest.raises(FileNotFoundError, match="holds 2 runs"):
        load_run(run.parent)


def test_wrong_path_gives_a_hint(tmp_path):
    (tmp_path / "run_1").mkdir()
    for name, message in [
        ("missing", "does not exist"),
        ("", "newest run in it"),
        ("run_1", "no summary.json"),
    ]:
        with pytest.raises(FileNotFoundError, match=message):
            load_run(tmp_path / name)


@pytest.mark.parametrize(
    ("content", "message"),
    [
        ('{"summary": {', "summary.json`: Expecting"),
        ("[]", "expected the summary of a run"),
        ('{"summary": {}, "results": [{}]}', "expected the summary of a run"),
        ('{"summary": {"schema_version": 2}}', "newer release"),
    ],
)
def test_unreadable_summary_is_refused(tmp_path, content, message):
    (tmp_path / "summary.json").write_text(content)
    with pytest.raises(ValueError, match=message):
        load_run(tmp_path)


@pytest.mark.parametrize("is_older", [False, True])
def test_copies_add_up_to_the_bill(tmp_path, is_older):
    payer = "00000000-0000-0000-0000-000000000001"

    def write(name, problems, **summary):
        results = [{"instance_id": it, "passed": True, "accuracy": 1, "code": "x", "tokens_used": 7} for it in problems]
        if "provenance" in summary and not is_older:
            summary["copies"] = {"samples": 1}
            results[0]["copied"] = {"paid_by": [payer], "tokens": 7, "paid_usd": 0.0}
        summary.update(passed=len(results), total=len(results), pass_at_1=100)
        (tmp_path / name).mkdir()
        (tmp_path / name / "summary.json").write_text(json.dumps({"summary": summary, "results": results}))
        calls = [json.dumps({"problem": it, "usd": 0.25}) for it in problems]
        (tmp_path / name / "ledger.jsonl").write_text("\n".join(calls))

    write("first", "a", run_id=payer)
    write("second", "ab", provenance={"source": {"run": payer, "name": "first", "samples": 1}})
    with pytest.warns(RuntimeWarning, match="share samples"):
        frame = load_runs(tmp_path)
    assert frame.copied_from.tolist() == ["", payer, ""]
    assert (frame.paid_usd.sum(), (frame.tokens - frame.copied_tokens).sum()) == (0.5, 14)
    assert_equals_export(load_run(tmp_path / "second"))
