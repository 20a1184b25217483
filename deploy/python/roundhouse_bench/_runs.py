"""Reads the results of a run directory, and never changes the directory."""

from __future__ import annotations

import json
import os
import shutil
import subprocess
import tempfile
import warnings
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from ._program import find_coordinator

SCHEMA_VERSION_MAX = 1
REPORT_TIMEOUT_S = 600


@dataclass(frozen=True)
class Run:
    """A run. `summary` and `results` are those of summary.json, which docs/results.md describes."""

    path: Path
    summary: dict[str, Any] = field(repr=False)
    results: list[dict[str, Any]] = field(repr=False)

    @property
    def finished(self) -> bool:
        """Whether every sample has a verdict. Otherwise the score is a lower bound."""
        return all(result.get("outcome") not in ("open", "error") for result in self.results)

    def rows(self) -> list[dict[str, Any]]:
        """Returns a row for each sample, with the columns of `coordinator export --to csv`."""
        of_run = {"run_finished": self.finished, **_subject_of(self.summary)}
        return [{**_row_of(result), **of_run} for result in self.results]

    def to_pandas(self) -> Any:
        """Returns `rows()` as a `pandas.DataFrame`. You must install pandas yourself."""
        import pandas

        return pandas.DataFrame(self.rows())


def load_run(path: str | os.PathLike[str]) -> Run:
    """Reads a run directory or its summary.json, and warns if the run is unfinished.

    Raises:
        FileNotFoundError: There is no run at this path.
        ValueError: The run is damaged, or from a newer release.
    """
    path = Path(path).expanduser()
    file = path / "summary.json" if path.is_dir() else path
    if file.is_file():
        content = file.read_bytes()
    elif (path / ".state").is_dir():
        content = _summary_of_state(path)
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
        run = Run(file.parent, stored["summary"], stored["results"])
        run.rows()
    except (ValueError, KeyError, TypeError, AttributeError) as error:
        why = str(error) if isinstance(error, ValueError) else f"expected the summary of a run ({error!r})"
        raise ValueError(f"read `{file}`: {why}") from error
    if not run.finished:
        message = f"`{path}` is unfinished: samples whose `outcome` is `open` or `error` have no verdict"
        warnings.warn(message, RuntimeWarning, stacklevel=2)
    return run


def _summary_of_state(path: Path) -> bytes:
    """Builds the summary of a killed or running run, from a copy of its state."""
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
        return (copy / "summary.json").read_bytes().replace(bytes(copy), json.dumps(str(path))[1:-1].encode())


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
        "method": "" if only_judges else provenance.get("method", ""),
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
