"""Reads the results of run directories, and never changes them."""

from __future__ import annotations

import json
import os
import shutil
import subprocess
import tempfile
import warnings
from collections import Counter
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass, field
from functools import cached_property
from pathlib import Path
from typing import Any

from ._errors import InfrastructureError
from ._program import find_coordinator

SCHEMA_VERSION_MAX = 1
REPORT_TIMEOUT_S = 600
# How many levels of directories are searched, as in `coordinator compare --table`.
LEVELS_MAX = 4
ROUND_OUTCOMES = {True: "passed", False: "failed", None: "unjudged"}


@dataclass(frozen=True)
class Run:
    """A run. `summary` and `results` are those of summary.json, which docs/reference/run-directory.md describes."""

    path: Path
    summary: dict[str, Any] = field(repr=False)
    results: list[dict[str, Any]] = field(repr=False)
    _calls: dict[str, list[dict[str, Any]]] = field(repr=False, default_factory=dict)

    @property
    def finished(self) -> bool:
        """Whether every sample has a verdict. Otherwise the score may be only a range."""
        return all(result.get("outcome") not in ("open", "error") for result in self.results)

    @property
    def method_label(self) -> str:
        """The method with its version and its arguments, as tables name it."""
        return str(self._derived.get("method_label", _subject_of(self.summary)["method"]))

    @property
    def caveats(self) -> list[dict[str, Any]] | None:
        """The reasons to doubt the score. `None` for a run of an older release, if `coordinator` is missing."""
        return self._derived.get("caveats")

    @cached_property
    def _derived(self) -> dict[str, Any]:
        """Has `method_label` and `caveats`. For a summary without them, they come from the run's cell in a table."""
        if "caveats" in self.summary:
            return self.summary
        failures = (InfrastructureError, OSError, ValueError, LookupError, subprocess.SubprocessError)
        with suppress(*failures), tempfile.TemporaryDirectory() as copy:
            Path(copy, "summary.json").write_text(json.dumps({"summary": self.summary, "results": self.results[:1]}))
            command = [find_coordinator(), "compare", "--table", "--json", copy]
            ran = subprocess.run(command, capture_output=True, timeout=REPORT_TIMEOUT_S, check=True)
            return dict(json.loads(ran.stdout)["cells"][0])
        return {}

    def _last_columns(self) -> dict[str, Any]:
        kinds = None if self.caveats is None else ";".join(sorted({caveat["kind"] for caveat in self.caveats}))
        return {"method_label": self.method_label, "caveats": kinds}

    @property
    def retry(self) -> list[dict[str, Any]]:
        """The score and the cost of retrying, for each k. It needs several samples and public tests."""
        if "retry" not in self.summary and len(self.summary.get("pass_at_k", [])) > 1:
            message = f"an older release wrote `{self.path}` without `retry`; `coordinator report` adds it"
            warnings.warn(message, RuntimeWarning, stacklevel=2)
        of_run = {**_subject_of(self.summary), "copied_samples": sum(map(bool, _copies_of(self)))}
        return [{**point, **of_run, **self._last_columns()} for point in self.summary.get("retry") or []]

    def rows(self) -> list[dict[str, Any]]:
        """Returns a row for each sample, with the columns of `coordinator export --to csv`."""
        of_run: dict[str, Any] = {"run_finished": self.finished, **_subject_of(self.summary)}
        if self.summary.get("unjudged"):
            of_run.update(passed=None, accuracy=None)
        stage = {"stage": self.summary["stage"]["number"]} if "stage" in self.summary else {}
        points = ("points", "points_max") if any("points_max" in result for result in self.results) else ()
        rows = [
            {
                **_row_of(result),
                **of_run,
                **_details_of(result, self._calls.get(result["instance_id"], [])),
                **{key: result.get(key) for key in points},
                **stage,
            }
            for result in self.results
        ]
        for index, copy in enumerate(_copies_of(self)):
            rows[index].update(
                copied_from=";".join(copy.get("paid_by", [])),
                copied_tokens=copy.get("tokens", 0),
                paid_usd=copy.get("paid_usd", rows[index]["cost_usd"]),
            )
        last = self._last_columns()
        return [{**row, **last, "belief": result.get("belief", "")} for row, result in zip(rows, self.results)]

    def to_pandas(self) -> Any:
        """Returns `rows()` as a `pandas.DataFrame`. You must install pandas yourself."""
        return _frame_of(self.rows())


def load_run(path: str | os.PathLike[str]) -> Run:
    """Reads a run directory, its summary.json or a directory with only one run, and warns if the run is unfinished.

    Raises:
        FileNotFoundError: There is no run at this path, or there are several.
        ValueError: The run is damaged, or from a newer release.
    """
    path = _one_run(Path(path).expanduser())
    file = path / "summary.json" if path.is_dir() else path
    if file.is_file():
        content, ledger = file.read_bytes(), None
    elif (path / ".state").is_dir():
        content, ledger = _reports_of_state(path)
    else:
        runs = sorted(path.glob("run_*"))
        hint = f"the newest run in it is `{runs[-1]}`" if runs else "a run on a cluster has one when it ends"
        why = f"has no summary.json\nhint: {hint}" if path.is_dir() else "does not exist"
        raise FileNotFoundError(f"`{path}` {why}")
    try:
        stored = json.loads(content)
        version = stored["summary"].get("schema_version", 0)
        if version > SCHEMA_VERSION_MAX:
            raise ValueError(f"it has schema version {version}, so it needs a newer release")
        calls = _calls_of(_ledger_of(file, stored["summary"]) if ledger is None else ledger)
        run = Run(file.parent, stored["summary"], stored["results"], calls)
        run.rows()
    except (ValueError, KeyError, TypeError, AttributeError) as error:
        why = str(error) if isinstance(error, ValueError) else f"expected the summary of a run ({error!r})"
        raise ValueError(f"read `{file}`: {why}") from error
    if not run.finished:
        message = f"`{path}` is unfinished: samples whose `outcome` is `open` or `error` have no verdict"
        warnings.warn(message, RuntimeWarning, stacklevel=2)
    return run


def load_runs(*directories: str | os.PathLike[str], retry: bool = False) -> Any:
    """Returns one `pandas.DataFrame` of the runs in and below the directories.

    It has the columns of `Run.rows()`, the run's directory as `run`, and `replaced`, which is true if `--new` has
    replaced the run. A warning names such runs. A run that cannot be read, is not judged yet, or only retries or
    extends another run where that failed, is left out with a warning.
    With `retry=True`, the rows are those of `Run.retry`.

    Runs may share samples, and a warning then says so.
    A copy has `copied_from`, and only `paid_usd` adds up to the bill.

    Raises:
        FileNotFoundError: A directory does not exist, or there is no run with results.
    """
    found: dict[Path, Path] = {}
    for directory in (Path(directory).expanduser() for directory in directories):
        if not directory.is_dir():
            raise FileNotFoundError(f"there is no directory `{directory}`")
        for path in _runs_below(directory, LEVELS_MAX):
            found.setdefault(path.resolve(), path)
    rows: list[dict[str, Any]] = []
    # The number of runs that hold calls of each payer.
    holders: Counter[str] = Counter()
    sources: set[str] = set()
    replaced = {parent: _replaced_in(parent) for parent in {real.parent for real in found}}
    for real, path in found.items():
        try:
            run = load_run(path)
            if (run.summary.get("provenance") or {}).get("parent"):
                raise ValueError("it only retries the failed samples of another run")
            if "stage" in run.summary:
                raise ValueError("it is a later stage of a baseline, and has only problems that had failed")
            if run.summary.get("unjudged"):
                raise ValueError("it is not judged yet")
            is_replaced = not replaced[real.parent].isdisjoint([real.name, run.summary.get("run_id")])
            for row in run.retry if retry else run.rows():
                # Older columns keep their positions.
                newer = {name: row.pop(name) for name in ("method_label", "caveats")}
                rows.append({**row, "run": str(path), **newer, "replaced": is_replaced})
            payers = {payer for copy in _copies_of(run) for payer in copy.get("paid_by", [])}
            sources |= payers
            holders.update(payers | {run.summary.get("run_id", "")})
        except (OSError, ValueError) as error:
            warnings.warn(f"left out `{path}`: {error}", RuntimeWarning, stacklevel=2)
    if not rows:
        what = "a curve of retrying" if retry else "results"
        raise FileNotFoundError(f"there is no run with {what} below `{'`, `'.join(map(str, directories))}`")
    if any(holders[source] > 1 for source in sources):
        advice = "see `copied_samples`" if retry else "a copy has `copied_from`, and `paid_usd` adds up to the bill"
        warnings.warn(f"some runs share samples, so they are not independent: {advice}", RuntimeWarning, stacklevel=2)
    if old_runs := sorted({row["run"] for row in rows if row["replaced"]}):
        names = "`, `".join(old_runs)
        message = f"new runs have replaced `{names}`; tables leave out such runs, and so does `frame[~frame.replaced]`"
        warnings.warn(message, RuntimeWarning, stacklevel=2)
    return _frame_of(rows)


def _replaced_in(experiment: Path) -> set[str]:
    """Returns the directory names that `run --new` has replaced, and the ids that `submit --new` has."""
    replaced: set[str] = set()
    for file in [experiment / ".superseded.json", *experiment.glob("*/superseded.json")]:
        with suppress(OSError, ValueError, TypeError):
            replaced.update(json.loads(file.read_bytes()))
    return replaced


def _copies_of(run: Run) -> list[dict[str, Any]]:
    """Returns `copied` of each result. It is empty if the run made all of the sample's calls."""
    source = (run.summary.get("provenance") or {}).get("source")
    if "copies" in run.summary or not source:
        return [result.get("copied") or {} for result in run.results]
    # Older releases name only the source of a run's first samples.
    count = source.get("samples", len(run.results))
    return [
        {"paid_by": [source["run"]], "tokens": result.get("tokens_used", 0), "paid_usd": 0.0} if index < count else {}
        for index, result in enumerate(run.results)
    ]


def _one_run(path: Path) -> Path:
    """Returns the only run below `path`, or else `path` itself."""
    found = list(_runs_below(path, LEVELS_MAX))
    if found in ([], [path]):
        return path

    # A run on a cluster has neither a state nor a summary until it ends.
    found += [run for run in path.glob("run_*") if run.is_dir() and not any(_runs_below(run, LEVELS_MAX))]
    runs = sorted({run.resolve(): run for run in found}.values(), reverse=True)
    if len(runs) > 1:
        message = f"`{path}` is not a run directory, but holds {len(runs)} runs"
        hint = f"use `load_runs`, or name one run, such as `{runs[0]}`"
        raise FileNotFoundError(f"{message}\nhint: {hint}")
    return runs[0]


def _runs_below(directory: Path, levels: int) -> Iterator[Path]:
    # An unreadable directory counts as empty.
    with suppress(OSError):
        if (directory / "summary.json").is_file() or (directory / ".state").is_dir():
            yield directory
        elif levels > 0:
            for below in sorted(directory.iterdir()):
                if not below.name.startswith("."):
                    yield from _runs_below(below, levels - 1)


def _frame_of(rows: list[dict[str, Any]]) -> Any:
    import pandas

    frame = pandas.DataFrame(rows)
    # The newest column comes last, so that the others keep their positions.
    if "belief" in frame:
        frame["belief"] = frame.pop("belief")

    # These columns are numeric even if no cost is known.
    return frame.astype({name: float for name in ("cost_usd", "paid_usd") if name in frame})


def _ledger_of(file: Path, summary: dict[str, Any]) -> bytes:
    """Reads the ledger that belongs to a summary. Runs of the earliest releases have none."""
    # baseline_results.json is in the directory where the run was started.
    output = "" if file.name == "summary.json" else (summary.get("provenance") or {}).get("output", "")
    with suppress(OSError):
        return (file.parent / output / "ledger.jsonl").read_bytes()
    return b""


def _calls_of(ledger: bytes) -> dict[str, list[dict[str, Any]]]:
    """Groups the lines of a ledger by sample."""
    calls: dict[str, list[dict[str, Any]]] = {}
    for line in ledger.splitlines():
        # A crash can leave a partial line.
        with suppress(ValueError):
            call = json.loads(line)
            calls.setdefault(call["problem"], []).append(call)
    return calls


def _reports_of_state(path: Path) -> tuple[bytes, bytes]:
    """Builds the summary and the ledger of a killed or running run, from a copy of its state."""
    with tempfile.TemporaryDirectory() as directory:
        copy = Path(directory, "run")
        # A running run writes a blob, then the database, then its logs. So they are copied in the opposite order.
        last = {"db": 1, "blobs": 2}
        (copy / ".state").mkdir(parents=True)
        for part in sorted((path / ".state").iterdir(), key=lambda part: last.get(part.name, 0)):
            # It also has sockets, and files that disappear. `report` fails if it needs one of those.
            with suppress(shutil.Error, FileNotFoundError):
                if part.is_dir():
                    shutil.copytree(part, copy / ".state" / part.name, copy_function=shutil.copyfile)
                elif part.is_file():
                    shutil.copyfile(part, copy / ".state" / part.name)
        command = [find_coordinator(), "report", str(copy)]
        ran = subprocess.run(command, capture_output=True, timeout=REPORT_TIMEOUT_S, check=False)
        if ran.returncode != 0:
            cause = ran.stderr.decode(errors="replace").strip().partition("\n")[0]
            raise ValueError(f"read a copy of `{path}`: {cause}\nhint: if the run is in progress, try again")
        # The summary names the directories of the problems.
        summary = (copy / "summary.json").read_bytes()
        summary = summary.replace(bytes(copy), json.dumps(str(path))[1:-1].encode())
        return summary, _ledger_of(copy / "summary.json", {})


def _subject_of(summary: dict[str, Any]) -> dict[str, str]:
    """Names the model, the method and the benchmark as the exports do. An unknown name is empty."""
    provenance = summary.get("provenance") or {}
    model = summary.get("model") or ""
    only_judges = provenance.get("offline") and model != "reference" and not model.startswith("recorded:")
    data_set = provenance.get("data_set") or {}
    rules = data_set.get("benchmark") or {}
    benchmark = rules.get("name") or data_set.get("name", "")
    if data_set and not rules.get("has_own_files"):
        others = len(data_set.get("paths", [])) - 1
        benchmark += f" ({Path(data_set['path']).name}{f' +{others}' if others > 0 else ''})"
    return {
        "model": model,
        "method": provenance.get("given_method", "" if only_judges else provenance.get("method", "")),
        "benchmark": benchmark,
    }


def _row_of(result: dict[str, Any]) -> dict[str, Any]:
    """The earliest releases wrote only some of these keys."""
    verdicts = [test["status"] for test in result.get("test_results", [])]
    return {
        "problem": result["instance_id"],
        "id": result.get("source_id") or result["instance_id"],
        "sample": result.get("sample", 0),
        "outcome": result.get("outcome", "passed" if result["passed"] else "failed"),
        "passed": result["passed"],
        "verdict": next((verdict for verdict in verdicts if verdict != "AC"), "AC" if verdicts else ""),
        "accuracy": result["accuracy"],
        "tests": result.get("test_count", 0),
        "passed_tests": result.get("passed_tests", 0),
        "rounds": result.get("rounds", 0),
        "stop_reason": result.get("stop_reason") or "",
        "tokens": result.get("tokens_used", 0),
        "program": result["code"],
    }


def _details_of(result: dict[str, Any], calls: list[dict[str, Any]]) -> dict[str, Any]:
    """Returns the columns that follow those of the run."""
    costs = [call["usd"] for call in calls if call.get("usd") is not None]
    seconds = sum(call.get("duration_ms") or 0 for call in calls) / 1000
    seconds += sum(test.get("time_cost", 0) for test in result.get("test_results", []))
    return {
        "difficulty": result.get("difficulty", ""),
        "tags": ";".join(result.get("tags", [])),
        "date": result.get("date", ""),
        "cost_usd": round(sum(costs), 9) if costs else None,
        "seconds": round(seconds, 9),
        "failure_cause": result.get("failure_cause", ""),
        "answered_by": result.get("answered_by", ""),
        "round_outcomes": ";".join(ROUND_OUTCOMES[it["passed"]] for it in result.get("round_results", [])),
        "skipped_tests": _skipped_tests_of(result),
    }


def _skipped_tests_of(result: dict[str, Any]) -> int:
    """Counts the skipped tests that might have passed. Older releases wrote no `skipped_tests`."""
    if result["passed"] or _row_of(result)["verdict"] == "CE":
        return 0
    return sum(test.get("not_run", False) for test in result.get("test_results", []))
