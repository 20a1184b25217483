"""Does the least that a judge with separate tests has to do for `samples.jsonl`, on as many cores as its argument says.

For each program it forks twice from a warm interpreter. One fork compiles the program and runs it with its tests, and the
other compiles a test of one line. There is no sandbox, no message between the two, and no result. If the problem has no
source of its tests, as in EvalPlus's file, the function is only called with each input.
"""

from __future__ import annotations

import gc
import json
import os
import signal
import sys
from typing import Any

TRIVIAL = "assert [1] == [1]"
SECONDS_MAX = 10


def rows(path: str) -> list[Any]:
    with open(path) as file:
        return [json.loads(line) for line in file]


def in_fork(source: str, inputs: str = "[]", function: str = "") -> None:
    if not (pid := os.fork()):
        try:
            signal.alarm(SECONDS_MAX)
            names: dict[str, Any] = {}
            exec(compile(source, "main.py", "exec", dont_inherit=True), names)  # noqa: S102
            for arguments in json.loads(inputs) if function else ():
                names[function](*arguments)
        finally:
            os._exit(0)
    os.waitpid(pid, 0)


def main() -> None:
    jobs, problems = [], {}
    for row in rows("problems.jsonl"):
        name, inputs = row.get("entry_point", ""), [*row.get("base_input", ()), *row.get("plus_input", ())]
        test = f"\n{row['test']}\ncheck({name})" if "test" in row else ""
        problems[row.get("task_id")] = row.get("prompt", ""), test, json.dumps(inputs), name * bool(inputs)
    for sample in rows("samples.jsonl"):
        prompt, test, *calls = problems.get(sample["task_id"], ("", ""))
        jobs.append([(sample.get("solution") or prompt + sample["completion"]) + test, *calls])
    for _ in range(10):
        exec(TRIVIAL, {})  # noqa: S102
    gc.freeze()
    cores = int(sys.argv[1])
    for core in range(cores):
        if not os.fork():
            for job in jobs[core::cores]:
                in_fork(*job)
                in_fork(TRIVIAL)
            os._exit(0)
    for _ in range(cores):
        os.wait()


main()
