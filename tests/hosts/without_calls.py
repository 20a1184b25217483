"""without_calls.py CALL,... COMMAND...: runs a command for which these system calls fail."""

import ctypes
import errno
import os
import platform
import struct
import sys

IS_X86 = platform.machine() == "x86_64"
CALLS = {
    "unshare": (272 if IS_X86 else 97, errno.EPERM),
    "capset": (126 if IS_X86 else 91, errno.EPERM),
    "landlock": (444, errno.ENOSYS),
}
LOAD_NUMBER, JUMP_IF_EQUAL, RETURN = 0x20, 0x15, 0x06
FAIL, ALLOW = 0x50000, 0x7FFF0000
SET_NO_NEW_PRIVS, SET_SECCOMP, MODE_FILTER = 38, 22, 2

steps = [(LOAD_NUMBER, 0, 0, 0)]
for name in sys.argv[1].split(","):
    number, error = CALLS[name]
    steps += [(JUMP_IF_EQUAL, 0, 1, number), (RETURN, 0, 0, FAIL | error)]
steps.append((RETURN, 0, 0, ALLOW))
code = ctypes.create_string_buffer(b"".join(struct.pack("HBBI", *step) for step in steps))
prctl, word = ctypes.CDLL(None).prctl, ctypes.c_ulong
assert prctl(SET_NO_NEW_PRIVS, word(1), word(0), word(0), word(0)) == 0
assert prctl(SET_SECCOMP, word(MODE_FILTER), struct.pack("HP", len(steps), ctypes.addressof(code))) == 0
os.execvp(sys.argv[2], sys.argv[2:])
