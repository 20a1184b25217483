"""What the two processes of a function task have in common: their start, and the messages between them.

A message is a kind, the length of its content, the CPU time of its sender in microseconds, and the content. A
request has a pickled list of pickles, and the program answers each with a value in the form of `values.py`:

| request | each pickle | answers |
|---|---|---|
| PREPARE | the harness unless the fork server has it, and the setup | RETURNED, RAISED |
| LOAD | the name of the function | RETURNED with the names that could affect a test, RAISED, UNCOMPILED |
| IMPORT | lines that import modules | RETURNED |
| CALL | what to call, its arguments and keyword arguments, and an `Update` or None | RETURNED, RAISED |
| QUIT | nothing | none |

A call without an `Update` only copies values. It neither reads nor changes the table of `shared.py`, so it can be sent
before earlier calls have been answered. In a pickle, an integer is the persistent id of a shared object, and a string
that of an object for which the tests have a stand-in.
"""

from __future__ import annotations

import gc
import os
import sys
from collections.abc import Callable
from struct import Struct
from time import process_time_ns
from typing import Any, Dict, List, Tuple

PREPARE, LOAD, IMPORT, CALL, QUIT = b"P", b"L", b"I", b"C", b"Q"
RETURNED, RAISED, UNCOMPILED = b"r", b"x", b"u"
HEAD = Struct("<cQQ")
# What a CALL can name instead of a callable: the function under test, and three operations on its first argument.
FUNCTION, NEXT, ITEMS, METHOD = "function", "next", "items", "method"
# The newly shared objects by number; containers with their new items; the numbers that are no longer shared; and whether
# a change to any other argument has to be reported.
Update = Tuple[Dict[int, Any], List[Tuple[Any, List[Any]]], List[int], bool]
# A class of these modules crosses by its name.
CLASS_MODULES = ("builtins", "collections", "datetime", "decimal", "fractions")
# The first letter that stands for a cell of a large table. JSON escapes no character from here on.
FIRST_CODE = ord("a")
# The interpreter specialises a function after it has run several times.
REHEARSALS = 10


class Channel:
    """The two pipes to the other process. Until `Process.begin` connects it, a channel receives what it has sent."""

    def __init__(self) -> None:
        incoming, outgoing = self.files = os.pipe()
        self.incoming, self.outgoing = os.fdopen(incoming, "rb", 1 << 16), os.fdopen(outgoing, "wb", 1 << 16)
        # The CPU time of the other process, as its last message states it.
        self.cpu_us = 0
        self.bytes_max = sys.maxsize

    def send(self, kind: bytes, content: bytes) -> None:
        self.outgoing.write(HEAD.pack(kind, len(content), process_time_ns() // 1000))
        self.outgoing.write(content)
        self.outgoing.flush()

    def receive(self) -> tuple[bytes, bytes]:
        """The next message; its content is empty if it is too long. Raises `EOFError` if the other process has ended."""
        kind, length, self.cpu_us = HEAD.unpack(self.read(HEAD.size))
        return kind, self.read(length) if length <= self.bytes_max else b""

    def read(self, length: int) -> bytes:
        content = self.incoming.read(length)
        if len(content) < length:
            raise EOFError
        return content


class Process:
    """The start of either process. It is a fork server if ROUNDHOUSE_ZYGOTE names the directory of `zygote.py`.

    Page faults take most of the time of a short run, since a fork copies each page in which it uses an object. So
    whatever depends on neither the program nor its tests should be created before `begin`.
    """

    def __init__(self, imports: str) -> None:
        sys.argv[:] = ["main.py"]
        # A program may have modules of these names.
        for name in ("side", "shared", "values", "stand_ins", "decoder", "failure", "calls", "code_cache"):
            sys.modules.pop(name, None)
        module = sys.modules["main"] = type(sys)("main")
        module.__file__ = "main.py"
        self.names: dict[str, Any] = vars(module)
        for name in imports.split():
            try:
                __import__(name)
            except ImportError:
                # The harness that needs it will fail.
                pass
        # In a fork server: the code of the harness, or its source if that does not compile.
        self.harness: Any = None
        self.link: Any = None
        if directory := os.environ.pop("ROUNDHOUSE_ZYGOTE", None):
            self.harness = compile_harness(directory + "/harness.py")
            sys.path.insert(0, directory)
            import zygote

            del sys.path[0]
            zygote.forget(directory)
            self.link = zygote.Link()

    def begin(self, places: tuple[int, ...], rehearse: Callable[[], None]) -> None:
        """Returns in the process of a run. Moves descriptors 0, 1, … to `places`, and leaves `/dev/null` there.

        A fork server first calls `rehearse`, so that its forks find the interpreter's caches filled.
        """
        for _ in range(REHEARSALS if self.link else 0):
            rehearse()
        numpy_random: Any = sys.modules.get("numpy.random")
        if self.link:
            gc.collect()
            # The collector would copy the memory of the server.
            gc.freeze()
            self.server_state = self.link.fork_per_run()
            if numpy_random:
                numpy_random.seed()
        # The server outlives the program, so only a run may import from the program's directory.
        sys.path.insert(0, "")
        nothing = os.open(os.devnull, os.O_RDWR)
        for file, place in enumerate(places):
            os.dup2(file, place, False)
            os.dup2(nothing, file)
        os.close(nothing)


def compile_harness(path: str) -> Any:
    try:
        with open(path, "rb") as file:
            source = file.read()
    except FileNotFoundError:
        return None
    try:
        return compile(source, "harness", "exec", dont_inherit=True)
    except (SyntaxError, ValueError, RecursionError, MemoryError):
        return source


def run(code: Any, file: str, names: dict[str, Any]) -> None:
    """Runs source text or code. Nothing happens for an empty text or None."""
    if code and isinstance(code, (bytes, str)):
        code = compile(code, file, "exec", dont_inherit=True)
    if code:
        exec(code, names)  # noqa: S102
