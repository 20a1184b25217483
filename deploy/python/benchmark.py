"""Times the reward functions, alone and beside verl's own local reward.

  overhead  a call without a program
  endless   answers that never end, in time limits
  large     many answers to one large row
  light     quick real programs, beside verl; needs SHARED, the test data of docs/contributing/long-tests.md
  step      a training step of real answers, beside verl; needs `--step-data`, a directory with clones of
            https://github.com/ShuyinOuyang/LLM-is-a-box-of-chocolate (23d9172) for the answers, and
            https://github.com/zaiyichen0411/MapCoder-Reproduction (52084c7) for the tests
  core      the rewards that one core gives each second, with and without programs that time out, beside verl;
            judges a quarter of the answers of `step`; needs `--step-data`, and `taskset -c 0` before the command

verl's reward first checks whether an answer passes, and `step` and `core` time that check. For partial credit, verl
then runs ten tests of a failed answer again, for up to 10 s each. `--whole-reward` adds a row that includes them.
In that row, verl also accepts a wrong answer that passes those ten tests.

The Python needs `roundhouse-bench`, and verl for `light`, `step` and `core`. `--without-torch` loads
only verl's reward, which then forks much faster than in a trainer; numpy and `pip install --no-deps verl` are
enough for that. verl runs the programs without a sandbox, so use a machine that you can discard.
"""

from __future__ import annotations

import argparse
import gzip
import importlib.util
import json
import multiprocessing
import os
import random
import re
import resource
import statistics
import sys
import time
from collections.abc import Iterator
from concurrent.futures import ProcessPoolExecutor
from functools import lru_cache, partial
from importlib import metadata
from pathlib import Path
from typing import Any, Callable

from roundhouse_bench import Judge
from roundhouse_bench.rewards import CodeReward, compute_score, compute_score_batch

# The tests of a light program take at most this much CPU time together.
LIGHT_CPU_S = 0.1
PROGRAMS_MAX = 30
# Each side's best round counts.
ROUNDS = 3
OVERHEAD_CALLS = 2000
ENDLESS_LIMIT_S = 2
ENDLESS_TESTS = 10
LARGE_ROW_MB = 4
ANSWERS_EACH = 16
STEP_PROBLEMS = 32
STEP_SEED = 0
# `core` takes every fourth answer of a step.
CORE_STRIDE = 4
VERL_LIMIT_S = 5
VERL_MEMORY_BYTES = 4 << 30
# The log filter that shows overtime and repetitions.
TIMEOUT_LOG = "warn,roundhouse_worker::evaluate::pool=debug,roundhouse_worker::evaluate::judge=debug"
CORES = len(os.sched_getaffinity(0))
FORK = multiprocessing.get_context("fork")


@lru_cache
def load_prime_code() -> Any:
    if "--without-torch" not in sys.argv:
        return importlib.import_module("verl.utils.reward_score.prime_code")
    path = metadata.distribution("verl").locate_file("verl/utils/reward_score/prime_code/__init__.py")
    spec = importlib.util.spec_from_file_location("prime_code", str(path))
    assert spec and spec.loader
    module = sys.modules["prime_code"] = importlib.util.module_from_spec(spec)
    spec.loader.exec_module(module)
    return module


def verl_pool(processes: int) -> ProcessPoolExecutor:
    """Loads verl before any timing. Also limits the memory of its programs, because verl does not."""
    load_prime_code()
    limit = partial(resource.setrlimit, resource.RLIMIT_DATA, (VERL_MEMORY_BYTES, VERL_MEMORY_BYTES))
    return ProcessPoolExecutor(processes, FORK, limit)


def verl_reward(answer: str, tests: str) -> float:
    """Calls the reward as verl's `default_compute_score` does."""
    return float(load_prime_code().compute_score(answer, tests, continuous=True)[0])


def verl_first_check(answer: str, tests: str) -> float:
    """Runs only the first check of verl's reward, which stops at a failure and gives no partial credit."""
    results, _ = load_prime_code().apps_check_correctness(json.loads(tests), code_of(answer), VERL_LIMIT_S, False)
    return float(all(result is True for result in results))


def code_of(answer: str) -> str:
    """Returns the last Python block, which is the one that verl runs."""
    return answer.rpartition("```python")[2].partition("```")[0]


def read(path: Path) -> list[Any]:
    with (gzip.open if path.suffix == ".gz" else open)(path, "rt") as file:
        return json.load(file) if ".json" in path.suffixes else [json.loads(line) for line in file]


def programs(data: Path) -> Iterator[tuple[str, str, list[Any], str | None]]:
    """Yields the group, the code, the tests and the tested function of each program."""
    problems = {row["question_id"]: row for row in read(data / "livecodebench/problems.jsonl.gz")}
    for answer in read(data / "livecodebench/o1-mini.json.gz"):
        row = problems[answer["question_id"]]
        function = json.loads(row["metadata"]).get("func_name")
        group = f"LiveCodeBench, {'functions' if function else 'standard input'}"
        yield group, answer["code_list"][0], json.loads(row["public_test_cases"]), function
    tests = {row["problem_id"]: row["hidden_tests"] for row in read(data / "apps/problems.jsonl")}
    for row in read(data / "apps/verdicts.jsonl"):
        # verl rejects every program if an output is a list of lines.
        cases = [{**case, "output": "\n".join(case["output"])} for case in tests[row["problem_id"]]]
        yield "APPS", row["code"], cases, None
    for row in read(data / "code_contests/train_human.jsonl"):
        pairs = zip(row["private_tests"]["input"], row["private_tests"]["output"])
        cases = [{"input": given, "output": expected} for given, expected in pairs]
        yield "CodeContests", row["solutions"]["solution"][0], cases, None


def light_groups(data: Path) -> dict[str, dict[str, str]]:
    """Maps each group's answers to their tests. Both sides give each of them the same verdict."""
    groups: dict[str, dict[str, str]] = {}
    compared, disputed = 0, [0, 0]
    with verl_pool(1) as pool, Judge() as judge:
        for name, code, cases, function in programs(data):
            if len(groups.get(name, ())) == PROGRAMS_MAX or not code.strip():
                continue
            sides = {side + "s": [case[side] for case in cases] for side in ("input", "output")}
            answer, tests = f"```python\n{code}\n```", json.dumps({**sides, "fn_name": function})
            row = {"id": 0, "question": "", "input_output": tests}
            result = judge.judge(row, answer, time_limit="1s", timeouts_max=1)
            is_light = sum(test["cpu_s"] for test in result.tests) <= LIGHT_CPU_S and result.verdict != "TLE"
            # verl starts a program that it rejects up to ten more times, so those get a group of their own.
            group = groups.setdefault(name if result.passed else "wrong programs", {})
            if is_light and len(group) < PROGRAMS_MAX and answer not in group:
                compared += 1
                if result.passed == (pool.submit(verl_reward, answer, tests).result() == 1):
                    group[answer] = tests
                else:
                    disputed[result.passed] += 1
    print(f"Of {compared} programs, only verl accepts {disputed[0]}, and only Roundhouse {disputed[1]}.")
    return groups


def timed(work: Callable[[], Any]) -> tuple[float, Any]:
    began = time.perf_counter()
    result = work()
    return time.perf_counter() - began, result


def time_verl(
    reward: Callable[[str, str], float], answers: list[str], tests: list[str], processes: int
) -> tuple[float, list[float]]:
    with verl_pool(processes) as pool:
        return timed(lambda: list(pool.map(reward, answers, tests)))


def compare(answers: list[str], tests: list[str], is_parallel: bool) -> tuple[float, float]:
    """Returns our seconds and verl's. The judge is already running, as it is during training."""
    # The judge reuses the verdicts of identical programs, so each round changes a comment.
    answers = [answer.replace("\n", f"\n# {time.time_ns()}\n", 1) for answer in answers]
    if is_parallel:
        our_s, ours = timed(lambda: compute_score_batch(None, answers, tests))
    else:
        our_s, ours = timed(lambda: [compute_score(None, *pair) for pair in zip(answers, tests)])
    their_s, theirs = time_verl(verl_reward, answers, tests, CORES if is_parallel else 1)
    assert ours == [float(reward == 1) for reward in theirs]
    return our_s, their_s


def print_overhead() -> None:
    """An answer without a program takes the whole path of a call, except for the sandbox."""
    tests = json.dumps({"inputs": ["1 2\n"] * 3, "outputs": ["3\n"] * 3})
    row = {"id": 0, "question": "", "input_output": tests}
    start_s, judge = timed(Judge().__enter__)
    print(f"The judge starts in {start_s:.2f} s.")
    calls: dict[str, Callable[[], Any]] = {
        "Judge.judge": lambda: judge.judge(row, "No."),
        "compute_score": lambda: compute_score(None, "No.", tests),
    }
    for name, call in calls.items():
        times = sorted(1000 * timed(call)[0] for _ in range(OVERHEAD_CALLS))
        median, high = statistics.median(times), times[len(times) * 99 // 100]
        print(f"The overhead of `{name}` is {median:.2f} ms (median) and {high:.2f} ms (99th percentile).")
    judge.close()


def new_answer(code: str) -> str:
    """Adds a unique comment, so that the judge cannot reuse a verdict."""
    return f"```python\n# {time.time_ns()}\n{code}\n```"


def start_judge() -> None:
    """Runs programs on all cores, as an earlier step of a training would have done."""
    tests = json.dumps({"inputs": ["1\n"], "outputs": ["1\n"]})
    assert all(compute_score_batch(None, [new_answer("print(1)") for _ in range(CORES)], [tests] * CORES))


def print_endless() -> None:
    numbers = [str(number) for number in range(ENDLESS_TESTS)]
    reward = CodeReward(time_limit=f"{ENDLESS_LIMIT_S}s")
    start_judge()
    print(f"\n| answer | {ENDLESS_TESTS} tests of | time | time limits |\n" + "|---" * 4 + "|")
    for name, statement in (("endless", "while True: pass"), ("sleeping", "time.sleep(10**6)")):
        for form, function, call in (("a function", "solve", ""), ("standard input", None, "solve(input())")):
            answer = new_answer(f"import time\ndef solve(number):\n    {statement}\n{call}")
            tests = json.dumps({"inputs": numbers, "outputs": numbers, "fn_name": function})
            seconds, [result] = timed(partial(reward.score_with_metrics, [answer], [tests]))
            assert result["time_limit"], result
            print(f"| {name} | {form} | {seconds:.1f} s | {seconds / ENDLESS_LIMIT_S:.1f} |", flush=True)


def time_large_row(code: str | None, count: int) -> float:
    """Times `count` different answers to a row that the judge has not seen. Each test has 1 MB of input."""
    firsts = [f"{time.time_ns()} {test}\n" for test in range(LARGE_ROW_MB)]
    row = {"inputs": [first + "12345678\n" * 100_000 for first in firsts], "outputs": firsts}
    # The strings are equal but separate objects, because a trainer may have copied them.
    tests = [json.dumps(row) for _ in range(count)]
    answers = [new_answer(code) if code else f"I gave up after {tries} tries." for tries in range(count)]
    seconds, results = timed(lambda: compute_score_batch(None, answers, tests, metrics=True))
    assert all(result["accepted" if code else "no_code"] for result in results), results
    return seconds


def print_large() -> None:
    start_judge()
    print(f"\n| answers to a row of {LARGE_ROW_MB} MB | one | {ANSWERS_EACH} | ratio |\n" + "|---" * 4 + "|")
    for name, code in (("quick programs", "print(input())"), ("without a program", None)):
        one, many = (min(time_large_row(code, count) for _ in range(ROUNDS)) for count in (1, ANSWERS_EACH))
        print(f"| {name} | {1000 * one:.0f} ms | {1000 * many:.0f} ms | {many / one:.1f} |", flush=True)


def read_step(data: Path) -> tuple[list[str], list[str]]:
    """Returns unfiltered answers of GPT-3.5 to random problems of CodeContests, and each one's hidden tests.

    A problem has nine answers at temperature 1, five at 0.5 and two at 0.
    """
    cases, replies = {}, []
    for method in ("CoT", "Direct"):
        for path in data.glob(f"MapCoder-Reproduction/results/QwenCoderTurbo-{method}-CC-*-1p*.jsonl"):
            cases.update({row["name"]: row["test_list"] for row in read(path)})
    for temperature in (1, 0.5, 0):
        logs = f"LLM-is-a-box-of-chocolate/log/latest_dataset_code_contest_*_temperature_{temperature}.log_*"
        replies += [row for path in sorted(data.glob(logs)) for row in read(path)]
    if not cases or not replies:
        sys.exit(f"`{data}` lacks a clone that `--help` names")
    answers, tests = [], []
    for name in random.Random(STEP_SEED).sample(sorted(cases), STEP_PROBLEMS):
        answers += [row["response"] for row in replies if row["name"] == name][:ANSWERS_EACH]
        inputs, outputs = zip(*((case["input"], case["output"][0]) for case in cases[name]))
        tests += [json.dumps({"inputs": inputs, "outputs": outputs})] * ANSWERS_EACH
    assert len(answers) == len(tests)
    return answers, tests


def logged_seconds(field: str) -> float:
    """Adds up a field in milliseconds over the log of the default judge, which is a file without a name."""
    child = Judge()._service._child
    assert child
    log = Path(f"/proc/{child._process.pid}/fd/2").read_text()
    return sum(map(int, re.findall(rf"{field}=(\d+)", log))) / 1000


def print_step(answers: list[str], tests: list[str], peers: dict[str, Callable[[str, str], float]]) -> None:
    start_judge()
    limit = f"{VERL_LIMIT_S}s"
    fields = ("overtime_ms", "alone_ms")
    before = list(map(logged_seconds, fields))
    our_s, ours = timed(lambda: compute_score_batch(None, answers, tests, metrics=True, time_limit=limit))
    overtime_s, alone_s = (logged_seconds(field) - earlier for field, earlier in zip(fields, before))
    passed, timeouts = (sum(int(it[key]) for it in ours) for key in ("accepted", "time_limit"))
    duplicates = len(answers) - len(set(zip(map(code_of, answers), tests)))
    print(f"\nOf {len(answers)} answers, {passed} pass, {timeouts} time out and {duplicates} are duplicates.")
    print(f"Roundhouse takes {our_s:.1f} s.", end=" ")
    print(f"Overtime is {overtime_s / CORES:.1f} s of that on each core, and repetitions {alone_s:.1f} s.", flush=True)
    print("\n| verl | time | speed | only verl accepts | only Roundhouse accepts |\n" + "|---" * 5 + "|")
    for name, reward in peers.items():
        their_s, theirs = time_verl(reward, answers, tests, CORES)
        disputed = [their == 1 for our, their in zip(ours, theirs) if our["accepted"] != (their == 1)]
        counts = f"{disputed.count(True)} | {disputed.count(False)}"
        print(f"| {name} | {their_s:.1f} s | {their_s / our_s:.1f}x | {counts} |", flush=True)


def print_core(answers: list[str], tests: list[str]) -> None:
    """The client, the judge and all programs share one core."""
    pairs = list(zip(map(code_of, answers), tests))[::CORE_STRIDE]
    start_judge()

    print(f"\nRewards each second on one core, with a time limit of {VERL_LIMIT_S} s:\n")
    print("| answers | number | pass | time out | Roundhouse | verl's first check | speed | verdicts that differ |")
    print("|---" * 8 + "|")
    results = print_rates("all", pairs)
    print_rates("without those that time out", [pair for pair, it in zip(pairs, results) if not it["time_limit"]])


def print_rates(name: str, pairs: list[tuple[str, str]]) -> list[dict[str, float]]:
    """Prints a row for pairs of a program and its tests, and returns our metrics for each pair."""
    answers = [new_answer(code) for code, _ in pairs]
    tests = [own for _, own in pairs]
    reward = CodeReward(time_limit=f"{VERL_LIMIT_S}s")
    our_s, ours = timed(lambda: reward.score_with_metrics(answers, tests))
    their_s, theirs = time_verl(verl_first_check, answers, tests, 1)

    count = len(pairs)
    passed, timeouts = (sum(int(it[key]) for it in ours) for key in ("accepted", "time_limit"))
    disputed = sum(our["accepted"] != their for our, their in zip(ours, theirs))
    counts = f"{count} | {passed} | {timeouts} ({timeouts / count:.1%})"
    rates = f"{count / our_s:.1f} | {count / their_s:.1f} | {their_s / our_s:.2f}x"
    print(f"| {name} | {counts} | {rates} | {disputed} |", flush=True)
    return ours


def print_light(shared: Path) -> None:
    groups = light_groups(shared / "data")
    print("\n| programs | number | tests each | calls | Roundhouse | verl | speed |\n" + "|---" * 7 + "|")
    for name, group in sorted(groups.items()):
        answers, tests = list(group), list(group.values())
        tests_each = statistics.mean(len(json.loads(it)["inputs"]) for it in tests)
        for is_parallel in (False, True):
            rounds = [compare(answers, tests, is_parallel) for _ in range(ROUNDS)]
            ours, theirs = map(min, zip(*rounds))
            cells = [name, len(group), f"{tests_each:.0f}", "batch" if is_parallel else "single"]
            cells += [f"{1000 * seconds / len(group):.1f} ms" for seconds in (ours, theirs)]
            print("|", " | ".join(map(str, [*cells, f"{theirs / ours:.1f}x"])), "|", flush=True)


def main() -> None:
    peers: dict[str, Callable[[str, str], float]] = {"its first check": verl_first_check}
    parts: dict[str, Callable[[], None]] = {
        "overhead": print_overhead,
        "endless": print_endless,
        "large": print_large,
        "light": lambda: print_light(arguments.shared),
        "step": lambda: print_step(*read_step(arguments.step_data), peers),
        "core": lambda: print_core(*read_step(arguments.step_data)),
    }
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter, allow_abbrev=False
    )
    parser.add_argument("shared", nargs="?", type=Path, metavar="SHARED")
    parser.add_argument("--step-data", type=Path, metavar="DIRECTORY")
    parser.add_argument("--parts", nargs="+", choices=parts, help="by default, all whose data is given")
    parser.add_argument("--without-torch", action="store_true")
    parser.add_argument("--whole-reward", action="store_true")
    arguments = parser.parse_args()
    os.environ["ROUNDHOUSE_LOG"] = TIMEOUT_LOG
    if arguments.whole_reward:
        peers["its whole reward"] = verl_reward
    data = {"light": arguments.shared, "step": arguments.step_data, "core": CORES == 1 and arguments.step_data}
    possible = [name for name in parts if name not in data or data[name]]
    chosen = set(arguments.parts or possible)
    if not chosen.issubset(possible):
        parser.error("the part `light` needs SHARED, `step` needs `--step-data`, and `core` also needs `taskset -c 0`")
    verl = f"verl {metadata.version('verl')}, " if chosen & data.keys() else ""
    print(f"{verl}Python {sys.version.split()[0]}, {CORES} cores")
    for name, part in parts.items():
        if name in chosen:
            part()


if __name__ == "__main__":
    main()
