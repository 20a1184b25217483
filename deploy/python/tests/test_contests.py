"""Rewards and results for contest packages."""

import json

import pytest
from problems import FLAGS, RIGHT, SQUARE, fenced
from test_runs import assert_equals_export, coordinator

from roundhouse_bench import InvalidRequestError, Judge, load_run
from roundhouse_bench.rewards import CodeReward, compute_score

PACKAGE = {
    "init.yml": "test_cases: [{in: 2, out: 4, points: 1}, {in: 4, out: 8, points: 3}]",
    ".timelimit": "2",
    **{name: name for name in "248"},
}
ROW = {"contest_package": "twice"}


@pytest.fixture
def contest(tmp_path):
    (tmp_path / "contest/twice").mkdir(parents=True)
    for name, content in PACKAGE.items():
        (tmp_path / "contest/twice" / name).write_text(content)
    return tmp_path / "contest"


@pytest.mark.filterwarnings("ignore:.*isolation")
def test_partial_reward_is_the_share_of_the_points(contest):
    answers = [RIGHT, SQUARE, fenced("print(8)"), "No."]
    with Judge(flags=[*FLAGS, f"--problems={contest}"]) as judge:
        columns = {"contest_package": ["twice"] * 4, "tests": [None] * 4}
        assert CodeReward(judge, partial=True)(completions=answers, **columns) == [1.0, 0.25, 0.75, 0.0]
        assert CodeReward(judge)(completions=answers, **columns) == [1.0, 0.0, 0.0, 0.0]
        assert compute_score("any", SQUARE, ROW, judge=judge, partial=True) == 0.25
        result = judge.judge(ROW, SQUARE)
        assert (result.passed, result.points, result.points_max) == (False, 1, 4)
        with pytest.raises(InvalidRequestError, match="has no package `../contest/twice`"):
            judge.judge({"contest_package": "../contest/twice"}, RIGHT)


def test_service_without_packages_names_its_flag(judge):
    with pytest.raises(InvalidRequestError, match="without `--problems`"):
        judge.judge(ROW, RIGHT)


def test_rows_have_the_points_of_the_export(contest, tmp_path):
    (tmp_path / "s.jsonl").write_text(json.dumps({"task_id": "twice", "solution": "print(8)"}))
    coordinator("evaluate", "--problems", contest, "--samples", "s.jsonl", cwd=tmp_path)
    run = load_run(next(tmp_path.glob("baseline_outputs/run_*")))
    assert run.rows()[0]["points"] == 3
    assert_equals_export(run)
