"""Gives CPython 3.14 and later two things that a sandbox would otherwise take from them. `sitecustomize.py` calls this."""

from __future__ import annotations

import os
import sys
from _frozen_importlib_external import FileFinder, SourceFileLoader

# A program must not find the module `typing` loaded because of this file.
TYPE_CHECKING = False
if TYPE_CHECKING:
    from importlib.machinery import ModuleSpec
    from types import ModuleType
    from typing import Any

# The key of `getauxval` for the executable's name, which the kernel puts at the very top of the stack.
AT_EXECFN = 31
# The top of the stack is less than this far above that name, whatever the size of a page.
TOP_BYTES = 64 << 10
# The size of the stack that CPython assumes if it cannot find out.
ASSUMED_STACK_BYTES = 4_000_000
# CPython 3.14.0 has the bounds of the stack within this many words of a thread's state.
THREAD_STATE_WORDS = 128


def adapt() -> None:
    for directory in sys.path:
        package = os.path.join(directory, "multiprocessing")
        if os.path.isfile(os.path.join(package, "context.py")):
            sys.path_importer_cache[package] = MultiprocessingFinder(package, (SourceFileLoader, [".py"]))

    # A subinterpreter may start in another thread, whose stack the C library knows.
    if sys.modules["_thread"].get_native_id() == os.getpid():
        announce_stack()


def announce_stack() -> None:
    """Tells the interpreter how far the main thread's stack may grow.

    The interpreter has asked the C library, which failed because it cannot read `/proc/self/maps` in a sandbox.
    """
    import _ctypes
    import resource

    # The package `ctypes` takes several milliseconds to import, so this function declares the two types that it needs.
    native: Any = _ctypes
    word: Any = type("Word", (native._SimpleCData,), {"_type_": "L"})
    flags = native.FUNCFLAG_CDECL | native.FUNCFLAG_PYTHONAPI
    function = type("Function", (native.CFuncPtr,), {"_flags_": flags, "_restype_": word})
    process = native.dlopen(None)

    def call(name: str, *arguments: int) -> int:
        result = function(native.dlsym(process, name))(*map(word, arguments))
        return int(result)

    size, _ = resource.getrlimit(resource.RLIMIT_STACK)
    if size == resource.RLIM_INFINITY:
        return
    bottom = call("getauxval", AT_EXECFN) + TOP_BYTES - size
    state = call("PyThreadState_Get")

    if sys.version_info >= (3, 14, 1):
        call("PyUnstable_ThreadState_SetStackProtection", state, bottom, size)
    else:
        move_bounds((word * THREAD_STATE_WORDS).from_address(state), bottom)


def move_bounds(state: Any, bottom: int) -> None:
    """CPython 3.14.0 has no function for this. A thread's state has the top, the soft and the hard limit in a row."""
    for index in range(len(state) - 2):
        top, soft, hard = state[index : index + 3]
        if top - soft == ASSUMED_STACK_BYTES and hard < soft:
            margin = soft - hard
            state[index + 1 : index + 3] = bottom + 2 * margin, bottom + margin


class MultiprocessingFinder(FileFinder):
    """Finds the modules of the package `multiprocessing`. A program that does not import it pays nothing."""

    def find_spec(self, fullname: str, target: ModuleType | None = None) -> ModuleSpec | None:
        spec = super().find_spec(fullname, target)
        if fullname == "multiprocessing.context" and spec and spec.origin:
            spec.loader = ContextLoader(fullname, spec.origin)
        return spec


class ContextLoader(SourceFileLoader):
    """Makes `fork` the default start method, as it is up to 3.13. `forkserver` needs a socket that a sandbox refuses."""

    def exec_module(self, module: ModuleType) -> None:
        super().exec_module(module)
        module._default_context._default_context = module._concrete_contexts["fork"]
