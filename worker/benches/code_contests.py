"""Times `evaluate` on published answers to CodeContests, beside a plain script with a pool.

ANSWERS has GPT-4's answers to the 165 problems of the test split, with all their tests. It is the file
`final-results/GPT4/CodeContest/GPT4-Turbo-Direct-CC-Python3-0-1.jsonl` of
https://github.com/Md-Ashraful-Pramanik/MapCoder at 0027da7 (Islam et al., MIT). The problems come from
DeepMind's CodeContests (Li et al., CC BY 4.0).

The script has one thread for each core, and starts a new interpreter for each test. It has no sandbox, so
use a machine that you can discard. Both tools use this Python, in an empty virtual environment.

The script follows the defaults of `evaluate`: 10 s of CPU time and 1 GiB for a test, and all tests until the
third timeout. It has no checkers and repairs no program, so `evaluate` gets `--comparator code-contests` and
`--no-patch`. `evaluate` is timed from start to exit, and the script only while it judges.

A program that prints a wrong word and then crashes gets WA from `evaluate`, which stops it at that word, but
RE from the script. The list of differences includes such programs, although they fail with both tools.
"""

from __future__ import annotations

import argparse
import json
import os
import random
import re
import resource
import select
import signal
import statistics
import subprocess
import sys
import tempfile
import time
import venv
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from itertools import zip_longest
from pathlib import Path
from typing import Any

SEED = 0
CORES = len(os.sched_getaffinity(0))
# The defaults of `evaluate`.
CPU_LIMIT_S = 10
WALL_LIMIT_S = 40
TIMEOUTS_MAX = 3
TOLERANCE = 1e-5
LIMITS = {resource.RLIMIT_CPU: CPU_LIMIT_S, resource.RLIMIT_DATA: 1 << 30, resource.RLIMIT_FSIZE: 64 << 20}
ENVIRONMENT = {"LANG": "C.UTF-8", "PYTHONHASHSEED": "0", "PYTHONINTMAXSTRDIGITS": "0"}
INTEGER = re.compile(rb"[+-]?\d+")

# A line of ANSWERS: a problem, its tests and one program.
Answer = dict[str, Any]


@dataclass
class Judging:
    """One tool's time, and the verdicts of the tests that it ran, by the name of the problem."""

    seconds: float
    verdicts: dict[str, list[str]]


@dataclass
class Round:
    ours: Judging
    plain: Judging


@dataclass
class Tools:
    coordinator: Path
    python: Path
    stop_on_first_failure: bool

    def take_turns(self, answers: list[Answer], rounds: int) -> list[Round]:
        return [Round(self.evaluate(answers), self.run_pool(answers)) for _ in range(rounds)]

    def evaluate(self, answers: list[Answer]) -> Judging:
        samples = [{"task_id": answer["name"], "solution": answer["source_codes"][0]} for answer in answers]
        command = [str(self.coordinator), "evaluate", "--python", str(self.python)]
        command += ["--problems", "problems.json", "--samples", "samples.json"]
        command += ["--comparator", "code-contests", "--no-patch"]
        if self.stop_on_first_failure:
            command.append("--stop-on-first-failure")

        with tempfile.TemporaryDirectory() as directory:
            Path(directory, "problems.json").write_text(json.dumps([problem_of(it) for it in answers]))
            Path(directory, "samples.json").write_text(json.dumps(samples))
            environment = {**os.environ, "XDG_CACHE_HOME": directory}

            start = time.monotonic()
            ran = subprocess.run(command, cwd=directory, env=environment, capture_output=True, check=False)
            seconds = time.monotonic() - start
            if ran.returncode != 0:
                sys.exit(ran.stderr.decode())
            results = json.loads(Path(directory, "baseline_results.json").read_text())["results"]

        verdicts = {
            result["source_id"]: [it["status"] for it in result["test_results"] if not it.get("not_run")]
            for result in results
        }
        return Judging(seconds, verdicts)

    def run_pool(self, answers: list[Answer]) -> Judging:
        start = time.monotonic()
        with ThreadPoolExecutor(CORES) as pool:
            verdicts = list(pool.map(self.run_program, answers))
        seconds = time.monotonic() - start

        names = [answer["name"] for answer in answers]
        return Judging(seconds, dict(zip(names, verdicts)))

    def run_program(self, answer: Answer) -> list[str]:
        verdicts = []
        with tempfile.TemporaryDirectory() as directory:
            Path(directory, "main.py").write_text(answer["source_codes"][0])
            for test in answer["sample_io"] + answer["test_list"]:
                verdict = self.run_test(directory, test["input"], test["output"][0])
                verdicts.append(verdict)
                if verdicts.count("TLE") == TIMEOUTS_MAX or (self.stop_on_first_failure and verdict != "AC"):
                    break
        return verdicts

    def run_test(self, directory: str, given: str, expected: str) -> str:
        with open(os.memfd_create("stdin"), "w+b") as stdin, open(os.memfd_create("stdout"), "rb") as stdout:
            os.pwrite(stdin.fileno(), given.encode(), 0)
            process = subprocess.Popen(
                [self.python, "main.py"],
                cwd=directory,
                env=ENVIRONMENT,
                stdin=stdin,
                stdout=stdout,
                stderr=subprocess.DEVNULL,
            )
            status = wait_within_limits(process)

            if status == -signal.SIGKILL:
                return "TLE"
            if status != 0:
                return "RE"
            stdout.seek(0)
            return "AC" if outputs_agree(stdout.read(), expected.encode()) else "WA"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("coordinator", type=Path, metavar="COORDINATOR")
    parser.add_argument("answers", type=Path, metavar="ANSWERS")
    parser.add_argument("--problems", type=int, help="judge this many, drawn with a fixed seed; default: all")
    parser.add_argument("--rounds", type=int, default=3, help="the table shows their median; default: 3")
    parser.add_argument("--stop-on-first-failure", action="store_true", help="applies to both tools")
    arguments = parser.parse_args()

    with arguments.answers.open() as file:
        answers = [json.loads(line) for line in file]
    if arguments.problems:
        answers = random.Random(SEED).sample(answers, arguments.problems)

    print(f"Python {sys.version.split()[0]}, {CORES} cores", flush=True)
    with tempfile.TemporaryDirectory() as directory:
        # Some installed packages run code at every start, which would slow down the script.
        venv.create(directory, symlinks=True)
        python = Path(directory, "bin/python")
        tools = Tools(arguments.coordinator.resolve(), python, arguments.stop_on_first_failure)

        whole = tools.take_turns(answers, arguments.rounds)
        judgings = [judging for it in whole for judging in (it.ours, it.plain)]
        late = {name for it in judgings for name, verdicts in it.verdicts.items() if "TLE" in verdicts}
        quick = tools.take_turns([it for it in answers if it["name"] not in late], arguments.rounds)

    print("\n| answers | number | pass | tests run | Roundhouse | the script | speed |\n" + "|---" * 7 + "|")
    print_row("all", whole)
    print_row("without those that time out", quick)
    print_differences(whole + quick)


def problem_of(answer: Answer) -> dict[str, Any]:
    """Restores the layout of CodeContests. MapCoder has joined the private and the generated tests."""
    problem = {"name": answer["name"], "description": answer["description"]}
    for tier, tests in (("public_tests", answer["sample_io"]), ("private_tests", answer["test_list"])):
        problem[tier] = {"input": [it["input"] for it in tests], "output": [it["output"][0] for it in tests]}
    return problem


def wait_within_limits(process: subprocess.Popen[bytes]) -> int:
    """Limits a process that has just started, and returns its status. Both time limits end it by SIGKILL."""
    for kind, limit in LIMITS.items():
        resource.prlimit(process.pid, kind, (limit, limit))

    # `wait(timeout)` polls, which would add to the time of each test.
    handle = os.pidfd_open(process.pid)
    has_ended, _, _ = select.select([handle], [], [], WALL_LIMIT_S)
    os.close(handle)
    if not has_ended:
        process.kill()
    return process.wait()


def outputs_agree(actual: bytes, expected: bytes) -> bool:
    """Applies the rule of the comparator `code-contests`."""
    actual_words, expected_words = actual.lower().split(), expected.lower().split()
    return len(actual_words) == len(expected_words) and all(map(words_agree, actual_words, expected_words))


def words_agree(actual: bytes, expected: bytes) -> bool:
    if actual == expected:
        return True
    try:
        if INTEGER.fullmatch(actual) and INTEGER.fullmatch(expected):
            return int(actual) == int(expected)
        return abs(float(actual) - float(expected)) < TOLERANCE
    except ValueError:
        return False


def print_row(label: str, rounds: list[Round]) -> None:
    programs = rounds[0].ours.verdicts.values()
    passed = sum(set(verdicts) == {"AC"} for verdicts in programs)
    tests = sum(map(len, programs))

    our_s = statistics.median(it.ours.seconds for it in rounds)
    plain_s = statistics.median(it.plain.seconds for it in rounds)
    speed = f"{plain_s / our_s:.2f}x" + (": Roundhouse is slower" if our_s > plain_s else "")
    print(f"| {label} | {len(programs)} | {passed} | {tests} | {our_s:.1f} s | {plain_s:.1f} s | {speed} |")


def print_differences(rounds: list[Round]) -> None:
    """Lists the first test of each answer on which the tools disagree."""
    differences = {}
    for it in rounds:
        for name, verdicts in it.ours.verdicts.items():
            pairs = zip_longest(verdicts, it.plain.verdicts[name], fillvalue="no verdict")
            for number, (ours, plain) in enumerate(pairs, 1):
                if ours != plain:
                    differences[name] = f"test {number} gets {ours}, but {plain} from the script"
                    break

    print(f"\nAnswers with a test whose verdicts differ: {len(differences)}")
    for name, difference in differences.items():
        print(f"- {name}: {difference}")


if __name__ == "__main__":
    main()
