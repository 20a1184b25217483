"""What all clients of a service share: its lifetime, and the timeout of a call."""

from __future__ import annotations

import threading
import time

from ._errors import InfrastructureError, JudgeError
from ._http import Check
from ._service import Service, ServiceSettings


class ServiceClient:
    """One user of a service. A subclass begins with `__setstate__`."""

    def close(self) -> None:
        """Ends the calls in progress, and the child process unless another judge shares it."""
        self._is_closed = True
        self._service.release(self)

    def __exit__(self, *_: object) -> None:
        self.close()

    def __getstate__(self) -> tuple[ServiceSettings, float]:
        return self._settings, self._timeout

    def __setstate__(self, state: tuple[ServiceSettings, float]) -> None:
        self._settings, self._timeout = state
        self._is_closed = False
        self._service = Service.acquire(self._settings, self)

    def _start_call(self, cancelled: threading.Event | None) -> Check:
        """Starts the clock of a call, and returns the function that raises when the call must end."""
        end = time.monotonic() + self._timeout

        def check() -> None:
            if self._is_closed:
                raise JudgeError("the judge is closed")
            if cancelled and cancelled.is_set():
                raise JudgeError("the call was cancelled")
            if time.monotonic() > end:
                raise InfrastructureError(f"no verdict within the judge's `timeout` of {self._timeout:g} s")

        return check
