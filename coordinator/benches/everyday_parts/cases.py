"""What the benchmark times. The cases of a part run in order, in one directory."""

from __future__ import annotations

from typing import NamedTuple


class Case(NamedTuple):
    """`command` and `proof` may name the facts of `Place.facts` in braces."""

    name: str
    # Arguments of `coordinator`; `call NAME` of calls.py; `page PATH` in a new viewer; or `reload PATH`.
    command: str
    # The arguments of plain.py.
    plain: str
    # A pattern that the output must have, as often as the fact `times` says.
    proof: str
    times: str = "one"
    # A pattern for the files that the command writes. They count as its output.
    writes: str = ""
    # Whether a second execution would do less work.
    is_single: bool = False
    status: int = 0


class Part(NamedTuple):
    unit: str
    # The smallest size, which gives the start-up cost, and the usual size.
    smallest: int
    usual: int
    cases: list[Case]
    # A run has this many samples of each problem. Without it, the size is the number of runs.
    samples_each: int | None = None
    has_cluster: bool = False


JUDGE = "judge scripts.jsonl"
PROBLEMS = "read problems.jsonl"
SUMMARY = "read {first}/summary.json"
SUMMARIES = "read runs/*/*/summary.json"

EVALUATE = "evaluate --problems problems.jsonl --samples samples.jsonl"
# The samples of `reference` are all alike, and those of a model are not. So verdicts must not be reused.
REFERENCE = "--problems problems.jsonl --model reference --method direct --samples 10 --no-cache --name reference"
SWEEP = "--config sweep.toml --budget-tokens 100000000"
LOCAL_SWEEP = f"run {SWEEP} --base-url {{model_url}} --workers 8"
SCORE = r"\b{passed}/{samples}\b"
COMPLETE = r"\b{samples}/{samples}\b"
TABLE_ROW = r"^m\d+ +direct +\d"
DIFFERENCE = "B minus A"
RESULT = r"result: {passed}\."
LAST_PROBLEM = r"problem_0*{problems}\b"
EXPERIMENT_PAGE = "/scores?experiment=runs/sweep"
PROBLEM_PAGE = "/problem?run={first}&name=problem_001"
PAIR_PAGE = "/compare?run={first}&run={last}"
FETCH_RUN = Case("fetch", "fetch last --output-dir copy", "copy runs", r"^\{{", "samples", "copy/**/evaluation.json")
FETCH_RUNS = Case("fetch", "fetch sweep --output-dir copy", "copy runs", r"^\{{", "runs", "copy/**/summary.json")

RUN = [
    Case("evaluate", f"{EVALUATE} --output-dir runs/given", JUDGE, SCORE, is_single=True),
    Case("run", f"run {REFERENCE}", JUDGE, COMPLETE, is_single=True),
    Case("run, nothing to do", f"run {REFERENCE}", SUMMARY, r"reference +direct +100\.0"),
    Case("run --resume, nothing to do", "run --resume {last}", SUMMARY, "nothing to do", status=4),
    Case("report", "report {first}", SUMMARY, SCORE),
    Case("report --html", "report {first} --html -q", SUMMARY, "</html>", writes="{first}/REPORT.html"),
    Case("show", "show {first} {problems}", SUMMARY, LAST_PROBLEM),
    Case("reproduce", "reproduce {last}", SUMMARY, "coordinator run --model reference"),
    Case("export --to csv", "export {first} --to csv", SUMMARY, r"^problem_\d+", "samples"),
    Case("export --to samples", "export {first} --to samples", SUMMARY, '"task_id"', "samples"),
    Case("export --to parquet", "export {first} --to parquet -o table", SUMMARY, "PAR1$", writes="table"),
    Case("export --to inspect", "export {last} --to inspect", SUMMARY, r'"total_samples": *{samples}\b'),
    Case("compare", "compare {first} {last}", SUMMARIES, DIFFERENCE),
    Case("figures", "figures {first}", SUMMARY, "</svg>", writes="figures/verdicts-*"),
    Case("first page", "page /", SUMMARIES, "runs%2Fgiven"),
    Case("page of a run", "page /run?run={first}", SUMMARY, SCORE),
    Case("page of a run, again", "reload /run?run={first}", SUMMARY, SCORE),
    Case("page of a problem, again", f"reload {PROBLEM_PAGE}", SUMMARY, "task/1"),
    Case("page of two runs", f"page {PAIR_PAGE}", SUMMARIES, DIFFERENCE),
    Case("load_run", "call load_run", SUMMARY, RESULT),
]
CLUSTER = [
    Case("submit --wait", f"submit {REFERENCE} --wait", JUDGE, COMPLETE, is_single=True),
    Case("submit, nothing to do", f"submit {REFERENCE} --wait", SUMMARY, COMPLETE),
    Case("status RUN", "status last", SUMMARY, " {samples} passed"),
    Case("watch --once", "watch last --once", SUMMARY, COMPLETE),
    Case("explain", "explain last {problems}", SUMMARY, "is finished"),
    FETCH_RUN._replace(is_single=True),
    FETCH_RUN._replace(name="fetch, again", plain="stat runs"),
]
RUNS = [
    Case("submit --config", f"submit {SWEEP} --wait", JUDGE, TABLE_ROW, "runs", is_single=True),
    Case("submit --config, nothing to do", f"submit {SWEEP} --wait", SUMMARIES, TABLE_ROW, "runs"),
    Case("status", "status --all", SUMMARIES, " complete ", "runs"),
    Case("runs list", "runs list", SUMMARIES, " complete ", "runs"),
    FETCH_RUNS._replace(is_single=True),
    FETCH_RUNS._replace(name="fetch, again", plain="stat runs"),
    Case("compare --table", "compare --table runs", SUMMARIES, TABLE_ROW, "runs"),
    Case("figures", "figures runs", SUMMARIES, "</svg>", writes="figures/*"),
    Case("page of an experiment", f"page {EXPERIMENT_PAGE}", SUMMARIES, r"\bm{runs}\b"),
    Case("page of an experiment, again", f"reload {EXPERIMENT_PAGE}", SUMMARIES, r"\bm{runs}\b"),
    Case("page of a run, again", "reload /run?run={first}", SUMMARY, "Pass@1"),
    Case("page of a problem, again", f"reload {PROBLEM_PAGE}", SUMMARY, "task/1"),
    Case("page of two runs, again", f"reload {PAIR_PAGE}", SUMMARIES, DIFFERENCE),
    Case("load_runs", "call load_runs", SUMMARIES, r"result: {runs}\."),
]
EXPERIMENT = [
    Case("run --config", LOCAL_SWEEP, JUDGE, TABLE_ROW, "runs", is_single=True),
    Case("run --config, nothing to do", LOCAL_SWEEP, SUMMARIES, TABLE_ROW, "runs"),
]
PLAN = [Case("run --config --dry-run", f"{LOCAL_SWEEP} --dry-run", "read scripts.jsonl", "estimate for {samples} ")]
DATASET = [
    Case("dataset show", "dataset show problems.jsonl", PROBLEMS, r"^problems +{problems}$"),
    Case("run --dry-run", f"{LOCAL_SWEEP} --model m1 --dry-run", PROBLEMS, "estimate for {samples} "),
    Case("run --subset 10", f"{LOCAL_SWEEP} --model m1 --subset 10 --new", PROBLEMS, TABLE_ROW, is_single=True),
]
CALLS = ("Judge.judge", "Judge.judge_many", "Benchmark.judge_many", "code_reward", "compute_score_batch", "CodeEval")
JUDGING = [
    Case("dataset verify", "dataset verify problems.jsonl", JUDGE, "{problems} of {problems} correct", is_single=True),
    *(Case(name, f"call {name}", JUDGE, RESULT, is_single=True) for name in CALLS),
]

PARTS = {
    "run": Part("samples", 20, 200, RUN, samples_each=10),
    "cluster": Part("samples", 20, 200, CLUSTER, samples_each=10, has_cluster=True),
    "runs": Part("runs", 2, 30, RUNS, has_cluster=True),
    "experiment": Part("runs", 2, 6, EXPERIMENT),
    "plan": Part("runs", 2, 100, PLAN),
    "dataset": Part("problems", 10, 200, DATASET, samples_each=1),
    "judging": Part("programs", 4, 50, JUDGING, samples_each=1),
}
