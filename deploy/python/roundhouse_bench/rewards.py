"""Reward functions for TRL's `GRPOTrainer` and for verl.

The judge finds the tests in a row: see docs/reference/data-files.md#training-sets.
"""

from __future__ import annotations

import json
import logging
from collections import Counter
from collections.abc import Mapping, Sequence
from typing import Any

from ._errors import InvalidRequestError, JudgeError
from ._judge import Judge, JudgeResult, to_plain
from ._metrics import KEYS, metrics_of

__all__ = ["CodeReward", "code_reward", "compute_score", "compute_score_batch"]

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

    Attributes:
        counts: The number of `answers` so far, and how many of them had each verdict and cause of failure.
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
        self.counts: Counter[str] = Counter()

    def __call__(
        self, prompts: Sequence[Any] | None = None, completions: Sequence[Any] | None = None, **columns: Any
    ) -> list[float]:
        """Scores strings or chat messages. Each other argument is a column, with one item per completion."""
        if completions is None:
            raise TypeError("the argument `completions` is missing")
        answers = [_text_of(completion) for completion in completions]
        scored = self._score_rows(answers, self._rows(prompts, columns, len(answers)))
        log_metric = columns.get("log_metric")
        if log_metric and scored:
            for key in KEYS:
                log_metric(f"judge/{key}", sum(it[key] for it in scored) / len(scored))
        return [it["score"] for it in scored]

    def score(self, answers: Sequence[str], tests: Sequence[Any]) -> list[float]:
        """Returns the reward of each answer on the tests, or the row, at the same index."""
        return [it["score"] for it in self.score_with_metrics(answers, tests)]

    def score_with_metrics(self, answers: Sequence[str], tests: Sequence[Any]) -> list[dict[str, float]]:
        """Like `score`, but each reward is the key `score` of a dictionary that also has the answer's metrics."""
        return self._score_rows(answers, [{"ground_truth": it} for it in tests])

    def _score_rows(self, answers: Sequence[str], rows: Sequence[Mapping[str, Any]]) -> list[dict[str, float]]:
        if len(answers) != len(rows):
            raise InvalidRequestError(f"there are {len(answers)} answers, but {len(rows)} sets of tests")
        results = (self._judge or Judge()).judge_many(
            [({name: _cell(value) for name, value in row.items()}, answer) for row, answer in zip(rows, answers)],
            return_errors=self._error_reward is not None,
            **{"reward": True, **self._options},
        )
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
            self.counts.update(["answers", *filter(metrics.get, KEYS)])
            # verl takes the key `acc` for the accuracy.
            scored.append({"score": self._reward(outcome), "acc": metrics["accepted"], **metrics})
        return scored

    def _reward(self, result: JudgeResult | JudgeError) -> float:
        if isinstance(result, JudgeResult):
            if self._allow_joined or not result.joined:
                return result.passed_tests / result.total if self._partial else float(result.passed)
            result = InvalidRequestError(
                "these tests are joined with the program, which can forge their result\n"
                "hint: remove such rows with `coordinator dataset verify --for-training`, or pass `allow_joined=True`"
            )
        if self._error_reward is None:
            raise result
        _log.warning("an answer has no verdict and gets the reward %s: %s", self._error_reward, result)
        return float(self._error_reward)

    def _rows(self, prompts: Sequence[Any] | None, given: Mapping[str, Any], count: int) -> list[dict[str, Any]]:
        """Returns the row of each completion."""
        columns = {name: items for name, items in given.items() if name not in _TRL_ARGUMENTS}
        if not columns or self._column and self._column not in columns:
            raise InvalidRequestError(f"`column` must name the tests; the data set has {sorted(columns)}")
        if prompts is not None and all(isinstance(prompt, str) for prompt in prompts):
            columns["prompt"] = prompts
        chosen: dict[str, Any] = {}
        if self._column:
            # The judge would pass over an empty value, and take the tests of another column.
            tests = columns.pop(self._column)
            chosen["chosen_column"] = [[] if it is None or isinstance(it, str) and not it else it for it in tests]
        columns = {**{name: items for name, items in columns.items() if _is_column(items, count)}, **chosen}
        return [dict(zip(columns, items)) for items in zip(*columns.values())]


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


def _is_column(items: Any, count: int) -> bool:
    """Whether an argument has an item for each completion that JSON can hold, unlike an image."""
    try:
        json.dumps(next((item for item in items if item is not None), None), default=to_plain)
        return len(items) == count
    except (TypeError, ValueError):
        return False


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
