"""Reward functions for TRL's `GRPOTrainer` and for verl.

The judge finds the tests in a row: see docs/reference/data-files.md#training-sets.
"""

from __future__ import annotations

import logging
import re
from collections import Counter
from collections.abc import Mapping, Sequence, Sized
from contextvars import ContextVar
from functools import cached_property
from itertools import chain, repeat
from typing import Any

from ._columns import PACKAGE, ChosenTests, choose_tests, context_of, lacks_tests
from ._errors import InvalidRequestError, JudgeError
from ._judge import Judge, JudgeResult
from ._metrics import KEYS, metrics_of
from ._syntax import check_syntax

__all__ = ["CodeReward", "code_reward", "compute_score", "compute_score_batch"]

# The arguments of the trainers that are neither columns nor settings.
_TRL_ARGUMENTS = {"completion_ids", "environments", "log_extra", "log_metric", "trainer_state"}
_VERL_ARGUMENTS = {"reward_model_tokenizer", "reward_router_address"}
_JUDGE_SETTINGS = {"url", "slots", "python", "flags", "timeout"}
# A mark that opens reasoning, at the end of a prompt. The judge knows what closes it.
_OPENING_MARK = re.compile(r"(<(seed:|mm:|ernie:|longcat_|ifm\|)?think(ing|:opensource)?>|<thought>|<reasoning>|◁think▷)\s*$")
_JOINED = (
    "these tests are joined with the program, which can forge their result\n"
    "hint: remove such rows with `coordinator dataset verify --for-training`, or pass `allow_joined=True`"
)
# The columns that may tell a user which row is meant.
_ID_COLUMNS = ("task_id", "question_id", "problem_id", "id", "name")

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
        open_reasoning: Whether the prompt has opened the reasoning, so that an answer has to close it. By default,
            that is read from a prompt that is a string.
        skip_without_tests: Whether a row whose columns of tests are empty gets None, with which TRL leaves the row to
            its other rewards. By default, such a row is an error.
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
        open_reasoning: bool | None = None,
        skip_without_tests: bool = False,
        **options: Any,
    ) -> None:
        self.__name__ = "code_reward"  # TRL names its metrics after this.
        self._judge, self._column, self._options = judge, column, options
        self._partial, self._allow_joined, self._error_reward = partial, allow_joined, error_reward
        self._open_reasoning = open_reasoning
        self._skip_without_tests = skip_without_tests

    @cached_property
    def counts(self) -> Counter[str]:
        """The number of `answers` so far, and how many of them had each verdict and cause of failure."""
        # This is not set in `__init__`, because a subclass may use the name for something else.
        return Counter()

    def __call__(
        self, prompts: Sequence[Any] | None = None, completions: Sequence[Any] | None = None, **columns: Any
    ) -> list[Any]:
        """Scores strings or chat messages. Each other argument is a column, with one item per completion.

        Each reward is a float, or None for a row that `skip_without_tests` leaves out.
        """
        if completions is None:
            raise TypeError("the argument `completions` is missing")
        answers = [_text_of(completion) for completion in completions]
        chosen = {
            index: choose_tests(row, self._column)
            for index, row in enumerate(self._rows_of(prompts, columns, len(answers)))
            if not (self._skip_without_tests and lacks_tests(row, self._column))
        }
        batch = _Batch([answers[index] for index in chosen], list(chosen.values()))
        ids: list[Any] = next((columns[name] for name in _ID_COLUMNS if isinstance(columns.get(name), list)), [])
        batch.ids = {id(chosen[index].tests): it for index, it in enumerate(ids) if index in chosen}
        for prompt, completion, answer in zip(repeat(None) if prompts is None else prompts, completions, answers):
            if isinstance(prompt, str) and (mark := _OPENING_MARK.search(prompt[-100:])):
                batch.marks[answer] = mark[0]
            elif _has_separate_reasoning(completion):
                batch.marks[answer] = ""
        token = _current_batch.set(batch)
        try:
            rewards = self.score(list(batch.answers), [it.tests for it in batch.chosen])
        finally:
            _current_batch.reset(token)
        log_metric = columns.get("log_metric")
        if log_metric and answers:
            # All processes of a training must log the same keys, even if a subclass has judged nothing.
            for key in KEYS:
                log_metric(f"judge/{key}", sum(it[key] for it in batch.scored) / (len(batch.scored) or 1))
        if len(chosen) == len(answers):
            return rewards
        by_index = dict(zip(chosen, rewards))
        return [by_index.get(index) for index in range(len(answers))]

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
        for outcome, own in zip(results, tests):
            is_refused = isinstance(outcome, JudgeResult) and outcome.joined and not self._allow_joined
            if is_refused:
                outcome = InvalidRequestError(_JOINED)
            if isinstance(outcome, JudgeError):
                batch.name_row(outcome, own)
            metrics = {**metrics_of(outcome), **({"joined": 1.0} if is_refused else {})}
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
                    batch.name_row(error, own)
                    raise
                # The judge refuses an empty row at once, and the errors of later answers keep their indexes.
                errors[index], row = error, {}
            usual = "<think>\n" if self._open_reasoning else ""
            mark = "" if self._open_reasoning is False else batch.marks.get(answer, usual)
            requests.append(({name: _cell(it) for name, it in row.items()}, mark + answer if mark else answer))
        options = {"reward": True, "stop_on_first_failure": not self._partial, **self._options}
        try:
            outcomes = judge.judge_many(requests, return_errors=returns_errors, **options)
        except InvalidRequestError as error:
            if len(tests) and not _is_about_option(error):
                batch.name_row(error, tests[error._index])
            raise
        # A mistake in the options would give every answer the reward of an error.
        for outcome in outcomes:
            if isinstance(outcome, InvalidRequestError) and _is_about_option(outcome):
                raise outcome
        return [errors.get(index, outcome) for index, outcome in enumerate(outcomes)]

    def _reward(self, result: JudgeResult | JudgeError) -> float:
        if isinstance(result, JudgeResult):
            if self._partial and result.points_max:
                return (result.points or 0.0) / result.points_max
            return result.passed_tests / result.total if self._partial else float(result.passed)
        if self._error_reward is None:
            raise result
        _log.warning("an answer has no verdict and gets the reward %s: %s", self._error_reward, result)
        return float(self._error_reward)

    def _rows_of(self, prompts: Sequence[Any] | None, given: Mapping[str, Any], count: int) -> list[dict[str, Any]]:
        """Returns the row of each completion."""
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
        return [dict(zip(columns, cells)) for cells in zip(*columns.values())]


class _Batch:
    """The rows and metrics of one call by TRL. They bypass `score`, whose signature subclasses rely on."""

    def __init__(self, answers: Sequence[str], chosen: list[ChosenTests]) -> None:
        self.answers, self.chosen = list(answers), chosen
        self.scored: list[dict[str, float]] = []
        # The id of each row, by the identity of its tests; and the mark that precedes each answer.
        self.ids: dict[int, Any] = {}
        self.marks: dict[str, str] = {}

    def name_row(self, error: JudgeError, tests: Any) -> None:
        """Adds a line to an error that tells the user which row it is about."""
        own = self.ids.get(id(tests))
        error.args = (f"{error}\nrow: " + (f"the one with the tests {tests!r:.200}" if own is None else f"{own!r:.200}"),)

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
    if settings.get("skip_without_tests"):
        raise InvalidRequestError("`skip_without_tests` is for TRL; verl needs a number for every answer")
    of_judge = {name: settings.pop(name) for name in _JUDGE_SETTINGS & settings.keys()}
    if of_judge:
        settings["judge"] = Judge(**of_judge)
    reward = CodeReward(**settings)
    return (reward.score_with_metrics if metrics else reward.score)(solution_strs, ground_truths)


def _is_about_option(error: InvalidRequestError) -> bool:
    """Whether the service has refused an option, and not a row or an answer."""
    return error._field not in (None, "row", "answer")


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


def _has_separate_reasoning(completion: Any) -> bool:
    """Whether a trainer has moved the reasoning out of the last message's text."""
    last = completion[-1] if completion and not isinstance(completion, str) else {}
    return bool(last.get("reasoning_content") or last.get("thinking"))


def _text_of(completion: Any) -> str:
    """Returns a completion that is a string, or the text of the last message of the assistant."""
    if isinstance(completion, str):
        return completion
    if not isinstance(completion, Sequence) or not all(isinstance(it, Mapping) for it in completion):
        raise InvalidRequestError(f"expected a string or a list of messages, but found {completion!r:.100}")
    replies = [message for message in completion if message.get("role", "assistant") == "assistant"]
    content = (replies[-1].get("content") if replies else None) or ""
    return content if isinstance(content, str) else "".join(part.get("text") or "" for part in content)
