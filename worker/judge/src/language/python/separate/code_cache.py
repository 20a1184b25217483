"""The compiled code of a problem's tests. The worker keeps it, so that the tests of later programs need no compiler."""

from __future__ import annotations

import marshal
from contextlib import suppress
from types import CodeType

# The most source text whose code is kept for one problem.
SOURCE_BYTES_MAX = 64 << 10


class CodeCache:
    """Code by its source, file name and flags."""

    def __init__(self) -> None:
        self.known: dict[tuple[bytes, str, int], CodeType] = {}
        self.new: dict[tuple[bytes, str, int], CodeType] = {}
        self.bytes_left = SOURCE_BYTES_MAX

    def load(self, stored: bytes) -> None:
        if stored:
            self.bytes_left, self.known = marshal.loads(stored)

    def compile(self, source: bytes, file: str, flags: int = 0) -> CodeType:
        key = source, file, flags
        code = self.known.get(key) or self.new.get(key)
        if code is None:
            code = compile(source, file, "exec", flags, True)
            if len(source) <= self.bytes_left:
                self.bytes_left -= len(source)
                self.new[key] = code
        return code

    def dump(self) -> bytes:
        """The argument for a later `load`. It is empty if there is nothing new to keep."""
        with suppress(ValueError, RecursionError, MemoryError):
            if new := {key: code for key, code in self.new.items() if not has_set(code)}:
                return marshal.dumps((self.bytes_left, {**self.known, **new}))
        return b""


def has_set(code: CodeType) -> bool:
    """A constant set may iterate in another order after it has been stored."""
    return any(type(it) is frozenset or type(it) is CodeType and has_set(it) for it in code.co_consts)
