"""Runs a program of several files in the sandbox. The judge appends a call of `launch`."""

from __future__ import annotations

import binascii
import os
import runpy
import sys


def launch(main: str, files: dict[str, str]) -> None:
    """Writes the files, whose contents are in Base64, and runs the one called `main`."""
    for path, content in files.items():
        os.makedirs(os.path.dirname(path), exist_ok=True)
        with open(path, "wb") as file:
            file.write(binascii.a2b_base64(content))

    main = os.path.abspath(main)
    sys.path[:1] = [os.path.dirname(main), os.path.abspath("src")]
    # An answer may open an included file. A validator stays where its arguments lead to its files.
    if len(sys.argv) == 1:
        os.chdir("src")

    try:
        runpy.run_path(main, run_name="__main__")
    except SyntaxError:
        # After an error without a traceback, the judge checks which file does not compile.
        sys.tracebacklimit = 0
        raise
