"""Observes the services that the tests start."""

import time
from contextlib import suppress
from pathlib import Path

WAIT_MAX_S = 120


def wait_until(holds):
    end = time.monotonic() + WAIT_MAX_S
    while not holds():
        assert time.monotonic() < end, "the condition never held"
        time.sleep(0.01)


def pid_of(judge):
    return judge._service._child._process.pid


def programs_of(judge):
    return judge._service.request("GET", "/status", b"", lambda: None)["programs"]


def is_alive(pid):
    with suppress(FileNotFoundError, ProcessLookupError):
        return Path(f"/proc/{pid}/stat").read_text().rpartition(") ")[2][0] != "Z"
    return False
