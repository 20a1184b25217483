"""The fork server for Python checkers. `checkers.rs` has the script that uses it.

The server reads neither a checker nor a test. Each forked process finds its arguments and the checker's bytecode in a
file, which it removes before the checker starts.
"""

from __future__ import annotations

import marshal
import os
import sys
from _io import _IOBase

import zygote

# A checker must not find the module `typing` loaded because of this file.
TYPE_CHECKING = False
if TYPE_CHECKING:
    from types import CodeType

# The exit status of a checker that has reached no decision, as in `checker_run.py`.
UNDECIDED = 2
# The file of a call begins with the length of its words.
LENGTH_BYTES = 8


class Fork:
    """Serves runs when it is entered. The body of the `with` statement runs in each forked process."""

    def __init__(self) -> None:
        _, self.call_file, imports = sys.argv
        self.stdout, self.stderr = sys.stdout, sys.stderr

        # The server outlives each checker, so it must not import anything from the work directory.
        zygote.forget(sys.path.pop(0))
        del sys.modules[__name__], sys.modules["__future__"]
        self.link = zygote.Link()
        for module in imports.split():
            __import__(module)
        sys.path.insert(0, "")

    def __enter__(self) -> CodeType | None:
        """Returns the checker's code, or None if the process has to compile it."""
        self.link.gc.freeze()
        self.server_state = self.link.fork_per_run()

        try:
            self.is_fast, code = self.read_call()
        except BaseException as error:  # noqa: BLE001
            # An uncaught exception would give status 1, which rejects the output.
            try:
                os.write(2, f"the checker could not be started: {error!r}".encode())
            finally:
                os._exit(UNDECIDED)

        if not self.is_fast:
            self.link.gc.unfreeze()
        return code

    def __exit__(self, kind: object, error: BaseException | None, trace: object) -> None:
        if not self.is_fast:
            return

        try:
            self.exit_fast(error)
        except BaseException:  # noqa: BLE001, S110
            # The interpreter's own exit reports a stream that cannot be flushed.
            pass
        # Finalisation would skip the frozen objects, which include the checker's globals.
        self.link.gc.unfreeze()

    def read_call(self) -> tuple[bool, CodeType | None]:
        """Sets the checker's arguments. Returns whether its start mode is fast, and its code if the file has any."""
        with open(self.call_file, "rb", 0) as file:
            call = file.readall()
        os.unlink(self.call_file)

        code_start = LENGTH_BYTES + int.from_bytes(call[:LENGTH_BYTES], "little")
        mode, *sys.argv[1:] = os.fsdecode(call[LENGTH_BYTES:code_start]).split("\0")
        if hasattr(sys, "orig_argv"):
            sys.orig_argv[3:] = sys.argv[1:]

        code = call[code_start:]
        return mode == "fast", marshal.loads(code) if code else None

    def exit_fast(self, error: BaseException | None) -> None:
        """Ends the process without finalisation. Returns if finalisation could write something or change the status."""
        if error is not None and type(error) is not SystemExit:
            return
        if "threading" in sys.modules or "atexit" in sys.modules:
            return
        if sys.stdout is not self.stdout or sys.stderr is not self.stderr or self.has_writable_file():
            return

        status = None if error is None else error.code
        self.stdout.flush()
        if type(status) is str:
            self.stderr.write(status + "\n")
            status = 1
        self.stderr.flush()

        if status is None:
            os._exit(0)
        if isinstance(status, int) and 0 <= status <= 255:
            os._exit(status)

    def has_writable_file(self) -> bool:
        """Whether the checker has left a file open for writing. The server's own objects are frozen, and not listed."""
        files = [item for item in self.link.gc.get_objects() if issubclass(type(item), _IOBase)]
        return any(not file.closed and file.writable() for file in files)
