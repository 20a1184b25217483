"""Checks the results file of the README's first run.

The bundled problems also run without a sandbox, so the score alone would not show that the sandbox works.
"""

import json
import sys
from pathlib import Path

summary = json.loads(Path(sys.argv[1]).read_bytes())["summary"]
found = summary["passed"], summary["total"], summary["provenance"]["isolation"]
print("passed, total and isolation:", *found)
if found not in [(13, 14, "full"), (13, 14, "full-nocg")]:
    sys.exit("error: 13 of 14 problems must pass, with full isolation")
