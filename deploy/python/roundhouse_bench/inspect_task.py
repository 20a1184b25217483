"""The task `roundhouse_bench/benchmark` and the scorer `roundhouse_bench/verdict` for Inspect."""

from __future__ import annotations

import asyncio
from collections import defaultdict
from collections.abc import Iterator
from statistics import fmean
from typing import Any

from inspect_ai import Epochs, Task, task
from inspect_ai.dataset import MemoryDataset, Sample
from inspect_ai.model import ChatMessageSystem, ChatMessageUser, GenerateConfig, ModelOutput
from inspect_ai.scorer import CORRECT, INCORRECT, Score, Target, accuracy, scorer, stderr
from inspect_ai.solver import TaskState

from ._benchmark import Benchmark, Problem
from ._errors import InfrastructureError
from ._judge import log_once
from ._pass_at import reported_k

_MESSAGES = {"system": ChatMessageSystem, "user": ChatMessageUser}
_FINISH_REASONS = {"max_tokens": "length", "model_length": "length", "content_filter": "content_filter"}
_METADATA = ("verdict", "passed_tests", "total", "scores", "points", "points_max", "joined", "patched")
_NO_REPLY = "Inspect ended the sample without a reply, as it does at its `--time-limit` or `--token-limit`"


@task
def benchmark(name: str, **options: Any) -> Task:
    """Asks for one reply to each problem in each epoch. The arguments are those of `Benchmark`."""
    judging = verdict(name, **options)
    problems: Benchmark = judging.benchmark

    reducers = [f"pass_at_{k}" for k in reported_k(problems.samples)]
    return Task(
        dataset=MemoryDataset([_sample(problem) for problem in problems], name=problems.name),
        scorer=judging,
        config=GenerateConfig(**problems.sampling),
        epochs=Epochs(problems.samples, reducers) if problems.samples > 1 else None,
        early_stopping=_ReportKeeper(judging),
        metadata={"notes": problems.notes},
    )


@scorer(metrics=[accuracy(), stderr()])
def verdict(name: str, **options: Any) -> VerdictScorer:
    """Judges the model's last reply on the problem with the sample's id. The arguments are those of `Benchmark`."""
    return VerdictScorer(Benchmark(name, **options))


class VerdictScorer:
    """The scorer of one benchmark. It raises if there is no verdict, which Inspect records as the sample's error."""

    def __init__(self, benchmark: Benchmark) -> None:
        self.benchmark = benchmark
        self.judged_count = 0

    async def __call__(self, state: TaskState, target: Target) -> Score:
        output = state.output
        stop_reason = output.stop_reason if output.choices else "unknown"
        if output.choices and stop_reason == "unknown":
            log_once("a reply ended for an unknown reason; if the server failed, the score is too low")

        reply = output.completion
        finish_reason = _FINISH_REASONS.get(stop_reason, "stop")
        explanation = None if output.choices else _NO_REPLY

        # As in a run, a full context is the model's failure only if its own replies have filled it.
        if stop_reason == "model_length" and _is_server_error(output):
            if not _has_earlier_reply(state):
                raise InfrastructureError(
                    f"the model server refused the prompt: {output.completion}\n"
                    "hint: give the model a larger context, or lower `--max-tokens` if you have set it"
                )

            reply = None
            # With `length`, the report would advise a higher limit of tokens.
            finish_reason = "stop"
            explanation = f"the conversation outgrew the model's context: {output.completion}"

        result = await self.benchmark.ajudge(state.sample_id, reply, finish_reason)
        self.judged_count += 1

        return Score(
            value=CORRECT if result.passed else INCORRECT,
            answer=result.program,
            explanation=explanation or result.explanation,
            metadata={key: getattr(result, key) for key in _METADATA},
        )


class _ReportKeeper:
    """Puts the report into the log. It stops nothing: early stopping is a task's only way to act at its end."""

    def __init__(self, judging: VerdictScorer) -> None:
        self._judging = judging
        self._benchmark = judging.benchmark
        # By id and epoch. Unlike the judge, this also gets the scores that a retry takes from the earlier log.
        self._scores: dict[tuple[str | int, int], Score] = {}

    async def start_task(self, task: Any, samples: Any, epochs: int) -> str:
        self._scores.clear()
        if epochs > 1 and task.model_generate_config.temperature is None and self._is_greedy():
            log_once(f"at temperature 0, all epochs are nearly the same; use `-T samples={epochs}` instead")
        return "roundhouse_bench"

    async def schedule_sample(self, id: str | int, epoch: int) -> None:
        pass

    async def complete_sample(self, id: str | int, epoch: int, scores: Any) -> None:
        if "verdict" in scores:
            self._scores[id, epoch] = scores["verdict"].score

    async def complete_task(self) -> dict[str, Any]:
        report = await asyncio.get_running_loop().run_in_executor(None, self._benchmark.report)
        for warning in self._warnings():
            log_once(warning)
            report = f"warning: {warning}\n{report}"
        return {"report": report, "points": self._mean_points()}

    def _warnings(self) -> Iterator[str]:
        total = len(self._scores)
        if self._judging.judged_count != total:
            yield (
                f"this log has {total} scores, but Roundhouse's report covers {self._judging.judged_count}, "
                "as happens after a retry; use Inspect's metrics"
            )

        unanswered = sum(score.explanation == _NO_REPLY for score in self._scores.values())
        if unanswered:
            yield f"{unanswered} of {total} samples failed because {_NO_REPLY}"

    def _mean_points(self) -> float | None:
        """Returns the mean share of the points, as a run computes it, or `None` if no problem has points."""
        if not any(score.metadata.get("points_max") for score in self._scores.values()):
            return None

        shares = defaultdict(list)
        for (id, _), score in self._scores.items():
            points_max = score.metadata.get("points_max")
            shares[id].append(score.metadata["points"] / points_max if points_max else score.value == CORRECT)
        return fmean(map(fmean, shares.values()))

    def _is_greedy(self) -> bool:
        return self._benchmark.sampling.get("temperature") == 0


def _is_server_error(output: ModelOutput) -> bool:
    """Whether Inspect has made this output from the server's error.

    A reply that filled the context has the same stop reason, but comes with a usage or an id. Few providers set `error`.
    """
    has_tokens = output.usage is not None and output.usage.output_tokens > 0
    has_id = bool(getattr(output, "response_id", None))
    return bool(output.error) or not (has_tokens or has_id)


def _has_earlier_reply(state: TaskState) -> bool:
    replies = (message for message in state.messages if message.role == "assistant" and message.source == "generate")
    return any(reply.id != state.output.message.id for reply in replies)


def _sample(problem: Problem) -> Sample:
    messages = [_MESSAGES[message["role"]](content=message["content"]) for message in problem.messages]
    return Sample(id=problem.id, input=messages)
