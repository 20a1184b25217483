"""The services that this process uses: starts and restarts them, repeats failed requests, and handles forks.

All judges with equal settings share one `Service`. So a pool that unpickles a judge for every task still starts
only one child process in each of its processes.
"""

from __future__ import annotations

import atexit
import json
import os
import threading
import time
import warnings
import weakref
from collections import Counter
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Any, Callable

from ._child import ChildService
from ._errors import InfrastructureError, InvalidRequestError
from ._hosts import Host, least_loaded, usable
from ._http import WAKE_INTERVAL_S, Check, ConnectionLost, Endpoint, Unresponsive, is_transient
from ._rows import RowRequest
from ._threads import ThreadPool

# How often a request is sent if the service fails. A busy service (504) is tried until the call's timeout.
ATTEMPTS_MAX = 3
RETRY_PAUSE_S = 0.5
# The statuses of a host that refuses every request, such as for a wrong credential or path.
REFUSALS = (401, 403, 404, 405, 421)
# The statuses of a proxy whose service is down. 502 also stands for a lost connection.
OUTAGES = (502, 503)

_services: dict[ServiceSettings, Service] = {}
# Guards `_services` and the start of a child. A fork waits for it, so that it copies no half-started child.
_lock = threading.RLock()


@dataclass(frozen=True)
class ServiceSettings:
    """The addresses of remote services, or the flags of a local one."""

    url: str | tuple[str, ...] | None
    credential: str | None = field(repr=False)
    flags: tuple[str, ...]
    concurrency: int

    def start_child(self, check: Check) -> ChildService:
        return ChildService(self.flags, check)


class Service:
    """Remote services or a child process, with the threads that send concurrent requests to them."""

    def __init__(self, settings: ServiceSettings) -> None:
        self._settings = settings
        url, credential = settings.url, settings.credential
        self._remote = Endpoint(url, credential) if isinstance(url, str) else None
        self._hosts = [Host.shared(it, credential) for it in url] if isinstance(url, tuple) else []
        self._child: ChildService | None = None
        self._users: weakref.WeakSet[object] = weakref.WeakSet()
        self.threads = ThreadPool(settings.concurrency)

    @staticmethod
    def acquire(settings: ServiceSettings, user: object) -> Service:
        """Returns the service with these settings. A child process starts only with the first request."""
        with _lock:
            if settings not in _services:
                _services[settings] = Service(settings)
            _services[settings]._users.add(user)
            return _services[settings]

    def release(self, user: object) -> None:
        """Stops the child process if `user` was the last user."""
        with _lock:
            self._users.discard(user)
            if not self._users:
                self._disconnect()

    @property
    def child(self) -> ChildService | None:
        """The child process, if it is running."""
        child = self._child
        return child if child and child.is_alive() else None

    def request(self, method: str, path: str, body: bytes | RowRequest, check: Check) -> Any:
        """Returns the JSON of a successful reply."""

        def send(endpoint: Endpoint) -> tuple[int, bytes]:
            if isinstance(body, RowRequest):
                return body.send(endpoint, check)
            return endpoint.request(method, path, body, check)

        if self._hosts:
            return self._request_from_any_host(send, check)
        failures = 0
        while True:
            check()
            endpoint = self._remote or self._running_child(check).endpoint
            try:
                status, content = send(endpoint)
                if status == 200:
                    return json.loads(content)
            except (ConnectionLost, ValueError) as error:
                status, cause = 500, str(error)
                # A dying child closes its port before `is_alive` notices.
                if isinstance(error, Unresponsive) or isinstance(error.__cause__, ConnectionRefusedError):
                    self._abandon(endpoint)
            else:
                cause = _message_of(status, content)
                if not is_transient(status):
                    raise _refusal(cause, content)
            failures += status not in (429, 504)
            if failures == ATTEMPTS_MAX:
                raise InfrastructureError(f"the judge at {endpoint.url} failed {failures} times: {cause}")
            time.sleep(RETRY_PAUSE_S)

    def _request_from_any_host(self, send: Callable[[Endpoint], tuple[int, bytes]], check: Check) -> Any:
        """A failure uses up an attempt only if the request has failed on every usable host."""
        failures = 0
        tries: Counter[Host] = Counter()
        causes: dict[Host, str] = {}
        refused: set[Host] = set()
        while True:
            check()
            with least_loaded(self._hosts, tries) as host:
                sent_at = time.monotonic()
                try:
                    status, content = send(host.endpoint)
                    cause = "" if status == 200 else _message_of(status, content)
                except ConnectionLost as error:
                    status, cause = 502, str(error)
                if status in (200, *REFUSALS, *OUTAGES):
                    host.report(sent_at, None if status == 200 else cause)
            if status == 200:
                try:
                    return json.loads(content)
                except ValueError as error:
                    cause = str(error)
            elif status in REFUSALS:
                refused.add(host)
            elif not is_transient(status):
                raise _refusal(cause, content)
            tries[host] += 1
            candidates = usable(self._hosts)
            if status not in (429, 504):
                causes[host] = cause
                failures += all(it in causes for it in candidates)
            is_refused = refused.issuperset(self._hosts)
            if is_refused or failures == ATTEMPTS_MAX:
                lines = "".join(f"\n{it.endpoint.url}: {causes.get(it, it.cause)}" for it in self._hosts)
                raise (InvalidRequestError if is_refused else InfrastructureError)(f"every judge failed:{lines}")
            if all(it in tries for it in candidates):
                time.sleep(RETRY_PAUSE_S)

    def _running_child(self, check: Check) -> ChildService:
        child = self.child
        if child:
            return child
        while not _lock.acquire(timeout=WAKE_INTERVAL_S):
            check()
        try:
            check()
            if self._child and self._child.is_alive():
                return self._child
            self._disconnect()
            child = self._child = self._settings.start_child(check)
        except OSError as error:
            raise InfrastructureError(f"the judge did not start: {error}") from error
        finally:
            _lock.release()
        if child.warning:
            warnings.warn(child.warning, RuntimeWarning, stacklevel=1)
        return child

    def _abandon(self, endpoint: Endpoint) -> None:
        """Kills a child that no longer answers, unless another thread has replaced it already."""
        with _lock:
            if self._child and self._child.endpoint is endpoint:
                self._child.kill()
                self._disconnect()

    def _disconnect(self) -> None:
        self._close_idle()
        child, self._child = self._child, None
        if child:
            child.stop()

    def _close_idle(self) -> None:
        endpoint = self._child.endpoint if self._child else self._remote
        if endpoint:
            endpoint.close_idle()
        for host in self._hosts:
            host.endpoint.close_idle()


def _message_of(status: int, content: bytes) -> str:
    try:
        return str(json.loads(content)["detail"])
    except (ValueError, KeyError, TypeError):
        return f"status {status}: {content[:200]!r}"


def _refusal(message: str, content: bytes) -> InvalidRequestError:
    error = InvalidRequestError(message)
    with suppress(ValueError, KeyError, TypeError):
        error._field = json.loads(content)["field"]
    return error


def _after_fork() -> None:
    """Lets a fork use its parent's services, with connections and threads of its own."""
    global _lock
    _lock = threading.RLock()
    for settings, service in _services.items():
        service._close_idle()
        service.threads = ThreadPool(settings.concurrency)


@atexit.register
def _stop_all() -> None:
    for service in list(_services.values()):
        service._disconnect()


os.register_at_fork(
    before=lambda: _lock.acquire(), after_in_parent=lambda: _lock.release(), after_in_child=_after_fork
)
