"""Prints the bytecode of the checker in `main.py`. The checker never runs in this process, so it cannot forge the code."""

from __future__ import annotations

import marshal
import sys
from types import CodeType


def constant_sets(code: CodeType) -> list[list[object]]:
    """Returns the items of each constant set, in the order of iteration."""
    sets = []
    for constant in code.co_consts:
        if isinstance(constant, frozenset):
            sets.append(list(constant))
        elif isinstance(constant, CodeType):
            sets.extend(constant_sets(constant))
    return sets


with open("main.py", "rb") as file:
    compiled = compile(file.read(), "main.py", "exec", dont_inherit=True)
stored = marshal.dumps(compiled)

# A constant set may iterate in another order after it has been stored. Such a checker is compiled for each test.
if constant_sets(marshal.loads(stored)) == constant_sets(compiled):
    sys.stdout.buffer.write(stored)
