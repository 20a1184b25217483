"""Counts the CPU time of all processes that this thread starts, whether they have ended or still run.

`getrusage` would miss the judged programs, because the kernel drops their times when it tears a sandbox down.
So this uses the kernel's task clock, as `perf stat` does. See perf_event_open(2).
"""

import ctypes
import os
import platform
import struct
import sys

PERF_EVENT_OPEN = {"x86_64": 298, "aarch64": 241}
TYPE_SOFTWARE, TASK_CLOCK, ATTRIBUTES_BYTES = 1, 1, 64
# An unprivileged user must set EXCLUDE_KERNEL. The task clock counts the time in the kernel all the same.
INHERIT, EXCLUDE_KERNEL = 1 << 1, 1 << 5
THIS_THREAD, ANY_CORE, NO_GROUP = 0, -1, -1


class ChildClock:
    def __init__(self) -> None:
        self._counters = [_open_counter(INHERIT), _open_counter(0)]

    def seconds(self) -> float:
        all_ns, own_ns = (int.from_bytes(os.read(counter, 8), sys.byteorder) for counter in self._counters)
        return (all_ns - own_ns) / 1e9


def _open_counter(flags: int) -> int:
    attributes = struct.pack("IIQ24xQ16x", TYPE_SOFTWARE, ATTRIBUTES_BYTES, TASK_CLOCK, flags | EXCLUDE_KERNEL)
    syscall = ctypes.CDLL(None, use_errno=True).syscall
    counter: int = syscall(PERF_EVENT_OPEN[platform.machine()], attributes, THIS_THREAD, ANY_CORE, NO_GROUP, 0)
    if counter < 0:
        cause = os.strerror(ctypes.get_errno())
        sys.exit(f"error: open the task clock: {cause}\nhint: it needs `kernel.perf_event_paranoid` of 2 or less")
    return counter
