"""The compiled code of a problem's tests. The worker keeps it, so that the tests of later programs need no compiler.

The code comes from a process that only compiles. No harness, test or program runs there, so none can forge the code.
"""

from __future__ import annotations

import marshal
from collections.abc import Iterable
from contextlib import suppress
from types import CodeType

# The most source text whose code is kept for one problem.
SOURCE_BYTES_MAX = 64 << 10


class CodeCache:
    """Code by its source, file name and flags."""

    def __init__(self) -> None:
        self.known: dict[tuple[bytes, str, int], CodeType] = {}

    def load(self, stored: bytes) -> None:
        if stored:
            self.known = marshal.loads(stored)

    def compile(self, source: bytes, file: str, flags: int = 0) -> CodeType:
        return self.known.get((source, file, flags)) or compile(source, file, "exec", flags, True)


def compile_all(sources: Iterable[tuple[bytes, str, int]]) -> bytes:
    """Returns the argument for `CodeCache.load`. It leaves out whatever cannot be compiled or stored."""
    known, bytes_left = {}, SOURCE_BYTES_MAX
    for source, file, flags in sources:
        bytes_left -= len(source)
        if bytes_left < 0:
            break
        with suppress(Exception):
            code = compile(source, file, "exec", flags, True)
            if not has_set(code):
                known[source, file, flags] = code
    return marshal.dumps(known)


def has_set(code: CodeType) -> bool:
    """A constant set may iterate in another order after it has been stored."""
    return any(type(it) is frozenset or type(it) is CodeType and has_set(it) for it in code.co_consts)
