"""Reward functions for TRL's `GRPOTrainer` and for verl. docs/python.md lists the formats of their tests."""

from __future__ import annotations

import logging
from collections.abc import Mapping, Sequence
from typing import Any

from ._errors import InvalidRequestError, JudgeError
from ._formats import NAME_KEYS, row_of
from ._judge import Judge, JudgeResult

__all__ = ["CodeReward", "code_reward", "compute_score", "compute_score_batch"]

# The columns that hold tests. If a column on the right exists too, all columns together are a benchmark's
# row, which has more rules than its tests.
_TEST_COLUMNS: dict[str, set[str]] = {
    "verification_info": set(),
    "ground_truth": set(),
    "reward_model": set(),
    "test_cases": {"checker"},
    "tests": {"stop_tokens"},
    "test_list": {"code", "test", "test_imports", "test_setup_code"},
    "input_output": {"question"},
}
# The arguments of the trainers that are neither columns nor settings.
_TRL_ARGUMENTS = {"completion_ids", "environments", "log_extra", "log_metric", "trainer_state"}
_VERL_ARGUMENTS = {"reward_model_tokenizer", "reward_router_address"}
_JUDGE_SETTINGS = {"url", "slots", "python", "flags", "timeout"}

_log = logging.getLogger(__name__)


class CodeReward:
    """A reward function for TRL: 1.0 if the program in a completion passes all tests, and otherwise 0.0.

    Args:
        judge: The judge; by default a local one, which starts with the first completion.
        column: The data set's column with the tests; by default the one with a usual name.
        partial: Whether the reward is the share of the tests that passed.
        allow_joined: Whether to accept tests that run in the program's process, which can forge their result.
        error_reward: The reward of an answer without a verdict. By default, its error is raised.
        options: The options of `Judge.judge`, such as `time_limit="2s"`.
    """

    def __init__(
        self,
        judge: Judge | None = None,
        *,
        column: str | None = None,
        partial: bool = False,
        allow_joined: bool = False,
        error_reward: float | None = None,
        **options: Any,
    ) -> None:
        self.__name__ = "code_reward"  # TRL names its metrics after this.
        self._judge, self._column, self._options = judge, column, options
        self._partial, self._allow_joined, self._error_reward = partial, allow_joined, error_reward

    def __call__(
        self, prompts: Sequence[Any] | None = None, completions: Sequence[Any] | None = None, **columns: Any
    ) -> list[float]:
        """Scores strings or chat messages. Each other argument is a column, with one item per completion."""
        if completions is None:
            raise TypeError("the argument `completions` is missing")
        columns = {name: items for name, items in columns.items() if name not in _TRL_ARGUMENTS}
        return self.score([_text_of(completion) for completion in completions], self._tests(prompts, columns))

    def score(self, answers: Sequence[str], tests: Sequence[Any]) -> list[float]:
        """Returns the reward of each answer on the tests at the same index."""
        if len(answers) != len(tests):
            raise InvalidRequestError(f"there are {len(answers)} answers, but {len(tests)} sets of tests")
        rewards, requests = {}, {}
        for index, (answer, own_tests) in enumerate(zip(answers, tests)):
            try:
                row, options = row_of(own_tests)
                requests[index] = (row, answer, {**options, **self._options})
            except JudgeError as error:
                rewards[index] = self._reward(error)
        judge = self._judge or Judge()
        results = judge.judge_many(requests.values(), return_errors=self._error_reward is not None)
        uncopied = [it.uncopied for it in results if isinstance(it, JudgeResult) and it.uncopied is not None]
        if uncopied:
            # A filter can turn `warnings.warn` into an error, which a program must not be able to cause.
            _log.warning(
                "%d of %d answers count as failed but may be right: a value could not be copied exactly between "
                "program and tests, such as %r",
                len(uncopied),
                len(answers),
                uncopied[0],
            )
        rewards.update(zip(requests, map(self._reward, results)))
        return [rewards[index] for index in range(len(answers))]

    def _reward(self, result: JudgeResult | JudgeError) -> float:
        if isinstance(result, JudgeResult):
            if self._allow_joined or not result.joined:
                return result.passed_tests / result.total if self._partial else float(result.passed)
            result = InvalidRequestError(
                "these tests need more of the program than one function, so they run in its process, where it "
                "can forge their result\nhint: remove the problem from the data set, or pass `allow_joined=True`"
            )
        if self._error_reward is None:
            raise result
        _log.warning("an answer has no verdict and gets the reward %s: %s", self._error_reward, result)
        return float(self._error_reward)

    def _tests(self, prompts: Sequence[Any] | None, columns: dict[str, Any]) -> Sequence[Any]:
        """Returns the column with the tests, or else the whole rows."""
        usual = [name for name in columns if name in _TEST_COLUMNS and _TEST_COLUMNS[name].isdisjoint(columns)]
        names = [self._column] if self._column else usual
        if len(names) == 1 and names[0] in columns:
            return [_with_names(tests, columns, index) for index, tests in enumerate(columns[names[0]])]
        if names or not columns:
            raise InvalidRequestError(f"`column` must name the tests; the data set has {sorted(columns)}")
        if prompts is not None and all(isinstance(prompt, str) for prompt in prompts):
            columns = {**columns, "prompt": prompts}
        rows = [dict(zip(columns, items)) for items in zip(*columns.values())]
        if {"inputs", "outputs"} <= columns.keys():
            pairs = [{key: row[key] for key in row if key in ("inputs", "outputs", "fn_name")} for row in rows]
            return [_with_names(tests, columns, index) for index, tests in enumerate(pairs)]
        return rows


code_reward = CodeReward()


def compute_score(
    data_source: Any, solution_str: str, ground_truth: Any, extra_info: Any = None, **settings: Any
) -> float:
    """A reward function for verl. `settings` are arguments of `CodeReward` or of `Judge`."""
    return compute_score_batch([data_source], [solution_str], [ground_truth], [extra_info], **settings)[0]


def compute_score_batch(
    data_sources: Any,
    solution_strs: Sequence[str],
    ground_truths: Sequence[Any],
    extra_infos: Any = None,
    **settings: Any,
) -> list[float]:
    """Like `compute_score`, for verl's reward manager `batch`."""
    settings = {name: value for name, value in settings.items() if name not in _VERL_ARGUMENTS}
    of_judge = {name: settings.pop(name) for name in _JUDGE_SETTINGS & settings.keys()}
    if of_judge:
        settings["judge"] = Judge(**of_judge)
    return CodeReward(**settings).score(solution_strs, ground_truths)


def _with_names(tests: Any, columns: Mapping[str, Any], index: int) -> Any:
    """Puts the row's function names beside its tests, so that tests that lack the name are refused."""
    names = {key: columns[key][index] for key in NAME_KEYS if key in columns and columns[key][index]}
    return {"test_cases": tests, **names} if names else tests


def _text_of(completion: Any) -> str:
    """Returns a completion that is a string, or the text of the last message of the assistant."""
    if isinstance(completion, str):
        return completion
    if not isinstance(completion, Sequence) or not all(isinstance(it, Mapping) for it in completion):
        raise InvalidRequestError(f"expected a string or a list of messages, but found {completion!r:.100}")
    replies = [message for message in completion if message.get("role", "assistant") == "assistant"]
    content = (replies[-1].get("content") if replies else None) or ""
    return content if isinstance(content, str) else "".join(part.get("text") or "" for part in content)
