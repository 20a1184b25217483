"""Judges programs with Roundhouse and with plain Python, and fails if the verdicts differ.

Roundhouse gets each problem as a list of assertions. Plain Python runs the program and all its tests as one
file, in a new interpreter inside the sandbox.

A corpus is a text file, or a folder of `*.txt` files. Text before a file's first problem is a comment.

    === NAME [separate]      starts a problem; `separate` says that Roundhouse must not join it
    --- test                 the lines that follow are one entry of the list of assertions
    --- tests                each line that follows is one entry
    --- reference [may-warn] a program that is also the problem's reference solution
    --- program NAME [may-warn]

`may-warn` accepts a failure that has a warning, although the program passes in plain Python.

The public programs in README.md came from amazon-science/mxeval, CodeEval-Pro/CodeEval-Pro,
newfacade/LeetCodeDataset, KodCode-AI/kodcode and FudanSELab/ClassEval. In 583 of their 2,778 problems, the
tests were joined. The one wrong program that passed has a test that uses `math` without importing it.
"""

from __future__ import annotations

import argparse
import hashlib
import json
import os
import re
import subprocess
import sys
import tempfile
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

# Imports standard input as a module, and prints `passed` if the module runs to its end.
PLAIN_PYTHON = """\
import os, sys
with open("judged.py", "wb") as file:
    file.write(sys.stdin.buffer.read())
report = os.dup(1)
os.dup2(os.open(os.devnull, os.O_WRONLY), 1)
sys.dont_write_bytecode = True
sys.path.insert(0, os.getcwd())
import judged
os.write(report, b"passed")
os._exit(0)
"""
# A busy host must not turn a pass into a timeout.
WALL_LIMIT_FACTOR = 10
DETAIL_CHARS_MAX = 300

WRONG_PASS = "wrong passes"
SILENT_FAILURE = "wrong failures without a warning"
WARNED_FAILURE = "wrong failures with a warning"
REFUSAL = "refusals"
COLUMNS = [
    "problems", "joined problems", "programs", "pass in plain Python", "fail in plain Python",
    WRONG_PASS, SILENT_FAILURE, WARNED_FAILURE, REFUSAL,
]  # fmt: skip


@dataclass
class Program:
    name: str
    source: str
    may_warn: bool


@dataclass
class Problem:
    corpus: str
    name: str
    must_be_separate: bool
    reference: str = ""
    tests: list[str] = field(default_factory=list)
    programs: list[Program] = field(default_factory=list)

    @property
    def group(self) -> str:
        """The row of the table that counts this problem."""
        return f"{self.corpus}+reference" if self.reference else self.corpus

    @property
    def id(self) -> str:
        return f"{self.group}/{self.name}"

    def as_one_file(self, program: Program) -> str:
        return "\n".join([program.source, *self.tests, ""])


@dataclass
class Verdict:
    # None if there is no verdict: the row was rejected, or an infrastructure error occurred.
    passed: bool | None
    detail: str
    is_joined: bool = False
    has_warning: bool = False


def main() -> int:
    arguments = parse_arguments()
    files = [file for path in arguments.corpus for file in sorted(path.glob("*.txt")) or [path]]
    problems = [problem for file in files for problem in read_corpus(file)]
    problems = [
        problem for problem in problems if re.search(arguments.only, f"{problem.corpus}/{problem.name}")
    ]
    without = [replace(problem, reference="") for problem in problems]
    with_reference = [problem for problem in problems if problem.reference]
    problems = {"with": problems, "without": without, "both": without + with_reference}[arguments.reference]
    if not problems:
        sys.exit("error: no problem is selected")
    with tempfile.TemporaryDirectory() as scratch:
        plain = judge_plainly(problems, arguments)
        ours = judge(problems, arguments, arguments.keep or Path(scratch))
    return report(problems, plain, ours, arguments.list_joined)


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("corpus", type=Path, nargs="+")
    parser.add_argument(
        "--programs", type=Path, required=True, help="the folder of `coordinator` and `worker`"
    )
    parser.add_argument("--python", default=sys.executable, help="the interpreter of both sides")
    parser.add_argument(
        "--reference",
        choices=["with", "without", "both"],
        default="both",
        help="whether Roundhouse gets the reference solution of a problem that has one (default: both)",
    )
    parser.add_argument("--only", default="", metavar="REGEX", help="only problems whose FILE/NAME matches")
    parser.add_argument("--time-limit", type=int, default=5, metavar="SECONDS", help="CPU time (default: 5)")
    parser.add_argument("--cache", type=Path, help="a file that keeps the verdicts of plain Python")
    parser.add_argument("--keep", type=Path, help="keep the inputs and run directories here")
    parser.add_argument("--list-joined", action="store_true", help="name every joined problem")
    return parser.parse_args()


def read_corpus(file: Path) -> list[Problem]:
    problems: dict[str, Problem] = {}
    parts = re.split(r"^(===|---) (.*)\n", file.read_text(encoding="utf-8"), flags=re.MULTILINE)
    for marker, heading, text in zip(parts[1::3], parts[2::3], parts[3::3]):
        text = text.strip("\n")
        heading, flagged = re.subn(" separate$" if marker == "===" else " may-warn$", "", heading)
        if marker == "===" and " " not in heading and heading not in problems and not text:
            problem = problems[heading] = Problem(file.stem, heading, bool(flagged))
        elif marker == "===" or not problems or not re.fullmatch(r"tests?|reference|program \S+", heading):
            sys.exit(f"error: `{file}`: unexpected or repeated `{marker} {heading}`; see `--help`")
        elif heading in ("test", "tests"):
            problem.tests += [text] if heading == "test" else text.split("\n")
        else:
            problem.programs.append(Program(heading.split()[-1], text + "\n", bool(flagged)))
            if heading == "reference":
                problem.reference = text
    for problem in problems.values():
        if not problem.tests or not problem.programs:
            sys.exit(f"error: `{file}`: expected a test and a program in `{problem.name}`")
    return list(problems.values())


def judge_plainly(problems: list[Problem], arguments: argparse.Namespace) -> dict[str, Verdict]:
    """Returns the verdict of plain Python for each text of `Problem.as_one_file`."""
    version = subprocess.check_output([arguments.python, "-VV"], text=True)
    settings = [arguments.python, version, arguments.time_limit, PLAIN_PYTHON]
    texts = [problem.as_one_file(program) for problem in problems for program in problem.programs]
    keys = {text: hashlib.sha256(json.dumps([settings, text]).encode()).hexdigest() for text in texts}
    known = json.loads(arguments.cache.read_text()) if arguments.cache and arguments.cache.exists() else {}
    cpu_ms = 1000 * arguments.time_limit
    limits = {"cpu_ms": cpu_ms, "wall_ms": WALL_LIMIT_FACTOR * cpu_ms}
    case = {"language": "python3", "source": PLAIN_PYTHON, "expected": "passed", "limits": limits}
    cases = [{**case, "id": key, "input": text} for text, key in keys.items() if key not in known]
    command = [arguments.programs / "worker", "judge", "--cases", "-", "--zygote", "fresh"]
    command += ["--python", arguments.python]

    def run(share: list[dict[str, Any]]) -> list[dict[str, Any]]:
        ended = subprocess.run(command, input=json_lines(share), capture_output=True, text=True, check=False)
        results = [json.loads(line) for line in ended.stdout.split("\n") if line]
        if len(results) != len(share):
            sys.exit(f"error: `worker judge` ended with status {ended.returncode}\n{ended.stderr}")
        return results

    workers = len(os.sched_getaffinity(0))
    with ThreadPoolExecutor(workers) as pool:
        for results in pool.map(run, [cases[start::workers] for start in range(min(workers, len(cases)))]):
            for result in results:
                known[result["id"]] = [result["verdict"], result["stderr_tail"].strip().split("\n")[-1]]
    if arguments.cache:
        arguments.cache.write_text(json.dumps({key: it for key, it in known.items() if it[0] != "IE"}))
    verdicts = {}
    for text, key in keys.items():
        status, error = known[key]
        passed = None if status == "IE" else status == "AC"
        verdicts[text] = Verdict(passed, status if passed else f"{status} {error}")
    return verdicts


def judge(problems: list[Problem], arguments: argparse.Namespace, scratch: Path) -> dict[str, list[Verdict]]:
    """Returns Roundhouse's verdicts for the programs of each problem, by the problem's id."""
    scratch.mkdir(parents=True, exist_ok=True)
    directory = Path(tempfile.mkdtemp(dir=scratch))
    rows = [
        {"task_id": it.id, "text": "Pass the tests.", "code": it.reference, "test_list": it.tests}
        for it in problems
    ]
    samples = [{"task_id": it.id, "solution": program.source} for it in problems for program in it.programs]
    (directory / "problems.jsonl").write_text(json_lines(rows))
    (directory / "samples.jsonl").write_text(json_lines(samples))
    command = [
        arguments.programs.resolve() / "coordinator",
        "evaluate",
        "--lang",
        "en",
        "--output-dir",
        "runs",
    ]
    command += ["--problems", "problems.jsonl", "--samples", "samples.jsonl", "--python", arguments.python]
    command += ["--time-limit", f"{arguments.time_limit}s"]
    ended = subprocess.run(command, cwd=directory, capture_output=True, text=True, check=False)
    (directory / "output.txt").write_text(ended.stdout + ended.stderr)
    verdicts: dict[str, list[Verdict]] = {problem.id: [] for problem in problems}
    for summary in directory.glob("runs/run_*/summary.json"):
        for result in sorted(json.loads(summary.read_text())["results"], key=lambda result: result["sample"]):
            verdicts[result["source_id"]].append(verdict_of(result))
        return verdicts
    error = ended.stderr[max(0, ended.stderr.find("error:")) :].strip()
    if len(problems) == 1:
        return {problems[0].id: [Verdict(None, error)] * len(problems[0].programs)}
    # One rejected row stops the whole command. Isolate the row that the error names, or else bisect.
    line = re.search(r"problems\.jsonl`, (?:line|row) (\d+)", error)
    start, end = (int(line[1]) - 1, int(line[1])) if line else (0, len(problems) // 2)
    for part in problems[start:end], problems[:start] + problems[end:]:
        verdicts |= judge(part, arguments, scratch)
    return verdicts


def verdict_of(result: dict[str, Any]) -> Verdict:
    failed = [test for test in result["test_results"] if test["status"] != "AC"]
    warnings = [test["uncopied"] for test in failed if test.get("uncopied")]
    statuses = sorted({test["status"] for test in failed})
    has_verdict = result["outcome"] in ("passed", "failed") and "IE" not in statuses
    words = [*statuses, *warnings[:1], (result.get("error") or {}).get("message", "")]
    detail = " ".join(words).strip() or result["outcome"]
    return Verdict(
        result["passed"] if has_verdict else None, detail, result.get("joined", False), bool(warnings)
    )


def report(
    problems: list[Problem], plain: dict[str, Verdict], ours: dict[str, list[Verdict]], list_joined: bool
) -> int:
    """Prints the disagreements and the table of counts, and returns the exit status."""
    counts: dict[str, Counter[str]] = {}
    disagreements = 0
    for problem in problems:
        count = counts.setdefault(problem.group, Counter())
        is_joined = any(verdict.is_joined for verdict in ours[problem.id])
        count.update({"problems": 1, "joined problems": int(is_joined), "programs": len(problem.programs)})
        if is_joined and (problem.must_be_separate or list_joined):
            disagreements += problem.must_be_separate
            print(f"joined{', but must be separate' if problem.must_be_separate else ''}: {problem.id}")
        for program, own in zip(problem.programs, ours[problem.id], strict=True):
            theirs = plain[problem.as_one_file(program)]
            count["pass in plain Python"] += theirs.passed is True
            count["fail in plain Python"] += theirs.passed is False
            kind = kind_of_disagreement(theirs, own)
            if kind is None:
                continue
            count[kind] += 1
            if not (kind == WARNED_FAILURE and program.may_warn):
                disagreements += 1
                details = [" ".join(it.detail.split())[:DETAIL_CHARS_MAX] for it in (theirs, own)]
                mode = " (joined)" if is_joined else ""
                print(f"{kind}: {problem.id} {program.name}: Python: {details[0]}; ours{mode}: {details[1]}")
    counts["total"] = sum(counts.values(), Counter())
    print(f"\n| corpus | {' | '.join(COLUMNS)} |\n|{'---|' * (len(COLUMNS) + 1)}")
    for group, count in counts.items():
        print(f"| {group} | {' | '.join(str(count[column]) for column in COLUMNS)} |")
    print(f"\ndisagreements: {disagreements}")
    return 1 if disagreements else 0


def kind_of_disagreement(plain: Verdict, ours: Verdict) -> str | None:
    if plain.passed is None or ours.passed is None:
        return REFUSAL
    if plain.passed == ours.passed:
        return None
    if ours.passed:
        return WRONG_PASS
    return WARNED_FAILURE if ours.has_warning else SILENT_FAILURE


def json_lines(rows: list[dict[str, Any]]) -> str:
    return "".join(json.dumps(row) + "\n" for row in rows)


if __name__ == "__main__":
    sys.exit(main())
