"""Lists a benchmark's problems and judges replies to them, through a child process that holds the tests."""

from __future__ import annotations

import atexit
import json
import os
import sys
import threading
import uuid
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, fields
from functools import partial
from typing import Any

from ._child import BenchmarkChild
from ._client import ServiceClient
from ._errors import InvalidRequestError, JudgeError
from ._http import Check
from ._judge import REQUESTS_PER_SLOT, JudgeResult
from ._service import ServiceSettings


@dataclass(frozen=True)
class Problem:
    """A problem's id, and the messages that a run sends for it, each with `role` and `content`."""

    id: str
    messages: list[dict[str, str]]


@dataclass(frozen=True)
class BenchmarkResult(JudgeResult):
    """The verdict on one reply. `cause` says in one line why it failed."""

    cause: str | None = None

    @property
    def explanation(self) -> str:
        """The verdict and its cause, followed by any reasons to doubt it."""
        verdict = self.verdict
        if self.first_failed:
            verdict += f" in test {self.first_failed} of {self.total}"
        if self.cause:
            verdict += f": {self.cause}"
        if self.points_max is not None:
            verdict += f" ({self.points:g} of {self.points_max:g} points)"

        lines = [verdict, *self.warnings]
        if self.uncopied:
            lines.append(f"The program may be right, since this value could not be copied: {self.uncopied}")
        return "\n".join(lines)


@dataclass(frozen=True)
class _BenchmarkSettings(ServiceSettings):
    directory: str
    # Benchmarks share no service, so that each reads today's files and reports only its own replies.
    owner: uuid.UUID

    def start_child(self, check: Check) -> BenchmarkChild:
        return BenchmarkChild(self.flags, check, self.directory)


class Benchmark(ServiceClient):
    """A benchmark with the prompts and the rules of `coordinator run`. Iterating over it yields its problems.

    Args:
        name: A built-in `NAME[:VARIANT]`, a benchmark's directory, a contest, or a file of problems.
        slots: How many programs run at once; by default all cores.
        timeout: The seconds that loading the data, or judging one reply, may take.
        options: Flags of `coordinator run`, such as `language="cpp"`, `subset=50` or `skip_unsupported=True`.

    Attributes:
        ids: The ids of the problems.
        samples: The option `samples`, which is 1 by default.
        sampling: The `temperature` and `top_p` that a run would send, and the option `max_tokens` if it is given.
        notes: What a run prints before it starts, such as its departures from the protocol.
    """

    def __init__(
        self, name: str | os.PathLike[str], *, slots: int | None = None, timeout: float = 3600, **options: Any
    ) -> None:
        if not 0 < timeout < float("inf") or (slots is not None and slots < 1):
            raise InvalidRequestError("`timeout` and `slots` must be finite numbers above 0")

        self.name = os.fspath(name)
        slots = slots or os.cpu_count() or 1
        own = {"name": self.name, "slots": slots, "parent_python": os.path.abspath(sys.executable)}
        flags = tuple(_flags({**options, **own}))
        settings = _BenchmarkSettings(None, None, flags, slots * REQUESTS_PER_SLOT, os.getcwd(), uuid.uuid4())
        self.__setstate__((settings, timeout))

        description = self._request(None, action="describe")
        self.ids: tuple[str, ...] = tuple(description["ids"])
        self.samples: int = description["samples"]
        self.sampling: dict[str, Any] = {
            key: value for key, value in description["sampling"].items() if value is not None
        }
        child = self._service.child
        self.notes = child.notes if isinstance(child, BenchmarkChild) else ""

        self._digest = description["digest"]
        self._numbers = {id: number for number, id in enumerate(self.ids)}
        if len(self._numbers) < len(self.ids):
            self.close()
            [(repeated, count)] = Counter(self.ids).most_common(1)
            raise InvalidRequestError(f"{count} problems have the id {repeated!r}; each needs its own")
        atexit.register(self.close)

    def __len__(self) -> int:
        return len(self.ids)

    def __iter__(self) -> Iterator[Problem]:
        for id in self.ids:
            messages = self._request(None, action="messages", digest=self._digest, problem=self._number(id))
            yield Problem(id, messages)

    def judge(self, id: str | int, reply: str | None, finish_reason: str = "stop") -> BenchmarkResult:
        """Judges a model's whole reply. `finish_reason` is `stop`, `length` or `content_filter`.

        Raises:
            InvalidRequestError: The id or the finish reason is unknown.
            InfrastructureError: No verdict was possible within the timeout.
        """
        return self._judge(id, reply, finish_reason, None)

    def judge_many(
        self, replies: Iterable[tuple[str | int, str | None] | tuple[str | int, str | None, str]]
    ) -> list[BenchmarkResult]:
        """Judges tuples of the arguments of `judge` on all cores, and returns the results in the same order."""
        return self._service.threads.call_all(
            partial(self._judge, item[0], item[1], item[2] if len(item) == 3 else "stop") for item in replies
        )

    async def ajudge(self, id: str | int, reply: str | None, finish_reason: str = "stop") -> BenchmarkResult:
        """Like `judge`. Cancelling the task stops the program."""
        results = await self._service.threads.acall_all([partial(self._judge, id, reply, finish_reason)])
        return results[0]

    def report(self) -> str:
        """Returns the scores and the warnings that a run would print for the replies judged so far."""
        return str(self._request(None, action="report")) if self._service.child else ""

    def close(self) -> None:
        """Prints the report to stderr, and ends the child process. Python's exit does this too."""
        atexit.unregister(self.close)
        try:
            report = self.report()
            if report:
                print(f"Roundhouse's report on {self.name}:\n{report}", end="", file=sys.stderr)
        except JudgeError as error:
            print(f"warning: Roundhouse has no report on {self.name}: {error}", file=sys.stderr)
        finally:
            super().close()

    def __enter__(self) -> Benchmark:  # noqa: PYI034 - Python 3.8 has no `Self`
        return self

    def __getstate__(self) -> Any:
        raise TypeError("a Benchmark cannot be pickled; use `judge_many`, which needs no further processes")

    def _number(self, id: str | int) -> int:
        if str(id) not in self._numbers:
            raise InvalidRequestError(f"no selected problem has the id {id!r}; the first has {self.ids[0]!r}")
        return self._numbers[str(id)]

    def _judge(
        self, id: str | int, reply: str | None, finish_reason: str, cancelled: threading.Event | None
    ) -> BenchmarkResult:
        if reply is not None and not isinstance(reply, str):
            raise InvalidRequestError(f"the reply must be a string, not a `{type(reply).__name__}`")

        result = self._request(
            cancelled,
            action="judge",
            digest=self._digest,
            problem=self._number(id),
            reply=reply or "",
            finish_reason=finish_reason,
        )
        return BenchmarkResult(*(result.get(key.name) for key in fields(BenchmarkResult)))

    def _request(self, cancelled: threading.Event | None, **request: Any) -> Any:
        # A reply that was cut off may end with half a character.
        body = json.dumps(request, ensure_ascii=False).encode(errors="replace")
        return self._service.request("POST", "/benchmark", body, self._start_call(cancelled))


def _flags(options: Mapping[str, Any]) -> Iterator[str]:
    for name, value in options.items():
        flag = "--" + name.replace("_", "-")
        if value is None or value is False:
            continue

        if value is True:
            yield flag
        elif not isinstance(value, (list, tuple)):
            yield f"{flag}={value}"
        elif not value:
            raise InvalidRequestError(f"`{name}` is an empty list")
        elif name == "problems":
            yield from (f"{flag}={path}" for path in value)
        else:
            yield f"{flag}={','.join(map(str, value))}"
