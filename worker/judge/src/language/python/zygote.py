# The fork server: an interpreter that has started once, waits, and forks a process for every run.
#
# Imported by `fast.py`, which holds a program, and by `sitecustomize.py`, which holds none. File 3 is a socket to who
# asks for runs, the init of a cage. A message is one datagram, numbers are little-endian:
#   it says    `P` the program is `main.py` in this directory · `R` with standard input, output and error: run it once
#   we answer  `p` ready · `n` reason: another start must run this program · `s` pid: forked · `f` errno: not forked ·
#              `e` wait status (i32), CPU time (u64, us), greatest resident memory (u64, bytes): that process has ended
# The end of the socket is our end.
#
# The rule of this file: a program finds the interpreter as a fresh `python3 main.py` leaves it. What is imported here
# leaves `sys.modules` again, and what a fresh interpreter would not have is not there when a program starts.
#
# Most of the time of a small run is page faults: after a fork, the first write to a page is one, in the server too, and
# to use an object is to write to it. So the code between two forks uses few objects.
import os
import sys

RUN_FILES = 3
STANDARD_FILES = b"".join(number.to_bytes(4, sys.byteorder) for number in range(RUN_FILES))
MESSAGE_BYTES_MAX = 64


class Link:
    """The socket, and what waiting for a process takes."""

    def __init__(self):
        # Has had its effect: the dynamic linker has looked up every function, so that no run has to.
        os.environ.pop("LD_BIND_NOW", None)
        modules = set(sys.modules)
        import _signal
        import _socket
        import gc
        import resource

        self._socket = _socket.socket(_socket.AF_UNIX, _socket.SOCK_SEQPACKET, 0, 3)
        self._control_bytes = _socket.CMSG_SPACE(4 * RUN_FILES)
        self._resource = resource
        self.gc = gc
        self.signal = _signal
        for name in set(sys.modules) - modules:
            del sys.modules[name]

    def await_program(self):
        """Returns when the program is there."""
        message = self._socket.recv(MESSAGE_BYTES_MAX)
        if message != b"P":
            os._exit(1 if message else 0)

    def refuse(self, reason):
        """Says that another start must run this program, and ends."""
        self._socket.send(b"n" + reason.encode("utf-8", "replace"))
        os._exit(0)

    def fork_per_run(self):
        """Serves runs. Returns in the process of a run only.

        The result holds the server's variables. A run saves page faults by keeping it, since that frees nothing.
        """
        forks = self._fork_per_run()
        try:
            next(forks)
        except ConnectionError:
            os._exit(0)
        return forks

    def _fork_per_run(self):
        receive, send, hang_up = self._socket.recvmsg, self._socket.send, self._socket.close
        fork, wait, close, new_session, to_bytes = os.fork, os.wait4, os.closerange, os.setsid, int.to_bytes
        modules, control_bytes = sys.modules, self._control_bytes
        # `wait4` imports this module, and no program may find it there.
        modules["resource"] = self._resource
        # The files of a run get the lowest free numbers, so they arrive in their places.
        close(0, RUN_FILES)
        send(b"p")
        while True:
            message = receive(MESSAGE_BYTES_MAX, control_bytes)
            if message[0] != b"R" or message[1][0][2] != STANDARD_FILES:
                os._exit(1 if message[0] else 0)
            try:
                pid = fork()
            except OSError as error:
                send(b"f" + to_bytes(error.errno or 0, 4, "little"))
                close(0, RUN_FILES)
                continue
            if not pid:
                new_session()
                hang_up()
                del modules["resource"]
                yield
            send(b"s" + to_bytes(pid, 4, "little"))
            close(0, RUN_FILES)
            _, status, usage = wait(pid, 0)
            cpu_us, memory_bytes = int((usage[0] + usage[1]) * 1e6 + 0.5), usage[2] << 10
            send(b"e" + to_bytes(status | cpu_us << 32 | memory_bytes << 96, 20, "little"))


def forget(directory):
    """Removes what importing this file from `directory` has left behind."""
    sys.path_importer_cache.pop(directory, None)
    del sys.modules[__name__]
