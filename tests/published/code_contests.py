"""Judges published answers to CodeContests by the official comparison and with our checkers.

It prints the counts for each problem that has a checker, and saves every program whose verdicts differ. It fails if
the score `official` differs from a judging without checkers. A problem without hidden tests is judged on its examples.

The statements and most answers come from ShuyinOuyang/LLM-is-a-box-of-chocolate at 23d9172. Most hidden
tests, and further answers, come from zaiyichen0411/MapCoder-Reproduction at 52084c7.

These 14 problems have hidden tests: 1575_B, 1579_B, 1579_D, 1586_A, 1586_B, 1586_E, 1586_F, 1591_E, 1594_A,
1594_C, 1599_A, 1606_A, 1615_H and 1618_A. Some answers to 1586_A, 1586_B and 1591_E fail only on generated
tests that break the statement's rules, and they fail with checkers too.

Of the 29 programs that pass only with checkers, 18 solve 1586_A. Several would be too slow for the largest
input that their statement allows, but the tests have no such input.

Outside this script, the other 26 checkers judged 56 programs on legal tests that we generated. Nearly all
came from public collections of Codeforces solutions. Another program gave the expected outputs, except for
three problems with only one program. Officially 24 pass, and with checkers 53. The other three print nothing.
"""

from __future__ import annotations

import argparse
import json
import re
import subprocess
import sys
from collections import defaultdict
from pathlib import Path

import tomllib

ROOT = Path(__file__).resolve().parents[2]
EXAMPLE = re.compile(r"\nInput\n\n\n(.*?)\n\n+Output\n\n\n(.*?)(?=\n\n+(?:Input|Note)\n|\Z)", re.DOTALL)


def rows_in(path: Path) -> list[dict]:
    return [json.loads(line) for line in path.read_text().split("\n") if line.strip()]


class Corpus:
    """The published statements, tests and answers, by the name of their problem."""

    def __init__(self) -> None:
        self.statements: dict[str, str] = {}
        self.tests: dict[str, list[dict]] = {}
        # Each answer is a field of a samples file and its text. Equal answers count once.
        self.answers: dict[str, set[tuple[str, str]]] = defaultdict(set)

    def add_chat_logs(self, checkout: Path) -> None:
        for path in sorted(checkout.glob("log/latest_dataset_code_contest_*")):
            for row in rows_in(path):
                self.statements[row["name"]] = row["prompt"].partition("\n")[2]
                self.answers[row["name"]].add(("response", row["response"]))

    def add_mapcoder(self, checkout: Path) -> None:
        for path in sorted(checkout.glob("results/**/*-CC-*.jsonl")):
            for row in rows_in(path):
                tests = row["sample_io"] + row["test_list"]
                self.tests[row["name"]] = [{"input": test["input"], "output": test["output"][0]} for test in tests]
                self.answers[row["name"]].update(("solution", code) for code in row["source_codes"] if code.strip())

    def add_whole_rows(self, path: Path) -> None:
        for row in rows_in(path):
            tiers = [row[tier] for tier in ("public_tests", "private_tests", "generated_tests")]
            pairs = [pair for tier in tiers for pair in zip(tier["input"], tier["output"])]
            self.tests[row["name"]] = [{"input": given, "output": expected} for given, expected in pairs]

            programs = row["solutions"]["solution"] + row["incorrect_solutions"]["solution"]
            self.answers[row["name"]].update(("solution", code) for code in programs if code.strip())

    def row_of(self, name: str) -> dict:
        statement = self.statements[name]
        examples = [{"input": f"{given}\n", "output": expected} for given, expected in EXAMPLE.findall(statement)]
        return {"name": name, "description": statement, "private_tests": self.tests.get(name, examples)}


def judge(coordinator: Path, directory: Path, *flags: str) -> list[dict]:
    files = ["--problems", "problems.json", "--samples", "samples.json", "--files", "summary"]
    command = [coordinator, "evaluate", *files, *flags, "--stop-on-first-failure", "--quiet"]
    subprocess.run(command, cwd=directory, check=True, stdout=subprocess.DEVNULL)
    return json.loads((directory / "baseline_results.json").read_text())["results"]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("--chat-logs", type=Path, required=True, help="a checkout of LLM-is-a-box-of-chocolate")
    parser.add_argument("--mapcoder", type=Path, required=True, help="a checkout of MapCoder-Reproduction")
    parser.add_argument("--shared", type=Path, required=True, help="the directory of the test data")
    parser.add_argument("--output", type=Path, required=True, help="a directory for the runs and the programs")
    parser.add_argument("--coordinator", type=Path, default=ROOT / "target/release/coordinator")
    arguments = parser.parse_args()

    corpus = Corpus()
    corpus.add_chat_logs(arguments.chat_logs)
    corpus.add_mapcoder(arguments.mapcoder)
    corpus.add_whole_rows(arguments.shared / "data/code_contests/test.jsonl")

    listed = tomllib.loads((ROOT / "proto/dataset/benchmarks/code_contests/faulty.toml").read_text())["problems"]
    names = [name for name, fault in listed.items() if "rule" in fault]
    samples = [{"task_id": name, field: text} for name in names for field, text in sorted(corpus.answers[name])]

    directory = arguments.output
    directory.mkdir(parents=True, exist_ok=True)
    (directory / "problems.json").write_text(json.dumps([corpus.row_of(name) for name in names]))
    (directory / "samples.json").write_text(json.dumps(samples))
    official = judge(arguments.coordinator.resolve(), directory, "--comparator", "code-contests")
    checked = judge(arguments.coordinator.resolve(), directory)

    print("| problem | tests | answers | pass officially | pass with checkers |\n|---|---|---|---|---|")
    for name in names:
        tests = len(corpus.tests[name]) if name in corpus.tests else "examples"
        passes = [sum(one["passed"] for one in run if one["source_id"] == name) for run in (official, checked)]
        print(f"| {name} | {tests} | {len(corpus.answers[name])} | {passes[0]} | {passes[1]} |")

    differing = 0
    for before, after in zip(official, checked):
        if before["passed"] != after["passed"]:
            number = after["source_id"].partition(".")[0]
            (directory / f"{number}-{after['sample']}.py").write_text(after["code"])
        differing += before["passed"] != after["passed_official"]
    if differing:
        sys.exit(f"the score `official` is wrong for {differing} programs")


if __name__ == "__main__":
    main()
