"""Compares the verdicts and points of contest packages with those of other judges, and fails on a difference.

`problemtools` judges the submissions of Kattis packages with both tools, and times them. It has no sandbox.
`frontier` judges a random sample of Frontier-CS's published programs.

Both judges get the same limits, and used CPython 3.11 for the figures in README.md. The ICPC contests have
few wrong submissions, so `--mutants` adds changed copies of correct ones.

That page's figures for Frontier-CS predate our reading of `Ratio:`, whose rounding explains 6 of the 34
scores that differ. Another 13 depend on the clock, on chance or on the time limit. For 11, the authors
probably used other tests, or published only zeros. The last 4 have no known cause.
"""

from __future__ import annotations

import argparse
import csv
import json
import os
import random
import re
import shutil
import subprocess
import sys
import tempfile
import time
from pathlib import Path

# Both tools use this interpreter and any JDK. By default, problemtools wants PyPy and Java 21.
LANGUAGES = """\
python3: {compile: 'PYTHON -m py_compile {files}', run: 'PYTHON "{mainfile}"'}
java: {compile: 'javac -encoding UTF-8 -sourcepath {path} -d {path} {files}'}
""".replace("PYTHON", sys.executable)
MUTATIONS = {" + ": " - ", " - ": " + ", " < ": " <= ", " > ": " >= ", " == ": " != ", " * ": " + ", "max(": "min("}
# The result of a submission under the time limit. If extra time changed it, an earlier line has that result.
THEIR_RESULT = re.compile(
    r"(\w+/\S+) \(.*?\) (?:OK:|got|was fully accepted:|sensitive to time limit: limit of \S+ secs ->) "
    r"([A-Z]+)(?: \(([\d.]+)\))? \["
)
THEIR_VERDICTS = {"RTE": "RE"}


def add_mutants(package: Path, count: int) -> None:
    """Adds copies of accepted programs in C++ and Python, each with one operator changed."""
    programs = sorted(it for it in package.glob("submissions/accepted/*") if it.suffix in (".cc", ".cpp", ".py"))
    texts = {it: it.read_text(errors="replace") for it in programs}
    places = [(it, old, at.start()) for it in programs for old in MUTATIONS for at in re.finditer(re.escape(old), texts[it])]
    for number, (program, old, at) in enumerate(random.Random(0).sample(places, min(count, len(places)))):
        mutant = package / f"submissions/wrong_answer/mutant{number}{program.suffix}"
        mutant.parent.mkdir(exist_ok=True)
        mutant.write_text(texts[program][:at] + MUTATIONS[old] + texts[program][at + len(old) :])


def keep_accepted_cpp(package: Path) -> None:
    """Removes every other submission."""
    for submission in list(package.glob("submissions/*/*")):
        if submission.is_dir() and not submission.is_symlink():
            shutil.rmtree(submission)
        elif submission.parent.name != "accepted" or submission.suffix not in (".cc", ".cpp"):
            submission.unlink()


def run(command: list[str | Path], directory: Path) -> tuple[str, float]:
    """Returns a command's standard output, and its time in seconds."""
    start, environment = time.monotonic(), {**os.environ, "XDG_CONFIG_HOME": str(directory)}
    ran = subprocess.run(command, cwd=directory, env=environment, stdout=subprocess.PIPE, text=True, check=False)
    return ran.stdout, time.monotonic() - start


def beside_problemtools(args: argparse.Namespace, directory: Path) -> int:
    contest = shutil.copytree(args.contest, directory / "contest", symlinks=True)
    (directory / "problemtools").mkdir()
    (directory / "problemtools/languages.yaml").write_text(LANGUAGES)
    for package in contest.iterdir():
        if args.accepted_cpp:
            keep_accepted_cpp(package)
        add_mutants(package, args.mutants)
    flags = ["--json", "--skip-unsupported", "--python", sys.executable, *args.flags]
    output, our_seconds = run([args.coordinator, "dataset", "verify", contest, *flags], directory)
    programs, their_seconds, differences = json.loads(output)["programs"], 0.0, 0
    for problem in dict.fromkeys(it["problem"] for it in programs):
        ours = {it["file"]: it for it in programs if it["problem"] == problem}
        seconds = str(next(iter(ours.values()))["time_limit_ms"] / 1000)
        # With several threads, problemtools also runs the tests of a group that has failed, which takes far longer.
        threads = 1 if any(it["points_max"] for it in ours.values()) else os.cpu_count()
        flags = ["-p", "submissions", "-t", seconds, "-j", str(threads), "-s", "|".join(map(re.escape, ours))]
        output, took = run([args.verifyproblem, contest / problem, *flags], directory)
        their_seconds += took
        theirs = {name: result for name, *result in reversed(THEIR_RESULT.findall(output))}
        for name, our in ours.items():
            verdict, points = theirs.get(name, ("CE", ""))
            if our["points_max"] is None:
                pair = our["verdict"], THEIR_VERDICTS.get(verdict, verdict)
            else:
                # problemtools prints the total without decimals.
                pair = round(our["points"]), round(float(points or 0))
            if pair[0] != pair[1]:
                differences += 1
                print(f"{problem} ({seconds} s), {name}: {pair[0]} ({our['verdict']}) here, {pair[1]} in problemtools")
    labelled = [it["is_as_labelled"] for it in programs if "/mutant" not in it["file"]]
    print(f"{sum(labelled)} of {len(labelled)} submissions are as labelled")
    print(f"{len(programs) - differences} of {len(programs)} results agree, mutants included")
    print(f"{our_seconds:.0f} s against {their_seconds:.0f} s: {their_seconds / our_seconds:.2f}x")
    return differences


def beside_frontier(args: argparse.Namespace, directory: Path) -> int:
    csv.field_size_limit(1 << 30)
    with args.results.open(newline="") as file:
        rows = [it for it in csv.DictReader(file) if it["status"] == "success"]
    root = args.repository / "algorithmic"

    def is_complete(row: dict[str, str]) -> bool:
        has_input = (root / "problems" / row["problem"] / "testdata/1.in").exists()
        return has_input and (root / "solutions" / row["solution"]).exists()

    rows = random.Random(0).sample([it for it in rows if is_complete(it)], args.programs)
    rows.sort(key=lambda it: int(it["problem"]))
    programs = [(root / "solutions" / it["solution"]).read_text(errors="replace") for it in rows]
    lines = (json.dumps({"task_id": row["problem"], "solution": it}) for row, it in zip(rows, programs))
    (directory / "samples.jsonl").write_text("\n".join(lines))
    flags = ["--samples", "samples.jsonl", "--partial", "--skip-unsupported", *args.flags]
    run([args.coordinator, "evaluate", "--benchmark", "frontier-cs", "--problems", args.repository, *flags], directory)
    results, differences = json.loads((directory / "baseline_results.json").read_text())["results"], 0
    results.sort(key=lambda it: (it["position"], it["sample"]))
    for row, result in zip(rows, results, strict=True):
        # The published scores come from messages with four decimals.
        if result.get("points") is None or abs(result["points"] - float(row["score"])) > 0.01:
            differences += 1
            verdicts = " ".join(sorted({test["status"] for test in result["test_results"]}))
            print(f"{row['solution']}: {result.get('points')} ({verdicts}) here, {row['score']} published")
    print(f"{len(rows) - differences} of {len(rows)} scores agree")
    return differences


def main() -> int:
    def path(text: str) -> Path:
        return Path(text).absolute()

    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("--coordinator", type=path, default="target/release/coordinator")
    parser.add_argument("--flag", dest="flags", action="append", default=[], help="a further flag for the coordinator")
    parts = parser.add_subparsers(required=True)
    part = parts.add_parser("problemtools")
    part.add_argument("contest", type=path, help="a directory of packages")
    part.add_argument("--mutants", type=int, default=0, help="the number of changed programs for each problem")
    part.add_argument("--accepted-cpp", action="store_true", help="judge only the accepted submissions in C++")
    part.add_argument("--verifyproblem", default="verifyproblem")
    part.set_defaults(compare=beside_problemtools)
    part = parts.add_parser("frontier")
    part.add_argument("repository", type=path, help="a checkout of Frontier-CS")
    part.add_argument("results", type=path, help="batch/algorithmic/results.csv of Frontier-CS-Result")
    part.add_argument("--programs", type=int, default=200)
    part.set_defaults(compare=beside_frontier)
    args = parser.parse_args()
    with tempfile.TemporaryDirectory() as directory:
        return int(args.compare(args, Path(directory)) > 0)


if __name__ == "__main__":
    sys.exit(main())
