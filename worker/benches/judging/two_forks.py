"""Does less than any judge with separate tests has to do for `samples.jsonl`. The argument is the number of cores.

For each program it forks twice from a warm interpreter. One fork compiles the program, and the other runs a test of one
line. No program runs, and there is no sandbox, no message between the forks and no result.
"""

from __future__ import annotations

import gc
import json
import os
import sys
from collections.abc import Callable
from functools import partial


def in_fork(work: Callable[[], object]) -> None:
    if not (pid := os.fork()):
        try:
            work()
        finally:
            os._exit(0)
    os.waitpid(pid, 0)


def main() -> None:
    with open("samples.jsonl") as file:
        programs = [row.get("solution") or row["completion"] for row in map(json.loads, file)]
    test = partial(exec, "assert [1] == [1]", {})
    for _ in range(10):
        compile("def f(): pass", "main.py", "exec")
        test()
    gc.freeze()
    cores = sorted(os.sched_getaffinity(0))[: int(sys.argv[1])]
    for at, core in enumerate(cores):
        if not os.fork():
            os.sched_setaffinity(0, [core])
            for program in programs[at :: len(cores)]:
                in_fork(partial(compile, program, "main.py", "exec", dont_inherit=True))
                in_fork(test)
            os._exit(0)
    for _ in cores:
        os.wait()


main()
