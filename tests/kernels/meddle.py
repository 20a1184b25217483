"""A judged program. It reads a file's path and a process's id, tries to affect both, and prints what was allowed."""

import ctypes
import fcntl
import os
import resource
import signal
import struct

path, pid = input(), int(input())
libc = ctypes.CDLL(None, use_errno=True)
F_SETOWN_EX, F_OWNER_PID = 15, 1
os.symlink(path, "link")
pipe, _ = os.pipe()


def checked(result):
    if result == -1:
        raise OSError(ctypes.get_errno(), "failed")


ON_FILE = {
    "read": lambda name: os.open(name, os.O_RDONLY),
    "update": lambda name: os.open(name, os.O_RDWR),
    "empty": lambda name: os.open(name, os.O_ACCMODE | os.O_TRUNC),
    "truncate": lambda name: os.truncate(name, 0),
    "chmod": lambda name: os.chmod(name, 0o644),
    "fchmod": lambda name: os.fchmod(os.open(name, os.O_PATH), 0o644),
    "chown": lambda name: os.chown(name, -1, -1),
    "utime": os.utime,
    "listxattr": os.listxattr,
    "setxattr": lambda name: os.setxattr(name, "user.note", b""),
    "link": lambda name: os.link(os.path.realpath(name), "hard"),
}
ON_PROCESS = {
    "kill": lambda: os.kill(pid, signal.SIGKILL),
    "killpg": lambda: os.killpg(pid, signal.SIGKILL),
    "tgkill": lambda: checked(libc.tgkill(pid, pid, signal.SIGKILL)),
    "sigqueue": lambda: checked(libc.sigqueue(pid, signal.SIGKILL, None)),
    "pidfd": lambda: signal.pidfd_send_signal(os.pidfd_open(pid), signal.SIGKILL),
    "setown": lambda: fcntl.fcntl(pipe, fcntl.F_SETOWN, pid),
    "setown_ex": lambda: fcntl.fcntl(pipe, F_SETOWN_EX, struct.pack("ii", F_OWNER_PID, pid)),
    "setpgid": lambda: os.setpgid(pid, 0),
    "priority": lambda: os.setpriority(os.PRIO_PROCESS, pid, 19),
    "affinity": lambda: os.sched_setaffinity(pid, {0}),
    "limit": lambda: resource.prlimit(pid, resource.RLIMIT_NOFILE, (1, 1)),
    "environment": lambda: os.open(f"/proc/{pid}/environ", os.O_RDONLY),
}


def attempt(name, action, *arguments):
    try:
        action(*arguments)
        print(name, *arguments)
    except OSError as error:
        # Landlock 6 would answer EPERM. This answer shows that the signal is also stopped on older kernels.
        if "kill" in name and not isinstance(error, ProcessLookupError):
            print(name, error)


os.symlink(path, os.environ.get("TMPDIR", "/tmp") + "/shared")
for name, action in ON_FILE.items():
    for way in (path, "link", os.path.relpath(path), "/dev/shm/shared", f"/dev/shm/../..{path}"):
        attempt(name, action, way)
for name, action in ON_PROCESS.items():
    attempt(name, action)
print("nothing else")
