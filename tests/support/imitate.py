"""Runs a command on an imitation of a poorer host: `imitate.py CALL[=ERRNO],... COMMAND...`.

The named system calls fail, by default with ENOSYS. The word `old-version` makes the kernel call itself Linux 2.6.
"""

import ctypes
import errno
import os
import struct
import sys

IS_X86 = os.uname().machine == "x86_64"
CALLS = {
    "unshare": 272 if IS_X86 else 97,
    "capset": 126 if IS_X86 else 91,
    "mount_setattr": 442,
    "landlock": 444,
}
# Calls have had the same number on all architectures since Linux 5.1, which added number 424.
SINCE_5_1 = "since-5.1"
LOAD_NUMBER, IF_EQUAL, IF_AT_LEAST, RETURN = 0x20, 0x15, 0x35, 0x06
FAIL, ALLOW = 0x0005_0000, 0x7FFF_0000
SET_NO_NEW_PRIVS, SET_SECCOMP, FILTER_MODE, UNAME26 = 38, 22, 2, 0x2_0000


def instruction(code, value=0, skipped_if_false=0):
    return struct.pack("HBBI", code, 0, skipped_if_false, value)


libc = ctypes.CDLL(None)
program = [instruction(LOAD_NUMBER)]
for word in filter(None, sys.argv[1].split(",")):
    name, _, error = word.partition("=")
    if name == "old-version":
        libc.personality(UNAME26)
        continue
    condition = (IF_AT_LEAST, 424) if name == SINCE_5_1 else (IF_EQUAL, CALLS[name])
    program += [instruction(*condition, 1), instruction(RETURN, FAIL | getattr(errno, error or "ENOSYS"))]
program.append(instruction(RETURN, ALLOW))
code = ctypes.create_string_buffer(b"".join(program))
assert libc.prctl(SET_NO_NEW_PRIVS, *map(ctypes.c_ulong, (1, 0, 0, 0))) == 0
assert libc.prctl(SET_SECCOMP, ctypes.c_ulong(FILTER_MODE), struct.pack("HP", len(program), ctypes.addressof(code))) == 0
os.execvp(sys.argv[2], sys.argv[2:])
