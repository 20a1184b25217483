"""Finds the `coordinator` executable, which also contains the worker."""

import os
from importlib import metadata
from pathlib import Path

from ._errors import InfrastructureError


def find_coordinator() -> str:
    """Returns the executable of this installation. The PATH may lack it, or have another version."""
    directory = os.environ.get("ROUNDHOUSE_PROGRAMS")
    if directory:
        paths = [Path(directory, "coordinator")]
    else:
        # `pip install --target` puts it here, and records another path.
        paths = [Path(__file__).parent.parent / "bin" / "coordinator"]
        for package in metadata.distributions(name="roundhouse-bench"):
            paths += [Path(file.locate()) for file in package.files or [] if file.name == "coordinator"]
    for path in paths:
        if path.is_file():
            return str(path.resolve())
    raise InfrastructureError(
        f"`{paths[-1]}` does not exist\n"
        "hint: install `roundhouse-bench` with pip, or set ROUNDHOUSE_PROGRAMS to the directory of `coordinator`"
    )
