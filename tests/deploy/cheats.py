"""Judges the shared cheats and their right counterparts at whatever isolation this host has. Only the latter may pass."""

import os
import runpy
from pathlib import Path

cheats = Path(os.environ["ROUNDHOUSE_SHARED"], "cheats")
os.environ["BIN"] = os.environ["ROUNDHOUSE_PROGRAMS"]
runner = runpy.run_path(str(cheats / "run.py"))
programs = runner["programs"]()
verdicts = runner["evaluate"]("humaneval", list(programs.values()), ["--i-know-this-is-unsafe"])
passed = {name for index, name in enumerate(programs) if verdicts[index]}
assert passed == {path.stem for path in cheats.glob("right/*.py")}, passed
print(f"of {len(programs)} programs, only the {len(passed)} right ones pass")
