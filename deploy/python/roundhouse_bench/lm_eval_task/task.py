"""A task of lm-evaluation-harness for any benchmark. Its metadata `roundhouse` has the arguments of `Benchmark`."""

from __future__ import annotations

from typing import Any

import datasets
from lm_eval.api.metrics import mean
from lm_eval.api.task import ConfigurableTask

from .._benchmark import Benchmark
from .._errors import InvalidRequestError
from .._judge import log_once
from .._pass_at import pass_at, reported_k

_SAME_SEED = (
    "all samples of each problem are the same, so pass@k is too low; "
    "the harness sends a server one seed for all of them, unless you add `--gen_kwargs seed=None`"
)


class BenchmarkTask(ConfigurableTask):
    """Asks a chat model for `samples` replies to each problem, and reports pass@k."""

    def __init__(self, config: dict[str, Any]) -> None:
        arguments = config["metadata"].get("roundhouse")
        if not isinstance(arguments, dict) or "name" not in arguments:
            raise InvalidRequestError(
                'no benchmark given\nhint: add `--metadata \'{"roundhouse": {"name": "humaneval"}}\'`'
            )
        self._benchmark = Benchmark(**arguments)

        sampling = dict(self._benchmark.sampling)
        if "temperature" not in sampling:
            raise InvalidRequestError(
                "the harness cannot leave out the temperature, and would send 0\n"
                'hint: add the model\'s default to the metadata, such as `"temperature": 1`'
            )
        if "max_tokens" not in sampling:
            raise InvalidRequestError(
                "the harness needs a token limit, and an answer that it cuts off counts as wrong\n"
                'hint: add one that suits the model to the metadata, such as `"max_tokens": 32768`'
            )

        sampling["max_gen_toks"] = sampling.pop("max_tokens")
        defaults = {
            "task_alias": self._benchmark.name,
            "output_type": "generate_until",
            "test_split": "test",
            "description": "system",
            "doc_to_text": "user",
            "doc_to_target": "id",
            "num_fewshot": 0,
            "repeats": self._benchmark.samples,
            "generation_kwargs": {**sampling, "until": [], "do_sample": sampling["temperature"] != 0},
            "metric_list": [],
        }
        given = {key: value for key, value in config.items() if key != "class"}
        super().__init__(config={**defaults, **given})

        self.config.metadata["notes"] = self._benchmark.notes
        self._metrics = {f"pass@{k}": k for k in reported_k(self.config.repeats)}

    def download(self, *_: Any, **__: Any) -> None:
        rows = []
        for problem in self._benchmark:
            contents = {message["role"]: message["content"] for message in problem.messages}
            rows.append({"id": problem.id, "system": "", **contents})
        self.dataset = {"test": datasets.Dataset.from_list(rows)}

    def build_all_requests(self, **settings: Any) -> None:
        if not settings.get("apply_chat_template"):
            raise InvalidRequestError("the prompts are for chat models\nhint: add `--apply_chat_template`")
        if settings.get("cache_requests"):
            log_once("`--cache_requests` is ignored, since it would give every benchmark the same prompts")
        super().build_all_requests(**{**settings, "cache_requests": False})

    def override_metric(self, metric_name: str) -> None:
        """Turns judging off, for `--predict_only`."""
        super().override_metric(metric_name)
        self._metrics = {}

    def apply_filters(self) -> None:
        """Judges all replies here, because the harness processes results one at a time."""
        if not self._metrics:
            super().apply_filters()
            return

        # With several processes, the harness pads the last problem with further replies.
        replies = {request.doc["id"]: request.resps[: request.repeats] for request in self.instances}
        if self.config.repeats > 1 and all(len(set(texts)) == 1 for texts in replies.values()):
            log_once(_SAME_SEED)

        results = self._benchmark.judge_many((id, text) for id, texts in replies.items() for text in texts)
        verdicts = ({"passed": result.passed, "explanation": result.explanation} for result in results)
        for request in self.instances:
            request.filtered_resps["none"] = [next(verdicts) for _ in replies[request.doc["id"]]]

        self.config.metadata["report"] = self._benchmark.report()

    def process_results(self, doc: dict[str, str], results: list[list[dict[str, Any]]]) -> dict[str, float]:
        [verdicts] = results
        return {name: pass_at(k, [verdict["passed"] for verdict in verdicts]) for name, k in self._metrics.items()}

    def aggregation(self) -> dict[str, Any]:
        return dict.fromkeys(self._metrics, mean)

    def higher_is_better(self) -> dict[str, bool]:
        return dict.fromkeys(self._metrics, True)
