"""Reward functions for TRL's `GRPOTrainer` and for verl.

The judge finds the tests in a row: see docs/reference/data-files.md#training-sets.
"""

from __future__ import annotations

import logging
from collections import Counter
from collections.abc import Mapping, Sequence, Sized
from contextvars import ContextVar
from functools import cached_property
from itertools import chain
from typing import Any

from ._columns import PACKAGE, ChosenTests, choose_tests, context_of
from ._errors import InvalidRequestError, JudgeError
from ._judge import Judge, JudgeResult
from ._metrics import KEYS, metrics_of
from ._syntax import check_syntax

__all__ = ["CodeReward", "code_reward", "compute_score", "compute_score_batch"]

# The arguments of the trainers that are neither columns nor settings.
_TRL_ARGUMENTS = {"completion_ids", "environments", "log_extra", "log_metric", "trainer_state"}
_VERL_ARGUMENTS = {"reward_model_tokenizer", "reward_router_address"}
_JUDGE_SETTINGS = {"url", "slots", "python", "flags", "timeout"}

_log = logging.getLogger(__name__)
_current_batch: ContextVar[_Batch] = ContextVar("batch")


class CodeReward:
    """A reward function for TRL: 1.0 if the program in a completion passes all tests, and otherwise 0.0.

    Args:
        judge: The judge; by default a local one, which starts with the first completion.
        column: The data set's column with the tests; by default the one with a usual name.
        partial: Whether the reward is the share of the points, or else of the tests that passed. Otherwise, the first
            failure ends the tests.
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

    @cached_property
    def counts(self) -> Counter[str]:
        """The number of `answers` so far, and how many of them had each verdict and cause of failure."""
        # This is not set in `__init__`, because older pickles lack it.
        return Counter()

    def __call__(
        self, prompts: Sequence[Any] | None = None, completions: Sequence[Any] | None = None, **columns: Any
    ) -> list[float]:
        """Scores strings or chat messages. Each other argument is a column, with one item per completion."""
        if completions is None:
            raise TypeError("the argument `completions` is missing")
        answers = [_text_of(completion) for completion in completions]
        batch = _Batch(answers, self._choose(prompts, columns, len(answers)))
        token = _current_batch.set(batch)
        try:
            rewards = self.score(answers, [it.tests for it in batch.chosen])
        finally:
            _current_batch.reset(token)
        log_metric = columns.get("log_metric")
        if log_metric and answers:
            # All processes of a training must log the same keys, even if a subclass has judged nothing.
            for key in KEYS:
                log_metric(f"judge/{key}", sum(it[key] for it in batch.scored) / (len(batch.scored) or 1))
        return rewards

    def score(self, answers: Sequence[str], tests: Sequence[Any]) -> list[float]:
        """Returns the reward of each answer on the tests, or the row, at the same index."""
        return [it["score"] for it in self.score_with_metrics(answers, tests)]

    def score_with_metrics(self, answers: Sequence[str], tests: Sequence[Any]) -> list[dict[str, float]]:
        """Like `score`, but each reward is the key `score` of a dictionary that also has the answer's metrics."""
        if len(answers) != len(tests):
            raise InvalidRequestError(f"there are {len(answers)} answers, but {len(tests)} sets of tests")
        batch = _current_batch.get(_Batch([], []))
        results = self._outcomes(answers, tests, batch)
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
        scored = []
        for outcome in results:
            metrics = metrics_of(outcome)
            if isinstance(self.counts, Counter):  # A subclass may use this name for something else.
                self.counts.update(["answers", *filter(metrics.get, KEYS)])
            # verl takes the key `acc` for the accuracy.
            scored.append({"score": self._reward(outcome), "acc": metrics["accepted"], **metrics})
        batch.scored += scored
        return scored

    def _outcomes(
        self, answers: Sequence[str], tests: Sequence[Any], batch: _Batch
    ) -> list[JudgeResult | JudgeError]:
        judge, returns_errors = self._judge or Judge(), self._error_reward is not None
        errors, requests = {}, []
        for index, (answer, own) in enumerate(zip(answers, tests)):
            try:
                check_syntax(own, judge)
                row = batch.row_of(index, answer, own)
            except JudgeError as error:
                if not returns_errors:
                    raise
                # The judge refuses an empty row at once, and the errors of later answers keep their indexes.
                errors[index], row = error, {}
            requests.append(({name: _cell(it) for name, it in row.items()}, answer))
        options = {"reward": True, "stop_on_first_failure": not self._partial, **self._options}
        outcomes = judge.judge_many(requests, return_errors=returns_errors, **options)
        return [errors.get(index, outcome) for index, outcome in enumerate(outcomes)]

    def _reward(self, result: JudgeResult | JudgeError) -> float:
        if isinstance(result, JudgeResult):
            if self._allow_joined or not result.joined:
                if self._partial and result.points_max:
                    return (result.points or 0.0) / result.points_max
                return result.passed_tests / result.total if self._partial else float(result.passed)
            result = InvalidRequestError(
                "these tests are joined with the program, which can forge their result\n"
                "hint: remove such rows with `coordinator dataset verify --for-training`, or pass `allow_joined=True`"
            )
        if self._error_reward is None:
            raise result
        _log.warning("an answer has no verdict and gets the reward %s: %s", self._error_reward, result)
        return float(self._error_reward)

    def _choose(self, prompts: Sequence[Any] | None, given: Mapping[str, Any], count: int) -> list[ChosenTests]:
        """Returns the tests of each completion."""
        columns: dict[str, Any] = {
            name: items
            for name, items in given.items()
            if name not in _TRL_ARGUMENTS and isinstance(items, Sized) and len(items) == count
        }
        if not columns or self._column and self._column not in columns:
            raise InvalidRequestError(
                f"`column` must name the tests; the columns with an item for each answer are {sorted(columns)}"
            )
        if prompts is not None and len(prompts) == count and all(isinstance(it, str) for it in prompts):
            columns["prompt"] = prompts
        return [choose_tests(dict(zip(columns, cells)), self._column) for cells in zip(*columns.values())]


class _Batch:
    """The rows and metrics of one call by TRL. They bypass `score`, whose signature subclasses rely on."""

    def __init__(self, answers: Sequence[str], chosen: list[ChosenTests]) -> None:
        self.answers, self.chosen = list(answers), chosen
        self.scored: list[dict[str, float]] = []

    def row_of(self, index: int, answer: str, tests: Any) -> dict[str, Any]:
        """Returns the row that `tests` came from. A subclass may have reordered the tests, or made its own."""
        for chosen in chain(self.chosen[index : index + 1], self.chosen):
            if chosen.tests is tests:
                return chosen.row
        if isinstance(tests, Mapping) and tests.get(PACKAGE) is not None:
            return {PACKAGE: tests[PACKAGE]}
        is_in_place = self.answers[index : index + 1] == [answer]
        return {**context_of(self.chosen[index].row if is_in_place else {}), "ground_truth": tests}


code_reward = CodeReward()


def compute_score(
    data_source: Any, solution_str: str, ground_truth: Any, extra_info: Any = None, **settings: Any
) -> Any:
    """A reward function for verl. `settings` are arguments of `CodeReward` or of `Judge`.

    Returns a float or, with `metrics=True`, a dictionary with `score` and the metrics that verl logs.
    """
    return compute_score_batch([data_source], [solution_str], [ground_truth], [extra_info], **settings)[0]


def compute_score_batch(
    data_sources: Any,
    solution_strs: Sequence[str],
    ground_truths: Sequence[Any],
    extra_infos: Any = None,
    metrics: bool = False,
    **settings: Any,
) -> list[Any]:
    """Like `compute_score`, for verl's reward manager `batch`."""
    settings = {name: value for name, value in settings.items() if name not in _VERL_ARGUMENTS}
    of_judge = {name: settings.pop(name) for name in _JUDGE_SETTINGS & settings.keys()}
    if of_judge:
        settings["judge"] = Judge(**of_judge)
    reward = CodeReward(**settings)
    return (reward.score_with_metrics if metrics else reward.score)(solution_strs, ground_truths)


def _cell(value: Any) -> Any:
    """Prepares a column's value. JSON would change keys that are not strings, so such a value is sent as a literal."""
    pending = [value := value.tolist() if hasattr(value, "tolist") else value]
    while pending:
        item = pending.pop()
        if isinstance(item, Mapping):
            if not all(isinstance(key, str) for key in item):
                return repr(value)
            pending.extend(item.values())
        elif isinstance(item, (list, tuple)):
            pending.extend(it for it in item if not isinstance(it, (str, int, float)))
    return value


def _text_of(completion: Any) -> str:
    """Returns a completion that is a string, or the text of the last message of the assistant."""
    if isinstance(completion, str):
        return completion
    if not isinstance(completion, Sequence) or not all(isinstance(it, Mapping) for it in completion):
        raise InvalidRequestError(f"expected a string or a list of messages, but found {completion!r:.100}")
    replies = [message for message in completion if message.get("role", "assistant") == "assistant"]
    content = (replies[-1].get("content") if replies else None) or ""
    return content if isinstance(content, str) else "".join(part.get("text") or "" for part in content)
