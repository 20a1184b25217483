"""The plain scripts, which do the minimum of a job, without a sandbox. Usage: plain.py JOB PATH

Each job imports only what it needs, because imports take most of the time of a short script.
"""

import os
import sys


def read(pattern: str) -> None:
    """Parses the JSON or JSON Lines files that match."""
    import glob
    import json

    paths = glob.glob(pattern)
    assert paths, f"no file matches `{pattern}`"
    for path in paths:
        with open(path) as file:
            for text in file if path.endswith(".jsonl") else [file.read()]:
                json.loads(text)


def judge(path: str) -> None:
    """Runs each script in a new interpreter, on all cores."""
    import json
    import subprocess
    from concurrent.futures import ThreadPoolExecutor

    def passes(line: str) -> bool:
        command = [sys.executable, "-I", "-S", "-c", json.loads(line)]
        return subprocess.run(command, capture_output=True, check=False).returncode == 0

    with open(path) as lines, ThreadPoolExecutor(len(os.sched_getaffinity(0))) as pool:
        assert sum(pool.map(passes, lines)) > 0, "no script has passed"


def copy(directory: str) -> None:
    import shutil

    shutil.copytree(directory, f"plain-copy-{os.getpid()}")


def stat(directory: str) -> None:
    """Looks up the size of each file, as a tool does that finds a copy up to date."""
    assert sum(os.path.getsize(f"{parent}/{name}") for parent, _, names in os.walk(directory) for name in names)


if __name__ == "__main__":
    {"read": read, "judge": judge, "copy": copy, "stat": stat}[sys.argv[1]](sys.argv[2])
