"""Runs commands, servers and plain scripts in one directory, and takes their CPU time."""

from __future__ import annotations

import html
import os
import re
import subprocess
import sys
import time
import urllib.request
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

from .cases import Case
from .clock import ChildClock

HERE = Path(__file__).resolve().parent
PACKAGE_PARENT = HERE.parents[2] / "deploy/python"
START_SECONDS_MAX = 60
WAIT_SECONDS_MAX = 900
SHOWN_CHARACTERS_MAX = 2000
URL = r"http://127\.0\.0\.1:\S+"


class Place:
    def __init__(self, programs: Path, directory: Path, clock: ChildClock, facts: dict[str, object]) -> None:
        self.programs = programs
        self.directory = directory
        self.clock = clock
        self.facts = facts
        # The user's keys, proxies and settings stay out.
        self.environment = {
            "PATH": os.environ["PATH"],
            "HOME": str(directory),
            "PYTHONPATH": str(PACKAGE_PARENT),
            "PYTHONDONTWRITEBYTECODE": "1",
            "HF_HUB_OFFLINE": "1",
            "ROUNDHOUSE_LANG": "en",
            "ROUNDHOUSE_LANGUAGES": "python3",
            "ROUNDHOUSE_OUTPUT_DIR": "runs",
            "ROUNDHOUSE_PROGRAMS": str(programs),
            "ROUNDHOUSE_PYTHON": sys.executable,
        }

    def time_case(self, case: Case) -> float:
        """Returns the CPU seconds of a case, with those of the servers. Exits if the case has not done its job."""
        kind, *arguments = self.fill(case.command).split()
        if kind in ("page", "reload"):
            seconds, output = self.visit(arguments[0], visits=2 if kind == "reload" else 1)
        elif kind == "call":
            seconds, output = self.execute([sys.executable, HERE / "calls.py", *arguments], self.environment)
        else:
            command = [str(self.programs / "coordinator"), kind, *arguments]
            seconds, output = self.execute(command, self.environment, case.status)

        if case.writes:
            written = self.directory.glob(self.fill(case.writes))
            output = "\n".join(path.read_text(errors="replace") for path in written)
        proof = self.fill(case.proof)
        found = len(re.findall(proof, output, re.MULTILINE))
        wanted = int(str(self.facts[case.times]))
        if found < wanted:
            ending = output[-SHOWN_CHARACTERS_MAX:]
            sys.exit(f"{ending}\nerror: `{case.name}` shows `{proof}` {found} times; expected {wanted}")
        return seconds

    def time_plain(self, job: str) -> float:
        seconds, _ = self.execute([sys.executable, "-I", "-S", HERE / "plain.py", *self.fill(job).split()], {})
        return seconds

    def fill(self, template: str) -> str:
        """Puts in the facts, and the directories of the `first` and the `last` run."""
        summaries = sorted(self.directory.glob("runs/*/*/summary.json"))
        runs = [str(path.parent.relative_to(self.directory)) for path in summaries] or [""]
        return template.format(first=runs[0], last=runs[-1], **self.facts)

    def execute(self, command: Sequence[str | Path], env: dict[str, str], status: int = 0) -> tuple[float, str]:
        before = self.clock.seconds()
        ran = subprocess.run(
            command, cwd=self.directory, env=env, input=b"", capture_output=True, timeout=WAIT_SECONDS_MAX, check=False
        )
        seconds = self.clock.seconds() - before

        output = (ran.stdout + ran.stderr).decode(errors="replace")
        if ran.returncode != status:
            sys.exit(f"{output[-SHOWN_CHARACTERS_MAX:]}\nerror: {ran.args} ended with status {ran.returncode}")
        return seconds, output

    def visit(self, path: str, visits: int) -> tuple[float, str]:
        """Times the last visit. A first visit includes the viewer's start, because it loads runs in advance."""
        browser = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        readings = [self.clock.seconds()]
        with self.server("coordinator view runs", URL) as link:
            for _ in range(visits):
                with browser.open(link.rstrip("/") + path, timeout=WAIT_SECONDS_MAX) as reply:
                    page = reply.read().decode()
                readings.append(self.clock.seconds())
        return readings[-1] - readings[-2], html.unescape(page)

    @contextmanager
    def cluster(self) -> Iterator[None]:
        join = f"worker join --role gen,eval --slots 8 --data-dir worker --endpoint lab={self.facts['model_url']}"
        with self.server("coordinator start --listen 127.0.0.1:0 --data-dir state", URL) as address:
            self.environment["ROUNDHOUSE_COORDINATOR"] = address
            with self.server(join, "joined"):
                yield

    @contextmanager
    def server(self, command: str, ready_pattern: str) -> Iterator[str]:
        """Runs a program in the background, and yields the first match of `ready_pattern` in its output."""
        program, *arguments = command.split()
        log_path = self.directory / f"{arguments[0]}.log"
        with log_path.open("w") as log:
            child = subprocess.Popen(
                [self.programs / program, *arguments], cwd=self.directory, env=self.environment, stdout=log, stderr=log
            )

        try:
            deadline = time.monotonic() + START_SECONDS_MAX
            while not (ready := re.search(ready_pattern, log_path.read_text())):
                if child.poll() is not None or time.monotonic() > deadline:
                    sys.exit(f"{log_path.read_text()}\nerror: `{command}` did not start")
                time.sleep(0.01)
            yield ready[0]
        finally:
            child.kill()
            child.wait()
