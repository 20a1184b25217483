"""Imports the modules of a method's `# preload:` line once, and forks a process for each sample.

Standard input is a socket to the worker. Once the modules are loaded, this process sends its process group there. For each
sample it then receives four descriptors: three standard streams, and a socket. That socket brings a JSON line, and carries
back an empty line once the sample has joined its process group, and later the sample's wait status.

If forks could not behave like new processes, the last line of standard error says why.
"""

from __future__ import annotations

import array
import fcntl
import gc
import importlib
import json
import os
import random
import signal
import socket
import stat
import sys
import threading
from collections.abc import Callable
from types import FrameType
from typing import Any, NoReturn
from urllib.parse import urlsplit

# What libraries import only when they are first used.
LAZY_IMPORTS = {
    "openai": ("openai.resources.chat.chat", "openai.resources.responses.responses", "httpcore", "httpcore2"),
}
SHAREABLE_DEVICES = ("/dev/null", "/dev/random", "/dev/urandom")
DESCRIPTOR_COUNT = 4


def serve(modules: list[str], abort: Callable[[FrameType, str], NoReturn]) -> str:
    """Returns only in a sample's process, with the sample's directory. `abort` ends a process that is at a frame."""
    worker = socket.socket(fileno=os.dup(0))
    null = os.open(os.devnull, os.O_RDWR)
    os.dup2(null, 0)

    guard = SharingGuard(abort)
    generators = RandomGenerators()
    own_descriptors = set(_open_files())
    sys.addaudithook(guard.on_event)

    for name in modules:
        _import(name)
    _check_threads()
    readers = _check_files(own_descriptors)
    generators.inspect()

    sys.stdout.flush()
    for stream in (1, 2):
        os.dup2(null, stream)
    # The collector would otherwise copy each page that has an object.
    gc.freeze()

    worker.sendall(b"%d\n" % os.getpgrp())
    request = _fork_for_each_request(worker)

    generators.reseed()
    for descriptor in readers:
        _reopen(descriptor)
    _replace_variables(request["replacements"])
    sys.audit("roundhouse.trace", request["tracer"])
    guard.is_forked = True
    return str(request["directory"])


class SharingGuard:
    """Ends a process that uses the parent's endpoint or temporary files. A method might catch an exception."""

    def __init__(self, abort: Callable[[FrameType, str], NoReturn]) -> None:
        endpoint = urlsplit(os.environ["OPENAI_BASE_URL"])
        self.address = (endpoint.hostname, endpoint.port)
        self.scratch = os.environ["TMPDIR"]
        self.abort = abort
        self.is_forked = False

    def on_event(self, event: str, args: tuple[Any, ...]) -> None:
        if event == "socket.connect" and args[1] == self.address:
            reason = (
                "a preloaded module has no endpoint while it is imported; create the client in a function"
            )
            self.abort(sys._getframe(1), f"PreloadError: {reason}")

        is_write = event == "open" and args[2] & (os.O_WRONLY | os.O_RDWR)
        may_write = is_write or event in ("os.mkdir", "os.chdir", "subprocess.Popen", "os.system")
        if self.is_forked and may_write and self.scratch in repr(args):
            reason = (
                "all samples would share a preloaded module's temporary path; choose the path in a function"
            )
            self.abort(sys._getframe(1), f"PreloadError: {reason}")


class RandomGenerators:
    """Gives each sample its own random numbers, unless a module has chosen a seed."""

    def __init__(self) -> None:
        def record_choice(original: Callable[..., None]) -> Callable[..., None]:
            def method(generator: Any, a: object = None, *rest: Any, **options: Any) -> None:
                original(generator, a, *rest, **options)
                generator._has_chosen_seed = a is not None

            return method

        self.shared: Any = vars(random)["_inst"]
        for name in ("seed", "setstate"):
            setattr(random.Random, name, record_choice(getattr(random.Random, name)))
            setattr(random, name, getattr(self.shared, name))

        self.state = random.getstate()
        self.unseeded: list[random.Random] = []
        self.unseeded_in_numpy: list[Any] = []

    def inspect(self) -> None:
        """Finds the generators that have no chosen seed."""
        numpy_base = getattr(sys.modules.get("numpy.random"), "BitGenerator", ())
        has_drawn = random.getstate() != self.state and not hasattr(self.shared, "_has_chosen_seed")
        self.state = random.getstate()

        # `isinstance` would wake lazy proxies.
        for value in gc.get_objects():
            if issubclass(type(value), random.Random) and not getattr(value, "_has_chosen_seed", False):
                self.unseeded.append(value)
            elif issubclass(type(value), numpy_base) and _has_seed_from_system(value):
                self.unseeded_in_numpy.append(value)
                has_drawn |= bool(value._seed_seq) and str(value.state) != str(
                    type(value)(value._seed_seq).state
                )

        if has_drawn:
            _refuse("a module draws random numbers without a seed while it is imported")

    def reseed(self) -> None:
        # Python reseeds this generator in every fork, also if it has a chosen seed.
        random.setstate(self.state)
        for generator in self.unseeded:
            generator.seed()
        for bits in self.unseeded_in_numpy:
            bits.state = type(bits)().state

        torch = sys.modules.get("torch")
        if torch and torch.initial_seed() >= 2**32:
            torch.default_generator.seed()


def _has_seed_from_system(bits: Any) -> bool:
    """Whether a bit generator of numpy has 128 random bits as its seed."""
    entropy = getattr(bits._seed_seq, "entropy", None)
    if isinstance(entropy, int):
        return entropy >= 2**96

    # `numpy.random.seed()` without an argument leaves only these marks.
    state = bits.state["state"]
    return bool(entropy is None and state.get("pos") == 623 and state["key"][0] == 2**31)


def _refuse(reason: str) -> NoReturn:
    os.write(2, f"\n{' '.join(reason.split())}\n".encode(errors="replace"))
    os._exit(1)


def _import(name: str) -> None:
    try:
        importlib.import_module(name)
    except BaseException as error:  # noqa: BLE001
        _refuse(f"importing `{name}` raises {type(error).__name__}: {error}")

    for library, parts in LAZY_IMPORTS.items():
        for part in parts if library in sys.modules else ():
            try:
                importlib.import_module(part)
            except ImportError:
                continue


def _check_threads() -> None:
    # tqdm starts its thread again when it needs one.
    for thread in threading.enumerate():
        if thread is not threading.main_thread() and not type(thread).__module__.startswith("tqdm"):
            _refuse(f"a module starts the thread `{thread.name}`, which a fork would lack")


def _open_files() -> dict[int, str]:
    links = {int(name): f"/proc/self/fd/{name}" for name in os.listdir("/proc/self/fd")}
    return {descriptor: os.readlink(link) for descriptor, link in links.items() if os.path.lexists(link)}


def _check_files(own_descriptors: set[int]) -> list[int]:
    """Returns the descriptors from which the modules read. Logs may be shared, but databases and connections may not."""
    readers = []
    for descriptor, path in _open_files().items():
        if descriptor in own_descriptors or path in SHAREABLE_DEVICES:
            continue

        access = fcntl.fcntl(descriptor, fcntl.F_GETFL) & os.O_ACCMODE
        is_file = stat.S_ISREG(os.fstat(descriptor).st_mode)
        if is_file and access == os.O_RDONLY:
            readers.append(descriptor)
        elif not is_file or access != os.O_WRONLY:
            _refuse(f"a module keeps `{path}` open, which all samples would share")
    return readers


def _reopen(descriptor: int) -> None:
    """Gives this process its own position in a file."""
    own = os.open(f"/proc/self/fd/{descriptor}", os.O_RDONLY)
    os.lseek(own, os.lseek(descriptor, 0, os.SEEK_CUR), os.SEEK_SET)
    os.dup2(own, descriptor, inheritable=os.get_inheritable(descriptor))
    os.close(own)


def _replace_variables(replacements: list[tuple[str, str]]) -> None:
    """Puts the sample's endpoint and directories into the environment, and keeps what the modules have set there."""
    for old, new in replacements:
        os.environ.update(
            {name: value.replace(old, new) for name, value in os.environ.items() if old in value}
        )

    if "tempfile" in sys.modules:
        vars(sys.modules["tempfile"])["tempdir"] = None


def _fork_for_each_request(worker: socket.socket) -> Any:
    """Returns only in a sample's process, with the worker's request."""
    # The kernel then reaps the children.
    module_handler = signal.signal(signal.SIGCHLD, signal.SIG_IGN)

    while True:
        descriptors = array.array("i")
        _, messages, _, _ = worker.recvmsg(1, socket.CMSG_SPACE(DESCRIPTOR_COUNT * descriptors.itemsize))
        if not messages:
            os._exit(0)

        descriptors.frombytes(messages[0][2])
        if os.fork() == 0:
            worker.close()
            request = _start_sample(*descriptors)
            signal.signal(signal.SIGCHLD, module_handler or signal.SIG_DFL)
            return request

        for descriptor in descriptors:
            os.close(descriptor)


def _start_sample(stdin: int, stdout: int, stderr: int, channel: int) -> Any:
    """Forks once more, and waits for that child. So a sample does not depend on its parent, which an edit may replace."""
    with socket.socket(fileno=channel) as worker:
        with worker.makefile("rb") as lines:
            request = json.loads(lines.readline())
        os.setpgid(0, request["group"])
        worker.sendall(b"\n")

        for stream, descriptor in enumerate((stdin, stdout, stderr)):
            os.dup2(descriptor, stream)
            os.close(descriptor)

        signal.signal(signal.SIGCHLD, signal.SIG_DFL)
        sample = os.fork()
        if sample == 0:
            return request

        os.closerange(0, 3)
        worker.sendall(b"%d\n" % os.waitpid(sample, 0)[1])
        os._exit(0)
