"""Runs batches of calls on a pool of threads, and survives a Ctrl-C at any point.

`concurrent.futures` does not: an interrupt can leave the lock of a future held, or a new thread unregistered, and the
interpreter then waits for that thread at exit for ever. Here, a caller shares only locks and queues that are written
in C with the threads, and nothing waits for them at exit.
"""

from __future__ import annotations

import _thread
import asyncio
import threading
from collections.abc import Iterable
from contextlib import suppress
from functools import partial
from queue import Empty, SimpleQueue
from typing import Any, Callable, NamedTuple, TypeVar

# A wait for a lock misses a Ctrl-C that arrives just before it begins, so a batch wakes up this often.
INTERRUPT_DELAY_MAX_S = 1.0

_T = TypeVar("_T")
# A call takes the event that cancels it.
Call = Callable[[threading.Event], _T]


class ThreadPool:
    """Starts its threads as they are needed, and keeps them until the process ends."""

    def __init__(self, threads_max: int) -> None:
        self._tasks: SimpleQueue[Callable[[], None]] = SimpleQueue()
        self._lock = threading.Lock()
        self._unstarted = threads_max
        self._idle = 0  # It matters only until all threads have started.

    def call_all(self, calls: Iterable[Call[_T]]) -> list[_T]:
        """Returns the results in order. The first error stops all other calls, and is raised."""
        outcomes: SimpleQueue[_Outcome] = SimpleQueue()
        batch = _Batch(outcomes.put)
        try:
            self._submit(batch, calls)
            while batch.pending:
                batch.record(_wait_for(outcomes))
            return batch.results
        finally:
            batch.cancelled.set()

    async def acall_all(self, calls: Iterable[Call[_T]]) -> list[_T]:
        """Like `call_all`. Cancelling the task stops the calls."""
        loop = asyncio.get_running_loop()
        outcomes: asyncio.Queue[_Outcome] = asyncio.Queue()

        def report(outcome: _Outcome) -> None:
            # The loop may be closed before a cancelled call ends.
            with suppress(RuntimeError):
                loop.call_soon_threadsafe(outcomes.put_nowait, outcome)

        batch = _Batch(report)
        try:
            self._submit(batch, calls)
            while batch.pending:
                batch.record(await outcomes.get())
            return batch.results
        finally:
            batch.cancelled.set()

    def _submit(self, batch: _Batch, calls: Iterable[Call[Any]]) -> None:
        # In this order, an interrupt may leave a spare thread, but never a task without one.
        for call in calls:
            self._reserve_thread()
            self._tasks.put(batch.add(call))

    def _reserve_thread(self) -> None:
        with self._lock:
            if self._idle:
                self._idle -= 1
            elif self._unstarted:
                # `Thread.start` waits on a condition, which can turn an interrupt into a `RuntimeError`.
                _thread.start_new_thread(self._work, ())
                self._unstarted -= 1

    def _work(self) -> None:
        while True:
            # A variable would keep the task's row in memory while the thread is idle.
            self._tasks.get()()
            with self._lock:
                self._idle += 1


class _Outcome(NamedTuple):
    position: int
    result: Any = None
    error: BaseException | None = None


class _Batch:
    """The results of one caller. The threads pass their outcomes to `report`, and the caller records them."""

    def __init__(self, report: Callable[[_Outcome], None]) -> None:
        self._report = report
        self.cancelled = threading.Event()
        self.results: list[Any] = []
        self.pending = 0

    def add(self, call: Call[Any]) -> Callable[[], None]:
        """Returns the task that makes the call."""
        position = len(self.results)
        self.results.append(None)
        self.pending += 1
        return partial(self._run, position, call)

    def record(self, outcome: _Outcome) -> None:
        """Stores a call's result, or raises its error."""
        if outcome.error is not None:
            raise outcome.error
        self.results[outcome.position] = outcome.result
        self.pending -= 1

    def _run(self, position: int, call: Call[Any]) -> None:
        if self.cancelled.is_set():
            return
        try:
            self._report(_Outcome(position, result=call(self.cancelled)))
        except BaseException as error:  # noqa: BLE001 - the caller raises it
            self._report(_Outcome(position, error=error))


def _wait_for(outcomes: SimpleQueue[_Outcome]) -> _Outcome:
    while True:
        with suppress(Empty):
            return outcomes.get(timeout=INTERRUPT_DELAY_MAX_S)
