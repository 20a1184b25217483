"""Judges a model's answers on the rows of benchmarks, through `POST /judge`."""

from __future__ import annotations

import asyncio
import logging
import os
import sys
import threading
import warnings
from collections.abc import Hashable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, fields
from functools import lru_cache, partial
from operator import itemgetter
from typing import TYPE_CHECKING, Any, Literal, overload

from ._client import ServiceClient
from ._errors import InfrastructureError, InvalidRequestError, JudgeError
from ._rows import SharedRow
from ._service import ServiceSettings
from ._threads import Call

if TYPE_CHECKING:
    Row = Mapping[str, Any] | str
    Pairs = Iterable[tuple[Row, str] | tuple[Row, str, Mapping[str, Any]]]

# Two requests for each core keep the sandboxes busy. A remote service is assumed to have this many cores.
REQUESTS_PER_SLOT = 2
REMOTE_SLOTS = 32


@lru_cache
def log_once(warning: str) -> None:
    logging.getLogger(__name__).warning("%s", warning)


@dataclass(frozen=True)
class JudgeResult:
    """The verdict on one answer, with the keys of the reply in docs/reference/service.md. It is true if it passed."""

    passed: bool
    verdict: str
    passed_tests: int
    total: int
    first_failed: int | None
    scores: dict[str, bool]
    benchmark: str
    source_id: str
    joined: bool
    tests: list[dict[str, Any]] = field(repr=False)
    program: str | None = field(repr=False)
    patched: list[str] = field(repr=False)
    warnings: list[str] = field(repr=False)
    points: float | None = None
    points_max: float | None = None

    @property
    def uncopied(self) -> str | None:
        """A value that could not be copied between program and tests, if that may be why a test failed."""
        return next((test["uncopied"] for test in self.tests if "uncopied" in test), None)

    def __bool__(self) -> bool:
        return self.passed


_result_fields = itemgetter(*(key.name for key in fields(JudgeResult) if key.default is not None))


class Judge(ServiceClient):
    """Judges answers by the rules of a run. It works from threads, after a fork and after pickling.

    Args:
        url: The address of a running `worker judge --listen`, or a list of them: each answer then goes to the
            working host with the least load. Without it, the judge starts a child process.
        credential: The secret of those services; by default the variable ROUNDHOUSE_JUDGE_CREDENTIAL.
        slots: How many programs run at once; by default all cores, or 32 for each `url`.
        python: The interpreter that runs the programs; by default the current one.
        flags: More flags of `worker judge`, such as `["--allow-weak-isolation"]`.
        timeout: The seconds that one answer may take, including its wait for a core and all retries.
    """

    def __init__(
        self,
        url: str | Sequence[str] | None = None,
        *,
        credential: str | None = None,
        slots: int | None = None,
        python: str | os.PathLike[str] | None = None,
        flags: Sequence[str] = (),
        timeout: float = 3600,
    ) -> None:
        if not 0 < timeout < float("inf") or (slots is not None and slots < 1):
            raise InvalidRequestError("`timeout` and `slots` must be finite numbers above 0")
        if isinstance(flags, str):
            raise InvalidRequestError("`flags` must be a list of strings")
        if url is not None and not isinstance(url, str):
            if not isinstance(url, Sequence) or not url or not all(isinstance(it, str) for it in url):
                raise InvalidRequestError("`url` must be a string, or a list of one or more strings")
            url = tuple(dict.fromkeys(url))
        if url is None:
            python = os.fspath(python or sys.executable)
            # Before Python 3.11, `sys.executable` may contain `..`, which a sandbox cannot follow.
            python = os.path.abspath(python) if os.sep in python else python
            flags = [f"--python={python}", *([f"--slots={slots}"] if slots else []), *flags]
        elif python or flags:
            raise InvalidRequestError("`python` and `flags` do not apply to a service at a `url`")
        else:
            credential = credential or os.environ.get("ROUNDHOUSE_JUDGE_CREDENTIAL")
        hosts = len(url) if isinstance(url, tuple) else 1
        slots = slots or (REMOTE_SLOTS * hosts if url else os.cpu_count() or 1)
        self.__setstate__(
            (ServiceSettings(url, credential, tuple(flags), slots * REQUESTS_PER_SLOT), timeout)
        )

    def judge(self, row: Row, answer: str, **options: Any) -> JudgeResult:
        """Judges a model's whole answer on a row of a benchmark.

        `options` are the fields of `POST /judge`, such as `benchmark="humaneval"` or `time_limit="2s"`.

        Raises:
            InvalidRequestError: The row or an option is invalid.
            InfrastructureError: No verdict was possible within the timeout.
        """
        return self._judge(SharedRow(row, options), answer, None)

    @overload
    def judge_many(
        self, pairs: Pairs, *, return_errors: Literal[False] = False, **options: Any
    ) -> list[JudgeResult]: ...
    @overload
    def judge_many(
        self, pairs: Pairs, *, return_errors: bool, **options: Any
    ) -> list[JudgeResult | JudgeError]: ...
    def judge_many(self, pairs: Pairs, *, return_errors: bool = False, **options: Any) -> list[Any]:
        """Judges `(row, answer)` pairs on all cores, and returns their results in the same order.

        A third item of a pair has options for that answer alone. The first error stops all other answers and
        is raised. With `return_errors`, each error takes the place of its result instead.
        """
        pairs = list(pairs)
        if len(pairs) == 1 and not return_errors:
            # Switching threads would double the overhead.
            row, answer, *own = pairs[0]
            return [self._judge(SharedRow(row, {**options, **dict(*own)}), answer, None)]
        return self._service.threads.call_all(self._calls(pairs, options, return_errors))

    async def ajudge(self, row: Row, answer: str, **options: Any) -> JudgeResult:
        """Like `judge`. Cancelling the task stops the program."""
        return (await self.ajudge_many([(row, answer, options)]))[0]

    @overload
    async def ajudge_many(
        self, pairs: Pairs, *, return_errors: Literal[False] = False, **options: Any
    ) -> list[JudgeResult]: ...
    @overload
    async def ajudge_many(
        self, pairs: Pairs, *, return_errors: bool, **options: Any
    ) -> list[JudgeResult | JudgeError]: ...
    async def ajudge_many(self, pairs: Pairs, *, return_errors: bool = False, **options: Any) -> list[Any]:
        """Like `judge_many`. Cancelling the task stops the programs."""
        return await self._service.threads.acall_all(self._calls(pairs, options, return_errors))

    def __enter__(self) -> Judge:  # noqa: PYI034 - Python 3.8 has no `Self`
        """Starts or contacts the service, so that a failure shows before the first answer."""
        self._service.request("GET", "/v1/ping", b"", self._start_call(None))
        return self

    async def __aenter__(self) -> Judge:  # noqa: PYI034
        await self._service.threads.acall_all([lambda _: self.__enter__()])
        return self

    async def __aexit__(self, *_: object) -> None:
        await asyncio.get_running_loop().run_in_executor(None, self.close)

    def _calls(
        self, pairs: Pairs, options: Mapping[str, Any], return_errors: bool
    ) -> Iterator[Call[JudgeResult | JudgeError]]:
        """Yields a call for each pair. A row's JSON is freed as soon as its last answer has a verdict."""
        items = list(pairs)
        is_batch = len(items) > 1

        def judge(index: int, row: SharedRow, answer: str, cancelled: threading.Event) -> JudgeResult | JudgeError:
            try:
                return self._judge(row, answer, cancelled)
            except JudgeError as error:
                error._index = index
                if is_batch:
                    error.args = (f"answer at index {index}: {error}",)
                if return_errors:
                    return error
                raise

        rows: dict[Hashable, SharedRow] = {}
        for index, (row, answer, *own) in enumerate(items):
            chosen = {**options, **dict(*own)}
            shared = rows.setdefault(SharedRow.key(row, chosen), SharedRow(row, chosen))
            yield partial(judge, index, shared, answer)

    def _judge(self, row: SharedRow, answer: str, cancelled: threading.Event | None) -> JudgeResult:
        reply = self._service.request("POST", "/judge", row.request(answer), self._start_call(cancelled))
        try:
            result = JudgeResult(*_result_fields(reply), *map(reply.get, ("points", "points_max")))
        except (KeyError, TypeError):
            raise InfrastructureError(f"the service's reply is not a verdict: {reply!s:.200}") from None
        for warning in result.warnings:
            if warning in reply.get("answer_warnings", ()):
                # A filter can turn `warnings.warn` into an error, which an answer must not be able to cause.
                log_once(warning)
            else:
                warnings.warn(warning, RuntimeWarning, stacklevel=1)
        return result
