"""A reward does not pay for the wrong answers that a benchmark's own rule accepts."""

import pytest
from problems import fenced

from roundhouse_bench import InvalidRequestError
from roundhouse_bench.rewards import CodeReward


@pytest.mark.parametrize(
    ("expected", "right", "wrong"),
    [
        ("499999937500001953", "499999937500001953", "4.99999937500002e+17"),
        ("3", "3", "3.0"),
        ("007", "007", "7"),
        ("7", "7", "+07"),
        ("aB", "aB", "ab"),
        ("YES No", "yes NO", "yes N0"),
        ("0.3333333333 2", "0.333333 2.000000", "0.333333 02"),
        ("01.50", "01.50", "1.5"),
        ("1e-7 7", "0.0000001 7", "1e-7 07"),
        ("1.5", "1.500", "01.5"),
        ("0.5 499999937500001953", "0.5 499999937500001953", "0.5 4.99999937500002e+17"),
    ],
)
def test_outputs_are_compared_strictly(judge, expected, right, wrong):
    tests = {"inputs": [""], "outputs": [expected]}
    row = {"problem_id": 0, "question": "", "input_output": tests}
    answers = [fenced(f"print({output!r})") for output in (right, wrong)]
    assert CodeReward(judge).score(answers * 2, [tests, tests, row, row]) == [1.0, 0.0] * 2
    # The comparator of APPS rejects only another word or another letter case.
    assert judge.judge(row, answers[1]).passed == (wrong not in ("yes N0", "ab"))
    if wrong != "yes N0":
        assert CodeReward(judge, comparator="code-contests").score(answers, [tests] * 2) == [1.0, 1.0]


@pytest.mark.parametrize(
    ("outputs", "starter_code", "right", "wrong"),
    [
        ([[1, 2], [3]], "", "xs", "xs[0]"),
        ([[1], [3]], "def f(xs):", "xs[0]", "xs[:1]"),
        ([[[1, 2]], [[3]]], "", "xs", "[xs]"),
        ([[1], [3]], "class Solution:", "xs[:1]", "xs[0]"),
    ],
)
def test_row_decides_whether_results_are_wrapped(judge, outputs, starter_code, right, wrong):
    tests = {"fn_name": "f", "inputs": [[[1, 2]], [[3]]], "outputs": outputs}
    row = {"problem_id": 0, "question": "", "starter_code": starter_code, "input_output": tests}
    answers = [fenced(f"def f(xs):\n    return {result}") for result in (right, wrong)]
    assert CodeReward(judge).score(answers, [row] * 2) == [1.0, 0.0]
    assert CodeReward(judge)(completions=answers, tests=[tests] * 2, starter_code=[starter_code] * 2) == [1.0, 0.0]
    assert judge.judge(row, answers[1]).passed


def test_predicted_output_must_be_a_literal(judge):
    row = {"id": "a", "code": "def f(s):\n    return s[::-1]", "input": "'ab'", "output": "'ba'"}
    answers = [f"[ANSWER]\nassert f('ab') == {value}\n[/ANSWER]" for value in ("'ba'", "'ab'[::-1]")]
    assert CodeReward(judge, benchmark="cruxeval:output").score(answers, [row] * 2) == [1.0, 0.0]
    computed = judge.judge(row, answers[1], benchmark="cruxeval:output")
    assert computed.passed and computed.joined
    with pytest.raises(InvalidRequestError, match="allow_joined"):
        CodeReward(judge, benchmark="cruxeval:input").score(answers[:1], [row])
