"""Which columns and tests a reward takes from a row, and how a subclass changes that."""

import ast
import json
import subprocess
from unittest.mock import patch

import pytest
from problems import FLAGS, RIGHT, SQUARE, TWICE, fenced

from roundhouse_bench import InvalidRequestError, _syntax
from roundhouse_bench._judge import log_once
from roundhouse_bench._program import find_coordinator
from roundhouse_bench.rewards import CodeReward, compute_score

ASSERTIONS = ["assert twice(2) == 4", "assert twice(3) == 6"]
STDIN = {"inputs": ["2\n", "3\n"], "outputs": ["4\n", "6\n"]}
CALLS = {"fn_name": "twice", "inputs": [[2], [3]], "outputs": [4, 6]}
# The wrong function passes the first test.
FUNCTIONS = [fenced(f"def twice(n):\n    return {it}") for it in ("2 * n", "n * n")]
USUAL = {"test_list": {"test_list": ASSERTIONS}, "input_output": {"input_output": json.dumps(CALLS)}, "inputs": CALLS}
NEWER = ["verifier_metadata", "unit_tests", "assert_case", "functional", "pytest", "test_code", "test"]
COMPETING = [(usual, newer) for usual in USUAL for newer in NEWER if (usual, newer) != ("test_list", "test")]


def call(reward, answers, row, **others):
    columns = {name: [value] * len(answers) for name, value in row.items()}
    return reward(prompts=["Double it."] * len(answers), completions=answers, **columns, **others)


def test_subclass_scores_the_column_and_still_logs_metrics(judge):
    class Signed(CodeReward):
        def score(self, answers, tests):
            self.counts = list(tests)
            return [2 * it - 1 for it in super().score(answers, tests)]

    reward, logged = Signed(judge), {}
    assert call(reward, FUNCTIONS, {"tests": ASSERTIONS, "id": 1}, log_metric=logged.__setitem__) == [1, -1]
    assert (reward.counts, logged["judge/accepted"]) == ([ASSERTIONS] * 2, 0.5)


def test_subclass_may_change_the_tests(judge):
    class FirstTest(CodeReward):
        def score(self, answers, tests):
            return super().score(answers, [it[:1] for it in tests])

    assert call(FirstTest(judge), FUNCTIONS, {"tests": ASSERTIONS}) == [1, 1]
    row = {"tests": [{"input": "3", "output": "6"}] * 2, "metadata": {"func_name": "twice"}}
    assert call(FirstTest(judge), FUNCTIONS, row) == [1, 0]


def test_tests_keep_their_row(judge):
    class OneByOne(CodeReward):
        def score(self, answers, tests):
            return [CodeReward.score(self, [answer], [own])[0] for answer, own in zip(answers, tests)]

    columns = {"completions": [RIGHT, FUNCTIONS[0]], "metadata": [{}, {"func_name": "twice"}]}
    assert OneByOne(judge)(**columns, tests=[STDIN, dict(STDIN)]) == [1, 1]
    assert CodeReward(judge)(**columns, tests=[STDIN, STDIN]) == [1, 1]


@pytest.mark.parametrize(("usual", "newer"), COMPETING)
def test_usual_column_wins_with_one_warning(judge, caplog, usual, newer):
    log_once.cache_clear()
    row = {newer: ASSERTIONS[0], **USUAL[usual]}
    assert call(CodeReward(judge, column=newer), FUNCTIONS, row) == [1, 1]
    assert not caplog.messages
    assert call(CodeReward(judge), FUNCTIONS, row) == [1, 0]
    assert caplog.messages == [f"the reward uses the tests in `{usual}` and ignores `{newer}`; pass `column=` to choose"]


@pytest.mark.parametrize(
    "row",
    [
        {"question": "?", "input_output": CALLS, "test_code": ASSERTIONS[0]},
        {"test": None, "test_list": ASSERTIONS, "test_code": ASSERTIONS[0]},
        {"code": "", "test_list": ASSERTIONS, "test_code": ASSERTIONS[0]},
        {"id": 1, "description": "?", "input_output": CALLS, "hidden_tests": STDIN},
    ],
)
def test_part_of_a_benchmarks_row_also_warns(judge, caplog, row):
    log_once.cache_clear()
    assert call(CodeReward(judge), FUNCTIONS, row) == [1, 0]
    [message] = caplog.messages
    assert "in `{}` and ignores `{}`".format(*list(row)[-2:]) in message


def test_training_check_chooses_the_same_column(tmp_path):
    rows = [{newer: ASSERTIONS[0], **USUAL[usual]} for usual, newer in COMPETING]
    rows += [{"unit_tests": ASSERTIONS[0], "assert_case": ASSERTIONS}, {"test_list": ASSERTIONS, "test": True}]
    (tmp_path / "rows.jsonl").write_text("".join(json.dumps(row) + "\n" for row in rows))
    command = [find_coordinator(), "dataset", "verify", "rows.jsonl", "--for-training", "check.json"]
    subprocess.run(command, cwd=tmp_path, check=True)
    assert [it["tests"] for it in json.loads((tmp_path / "check.json").read_text())["rows"]] == [2] * len(rows)


@pytest.mark.parametrize("empty", [None, ""])
def test_empty_usual_column_gives_way(judge, empty):
    assert call(CodeReward(judge), FUNCTIONS, {"test_list": empty, "test_code": ASSERTIONS[1]}) == [1, 0]


def test_input_and_output_may_be_the_only_columns(judge):
    assert CodeReward(judge)(completions=[RIGHT, SQUARE], input=[["3"]] * 2, output=[["6"]] * 2) == [1, 0]


@pytest.mark.parametrize(
    ("row", "is_call"),
    [
        ({"tests": STDIN}, True),
        (STDIN, True),
        ({"tests": [{"input": [3], "output": 6}]}, True),
        ({"tests": [{"input": "3", "output": "6", "testtype": "stdin", "method": "random"}]}, False),
        ({"tests": [{"input": "2", "output": "4"}, {"input": "3 0", "output": "6"}]}, False),
        ({"tests": [{"input": "3 0", "output": "6", "method": "random"}]}, False),
        ({"tests": {"inputs": [3], "outputs": [6]}}, False),
        ({"inputs": ["2", "3 0"], "outputs": ["4", "6"]}, False),
    ],
)
def test_metadata_names_a_function_only_for_arguments(judge, row, is_call):
    answers = [FUNCTIONS[0], fenced("print(2 * int(input().split()[0]))")]
    assert call(CodeReward(judge), answers, {**row, "metadata": {"func_name": "twice"}}) == [is_call, not is_call]


@pytest.mark.parametrize("row", [{"tests": STDIN}, {"input_output": STDIN}, STDIN, TWICE])
def test_unrelated_columns_do_no_harm(judge, caplog, row):
    others = {"images": [[], [b"x"]], "test": [True, 0], "metadata": [{}, {"raw": b"x"}], "step": 7}
    assert call(CodeReward(judge), [RIGHT, SQUARE], row, **others) == [1, 0]
    assert not caplog.messages


@pytest.mark.parametrize("row", [{"test_list": ASSERTIONS, "starter_code": 5}, {"unit_tests": ASSERTIONS}])
def test_large_columns_are_not_sent(judge, monkeypatch, row):
    request, sizes = judge._service.request, []
    monkeypatch.setattr(judge._service, "request", lambda *it: sizes.append(len(it[2])) or request(*it))
    row = {**row, "test": False}
    row.update(dict.fromkeys(["trace", "solutions", "metadata"], "x" * (2 << 20)))
    assert call(CodeReward(judge), FUNCTIONS, row) == [1, 0]
    assert max(sizes) < 1000


def test_tests_with_bytes_are_not_dropped(judge):
    with pytest.raises(InvalidRequestError, match="private_tests"):
        call(CodeReward(judge), [SQUARE], {**TWICE, "private_tests": {"input": [b"3"], "output": [b"6"]}})


@pytest.mark.parametrize("tier", ["public", "private"])
def test_assertions_are_in_either_tier(judge, tier):
    assert CodeReward(judge, tiers=[tier]).score(FUNCTIONS, [ASSERTIONS] * 2) == [1, 0]


@pytest.mark.parametrize("own", ["cpp", "en"])
@pytest.mark.parametrize(("tests", "answers"), [(STDIN, [RIGHT, SQUARE]), (ASSERTIONS, FUNCTIONS)])
def test_language_option_overrides_the_row(judge, own, tests, answers):
    row = {"verification_info": {"language": own, "test_cases": tests}}
    assert call(CodeReward(judge, language="python3"), answers, row) == [1, 0]


@pytest.mark.parametrize("answer", [FUNCTIONS[0], "No program."])
@pytest.mark.parametrize("form", [list, json.dumps, repr, "\n".join, lambda it: {"assert_case": it}])
def test_syntax_error_in_a_test_is_an_invalid_request(judge, answer, form):
    tests = form([ASSERTIONS[0], "assert twice(3) == 6 6"])
    with pytest.raises(InvalidRequestError, match="neither JSON nor Python"):
        compute_score("", answer, tests, flags=FLAGS)
    assert CodeReward(judge, error_reward=-1).score([answer, RIGHT], [tests, STDIN]) == [-1, 1]


def test_python_of_the_judge_decides_the_syntax(judge, monkeypatch):
    monkeypatch.setattr(_syntax, "_rejected_in_text", lambda text: [(text, "too new for this Python")])
    assert CodeReward(judge).score(FUNCTIONS, [ASSERTIONS] * 2) == [1, 0]


def test_syntax_error_keeps_the_indexes_of_later_answers(judge, caplog):
    assert CodeReward(judge, error_reward=-1).score([RIGHT] * 3, [["assert 6 6"], STDIN, []]) == [-1, 1, -1]
    first, last = caplog.messages
    assert "neither JSON nor Python" in first
    assert "answer at index 2: " in last


def test_unknown_key_is_refused_beside_arguments(judge):
    with pytest.raises(InvalidRequestError, match="unknown key `method`"):
        call(CodeReward(judge), [RIGHT], {"tests": [{"input": "3", "output": "6", "method": "twice"}]})


def test_tests_are_encoded_once(judge):
    with patch("json.dumps", wraps=json.dumps) as dumps:
        assert call(CodeReward(judge), FUNCTIONS[:1], {"unit_tests": ASSERTIONS}) == [1]
    assert str(dumps.call_args_list).count(ASSERTIONS[0]) == 1


def test_literal_is_parsed_once(judge):
    _syntax._rejected_in_text.cache_clear()
    with patch("ast.parse", wraps=ast.parse) as parse:
        _syntax.check_syntax(repr(ASSERTIONS), judge)
    assert [it.args[0] for it in parse.call_args_list] == [repr(ASSERTIONS), *ASSERTIONS]
