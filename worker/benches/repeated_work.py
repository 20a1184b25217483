"""Measures work that needs to be done only once, beside a plain script with a thread pool.

Usage: python3 worker/benches/repeated_work.py COORDINATOR [PART...]

The parts are `copies`, `ablation`, `memory` and `cpu`. The last one needs the package `openai` in this Python, and an idle
host, since it reads the CPU time of the whole host. The plain script has no sandbox, and stores nothing.
"""

from __future__ import annotations

import json
import os
import statistics
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

ROUNDS = 3
ANSWER = "```python\nprint(1)\n```"
# Arguments: the number of threads, the number of problems, and the models.
PLAIN_SCRIPT = """
import json, os, sys, urllib.request
from concurrent.futures import ThreadPoolExecutor
import mine

class Problem:
    def __init__(self, model, number):
        self.model, self.statement = model, f"Task {number}."

    def ask(self, prompt):
        body = {"model": self.model, "messages": [{"role": "user", "content": prompt}]}
        reply = urllib.request.urlopen(os.environ["OPENAI_BASE_URL"] + "/chat/completions", json.dumps(body).encode())
        return json.load(reply)["choices"][0]["message"]["content"]

problems = [Problem(model, number) for model in sys.argv[3:] for number in range(int(sys.argv[2]))]
list(ThreadPoolExecutor(int(sys.argv[1])).map(mine.solve, problems))
"""
ASKING = "def solve(problem):\n    return problem.ask(problem.statement)\n"
ASKING_WITH_OPENAI = """
import openai

def solve(problem):
    messages = [{"role": "user", "content": problem.statement}]
    return openai.OpenAI().chat.completions.create(model=problem.model, messages=messages).choices[0].message.content
"""
HEAVY_MIB = 256
HEAVY = f"import os\nINDEX = b'x' * ({HEAVY_MIB} << 20)\nos.write(os.open('loads', os.O_WRONLY | os.O_APPEND), b'.')\n"


class Project:
    """A directory with problems, and a model server that calls `before_answer` with each prompt."""

    def __init__(self, directory: Path, url: str) -> None:
        self.directory = directory
        self.url = url

    def write(self, name: str, text: str) -> None:
        (self.directory / name).write_text(text)

    def execute(self, *command: str) -> float:
        """Returns the seconds that a command takes."""
        environment = {**os.environ, "OPENAI_BASE_URL": self.url, "OPENAI_API_KEY": "none"}
        start = time.monotonic()
        ran = subprocess.run(command, cwd=self.directory, env=environment, capture_output=True, check=False)
        if ran.returncode != 0:
            sys.exit(ran.stderr.decode())
        return time.monotonic() - start

    def roundhouse(self, flags: str) -> float:
        return self.execute(str(COORDINATOR), *flags.split(), "--problems", "p.jsonl")

    def generate(self, flags: str) -> float:
        return self.roundhouse(f"run --method mine.py:solve --generate-only --max-tokens 100 {flags}")

    def plain(self, threads: int, problems: int, models: str = "m") -> float:
        self.write("plain.py", PLAIN_SCRIPT)
        return self.execute(sys.executable, "plain.py", str(threads), str(problems), *models.split())


@contextmanager
def project(method: str, before_answer: Callable[[str], object] = str) -> Iterator[Project]:
    class Handler(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            request = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
            before_answer(request["messages"][-1]["content"])

            choice = {
                "index": 0,
                "message": {"role": "assistant", "content": ANSWER},
                "finish_reason": "stop",
            }
            usage = {"prompt_tokens": 1, "completion_tokens": 1}
            self.send_response(200)
            self.send_header("Content-Type", "application/json")
            self.end_headers()
            self.wfile.write(json.dumps({"choices": [choice], "usage": usage}).encode())

        def log_message(self, format: str, *args: object) -> None:
            pass

    ThreadingHTTPServer.request_queue_size = 128
    with tempfile.TemporaryDirectory() as directory, ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        created = Project(Path(directory), f"http://127.0.0.1:{server.server_port}/v1")

        tests = [{"input": str(number), "output": "1"} for number in range(5)]
        rows = [
            {"problem_id": f"p{n}", "description": f"Task {n}.", "all_test_cases": tests} for n in range(100)
        ]
        created.write("p.jsonl", json_lines(rows))
        created.write("mine.py", f"#!{sys.executable}\n{method}")
        yield created
        server.shutdown()


def json_lines(rows: list[dict[str, Any]]) -> str:
    return "".join(json.dumps(row) + "\n" for row in rows)


def copies() -> None:
    """Judges four copies each of four endless programs, which keep all cores busy."""
    programs = [f"while {number}: pass" for number in (1, 2, 3, 4) for _ in range(4)]

    with project("") as place:
        place.write("samples.jsonl", json_lines([{"task_id": "p0", "solution": code} for code in programs]))
        seconds = place.roundhouse(
            "evaluate --samples samples.jsonl --limit 1 --time-limit 1s --output-dir out"
        )
        [summary] = place.directory.glob("out/*/summary.json")
        reused = json.loads(summary.read_text())["summary"]["judge"]["reused"]

    def judge(code: str) -> None:
        with suppress(subprocess.TimeoutExpired):
            subprocess.run([sys.executable, "-c", code], timeout=1, check=False)

    # Like `evaluate`, the script gives a program up after three timeouts.
    start = time.monotonic()
    list(ThreadPoolExecutor(len(os.sched_getaffinity(0))).map(judge, programs * 3))
    plain_seconds = time.monotonic() - start
    print(
        f"copies: {len(programs) - reused} of 16 judged, in {seconds / plain_seconds:.2f} of the script's time"
    )


def ablation() -> None:
    """Runs one method on five models. A call takes 0.5 s, but one in each run takes 8 s."""
    models = ["a", "b", "c", "d", "e"]

    def wait(prompt: str) -> None:
        time.sleep(8 if prompt == "Task 0." else 0.5 * prompt.startswith("Task"))

    with project(ASKING, wait) as place:
        plain_seconds = place.plain(16, 8, " ".join(models))
        place.write("table.toml", f"model = {json.dumps(models)}")
        flags = "--config table.toml --limit 8 --workers 16"

        for name, further in [("in turns", "--name staged --staged"), ("overlapping", "--name overlapping")]:
            seconds = place.generate(f"{flags} {further}")
            print(f"ablation, {name}: {seconds / plain_seconds:.2f} of the script's time")


def memory() -> None:
    """Runs 12 samples at once, whose method imports a large module."""
    for name in ("script", "without preload", "with preload"):
        header = "# preload: heavy\n" if name == "with preload" else ""
        loads, copy_count = count_copies(f"{header}import heavy\n{ASKING}", is_script=name == "script")
        print(f"memory, {name}: {loads} loads, {copy_count:.1f} copies")


def count_copies(method: str, is_script: bool) -> tuple[int, float]:
    """Returns the number of imports, and the memory of the method's processes in units of the module's size."""
    sizes_kib = []
    meeting = threading.Barrier(12, lambda: sizes_kib.append(python_memory_kib(place.directory)), timeout=120)

    with project(method, lambda prompt: prompt.startswith("Task") and meeting.wait()) as place:
        place.write("heavy.py", HEAVY)
        place.write("loads", "")
        if is_script:
            place.plain(12, 12)
        else:
            place.generate("--model m --limit 12 --workers 12")
        return (place.directory / "loads").stat().st_size, sizes_kib[0] / 1024 / HEAVY_MIB


def python_memory_kib(directory: Path) -> int:
    """Adds up the proportional set sizes of the Python processes in a working directory."""
    total = 0
    for process in Path("/proc").glob("[0-9]*"):
        with suppress(OSError):
            if (process / "cwd").samefile(directory) and "python" in (process / "comm").read_text():
                total += int((process / "smaps_rollup").read_text().split("Pss:")[1].split()[0])
    return total


def cpu() -> None:
    """Compares the CPU time of a further sample with that of one which only calls `problem.ask`."""
    variants = {
        "without openai": (ASKING, False),
        "openai": (ASKING_WITH_OPENAI, False),
        "openai, preloaded": (f"# preload: openai\n{ASKING_WITH_OPENAI}", False),
        "openai, in the script": (ASKING_WITH_OPENAI, True),
    }
    rounds = [{name: sample_cpu_ms(*variant) for name, variant in variants.items()} for _ in range(ROUNDS)]

    for name in variants:
        milliseconds = statistics.median(times[name] for times in rounds)
        ratio = statistics.median(times[name] / times["without openai"] for times in rounds)
        print(f"cpu, {name}: {milliseconds:.0f} ms a sample, ratio {ratio:.1f}")


def sample_cpu_ms(method: str, is_script: bool) -> float:
    def total_ms(count: int) -> int:
        before = host_cpu_ms()
        if is_script:
            place.plain(2, count)
        else:
            place.generate(f"--model m --limit {count} --workers 2")
        return host_cpu_ms() - before

    few, many = 2, 42
    with project(method) as place:
        return (total_ms(many) - total_ms(few)) / (many - few)


def host_cpu_ms() -> int:
    """Returns the time that all CPUs have spent in user mode and in the kernel."""
    ticks = Path("/proc/stat").read_text().split()[1:4]
    return sum(map(int, ticks)) * 1000 // os.sysconf("SC_CLK_TCK")


if __name__ == "__main__":
    PARTS = {part.__name__: part for part in (copies, ablation, memory, cpu)}
    if len(sys.argv) < 2 or not set(sys.argv[2:]) <= set(PARTS):
        sys.exit(__doc__)

    COORDINATOR = Path(sys.argv[1]).resolve()
    for part_name in sys.argv[2:] or PARTS:
        PARTS[part_name]()
