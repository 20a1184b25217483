"""Tests that a run of `--generate-only` gives no score."""

import json

import pytest

from roundhouse_bench import load_run, load_runs


def test_unjudged_run_has_no_score(tmp_path):
    result = {"instance_id": "problem_001", "outcome": "open", "passed": False, "accuracy": 0.0, "code": "1"}
    summary = {"summary": {"pass_at_1": None, "unjudged": True}, "results": [result]}
    (tmp_path / "summary.json").write_text(json.dumps(summary))
    with pytest.warns(RuntimeWarning, match="unfinished"):
        (row,) = load_run(tmp_path).rows()
    assert (row["passed"], row["accuracy"], row["program"]) == (None, None, "1")
    with pytest.warns(RuntimeWarning) as warnings, pytest.raises(FileNotFoundError):
        load_runs(tmp_path)
    assert "not judged yet" in str(warnings[-1].message)
