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
from importlib.machinery import SourceFileLoader
from types import FrameType, ModuleType
from typing import Any, NoReturn
from urllib.parse import urlsplit

# What libraries import only when they are first used.
LAZY_IMPORTS = {
    "openai": ("openai.resources.chat.chat", "openai.resources.responses.responses", "httpcore", "httpcore2"),
}
SHAREABLE_DEVICES = ("/dev/null", "/dev/random", "/dev/urandom")
WRITE_EVENTS = {"os.mkdir", "os.chdir", "os.rename", "os.link", "os.symlink", "sqlite3.connect"}
WRITE_EVENTS |= {"subprocess.Popen", "os.system"}
DESCRIPTOR_COUNT = 4
OMP_PAUSE_SOFT = 1


def serve(modules: list[str], abort: Callable[[FrameType, str], NoReturn]) -> str:
    """Returns only in a sample's process, with the sample's directory. `abort` ends a process that is at a frame."""
    worker = socket.socket(fileno=os.dup(0))
    null = os.open(os.devnull, os.O_RDWR)
    os.dup2(null, 0)

    guard = SharingGuard(abort)
    generators = RandomGenerators()
    own_descriptors = set(_open_files())
    sys.addaudithook(guard.on_event)

    generators.run_imports(modules)
    _check_threads()
    _stop_openmp_threads()
    readers = _check_files(own_descriptors)
    locks = _check_shared_memory(gc.get_objects())
    generators.inspect(gc.get_objects())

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
    for lock in locks:
        lock.__init__(ctx=sys.modules["multiprocessing"].get_context("fork"))
    _replace_variables(request["replacements"])
    sys.audit("roundhouse.trace", request["tracer"])
    guard.sample = os.getpid()
    return str(request["directory"])


class SharingGuard:
    """Ends a sample that uses the parent's endpoint or temporary files. A method might catch an exception."""

    def __init__(self, abort: Callable[[FrameType, str], NoReturn]) -> None:
        endpoint = urlsplit(os.environ["OPENAI_BASE_URL"])
        self.address = (endpoint.hostname, endpoint.port)
        self.temporary_names = {os.environ["TMPDIR"]}
        self.abort = abort
        self.sample: int | None = None

    def on_event(self, event: str, args: tuple[Any, ...]) -> None:
        is_write = event in WRITE_EVENTS or (event == "open" and args[2] & (os.O_WRONLY | os.O_RDWR))

        if event == "socket.connect" and args[1] == self.address:
            self.fail(
                "a preloaded module has no endpoint while it is imported; create the client in a function"
            )
        elif not self.sample and event in ("tempfile.mkdtemp", "tempfile.mkstemp"):
            self.temporary_names.add(os.path.basename(os.fsdecode(args[0])))
        elif self.sample and is_write and any(name in repr(args) for name in self.temporary_names):
            self.fail(
                "all samples would share a preloaded module's temporary path; choose the path in a function"
            )

    def fail(self, reason: str) -> NoReturn:
        # A method might take the end of its child for a failed test.
        if self.sample and self.sample != os.getpid():
            os.write(2, f"PreloadError: {reason}\n".encode())
            os.kill(self.sample, signal.SIGABRT)
        self.abort(sys._getframe(2), f"PreloadError: {reason}")


class RandomGenerators:
    """Gives each sample its own random numbers, unless a module has chosen a seed."""

    def __init__(self) -> None:
        self.shared: Any = vars(random)["_inst"]
        self.state = random.getstate()
        # The hashes of the states that the system has seeded, each with whether it has given a number since.
        self.system_states = {hash(self.state): False}
        self.system_seeds: set[int] = set()
        self.unseeded: list[Any] = []
        self._watch_seeds()

    def _watch_seeds(self) -> None:
        base: Any = random.Random
        seed, getstate, setstate = base.seed, base.getstate, base.setstate

        def watched_seed(generator: Any, a: object = None, version: int = 2) -> None:
            seed(generator, a, version)
            generator._has_chosen_seed = a is not None
            if a is None:
                self.system_states[hash(getstate(generator))] = False

        def watched_getstate(generator: Any) -> object:
            state = getstate(generator)
            if not getattr(generator, "_has_chosen_seed", False):
                self.system_states.setdefault(hash(state), True)
            return state

        def watched_setstate(generator: Any, state: object) -> None:
            setstate(generator, state)
            generator._has_chosen_seed = hash(getstate(generator)) not in self.system_states

        # numpy gets its seeds through this function.
        def watched_urandom(size: int) -> bytes:
            data = os.urandom(size)
            self.system_seeds.add(int.from_bytes(data, "big"))
            return data

        base.seed, base.getstate, base.setstate = watched_seed, watched_getstate, watched_setstate
        vars(random).update(
            seed=self.shared.seed, getstate=self.shared.getstate, setstate=self.shared.setstate
        )
        vars(random).update(_urandom=watched_urandom)

    def run_imports(self, modules: list[str]) -> None:
        """Imports the modules. An installed package that they need may draw numbers for itself, as `rich` does for its ids."""
        named = {name.split(".")[0] for name in modules}
        loader_class: Any = SourceFileLoader
        execute = loader_class.exec_module

        def watched_execute(loader: SourceFileLoader, module: ModuleType) -> None:
            is_dependency = "-packages/" in loader.path and loader.name.split(".")[0] not in named
            had_drawn = self._has_drawn()
            execute(loader, module)
            if is_dependency and not had_drawn and self._has_drawn():
                self.system_states[hash(random.getstate())] = False

        loader_class.exec_module = watched_execute
        for name in modules:
            _import(name)
        del loader_class.exec_module

    def _has_drawn(self) -> bool:
        return self.system_states.get(hash(random.getstate()), False)

    def inspect(self, objects: list[Any]) -> None:
        """Finds the generators that have no chosen seed."""
        self.state = random.getstate()
        has_drawn = self._has_drawn()

        self.unseeded = _instances(objects, "random", "Random")
        self.unseeded = [value for value in self.unseeded if not getattr(value, "_has_chosen_seed", False)]

        numpy = sys.modules.get("numpy.random")
        if numpy and numpy.SeedSequence().entropy not in self.system_seeds:
            _refuse("it is unknown where this version of numpy gets its seeds")

        sequences = _instances(objects, "numpy.random", "SeedSequence")
        self.unseeded += [value for value in sequences if self._is_from_system(value)]

        for bits in _instances(objects, "numpy.random", "BitGenerator"):
            state = bits.state["state"]
            if self._is_from_system(bits._seed_seq):
                self.unseeded.append(bits)
                has_drawn |= str(bits.state) != str(type(bits)(bits._seed_seq).state)
            # `numpy.random.seed()` without an argument leaves only these marks.
            elif bits._seed_seq is None and state.get("pos") == 623 and state["key"][0] == 2**31:
                self.unseeded.append(bits)

        if has_drawn:
            _refuse("a module draws random numbers without a seed while it is imported")

    def _is_from_system(self, sequence: object) -> bool:
        entropy = getattr(sequence, "entropy", None)
        return isinstance(entropy, int) and entropy in self.system_seeds

    def reseed(self) -> None:
        # Python reseeds this generator in every fork, also if it has a chosen seed.
        random.setstate(self.state)
        for generator in self.unseeded:
            if isinstance(generator, random.Random):
                generator.seed()
            else:
                generator.__init__()

        torch = sys.modules.get("torch")
        if torch and torch.initial_seed() >= 2**32:
            torch.default_generator.seed()


def _instances(objects: list[Any], module: str, name: str) -> list[Any]:
    """Returns the objects of a class. `isinstance` would wake lazy proxies."""
    base = getattr(sys.modules.get(module), name, ())
    return [value for value in objects if issubclass(type(value), base)]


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


def _stop_openmp_threads() -> None:
    """A fork would wait for ever for the idle threads of GNU's OpenMP, which PyTorch and FAISS use."""
    with open("/proc/self/maps", errors="surrogateescape") as mappings:
        libraries = {line[line.index("/") :].rstrip() for line in mappings if "/libgomp" in line}

    for path in libraries:
        pause = getattr(importlib.import_module("ctypes").CDLL(path), "omp_pause_resource_all", None)
        if pause:
            pause(OMP_PAUSE_SOFT)


def _open_files() -> dict[int, str]:
    links = {int(name): f"/proc/self/fd/{name}" for name in os.listdir("/proc/self/fd")}
    return {descriptor: os.readlink(link) for descriptor, link in links.items() if os.path.lexists(link)}


def _check_files(own_descriptors: set[int]) -> list[int]:
    """Returns the descriptors from which the modules read. Logs may be shared, but databases and connections may not."""
    # From Python 3.14 on, any lock of multiprocessing starts this tracker, whose pipe is made for sharing.
    tracker = getattr(sys.modules.get("multiprocessing.resource_tracker"), "_resource_tracker", None)
    shareable = {*own_descriptors, getattr(tracker, "_fd", None)}

    readers = []
    for descriptor, path in _open_files().items():
        if descriptor in shareable or path in SHAREABLE_DEVICES:
            continue

        access = fcntl.fcntl(descriptor, fcntl.F_GETFL) & os.O_ACCMODE
        is_file = stat.S_ISREG(os.fstat(descriptor).st_mode)
        if is_file and access == os.O_RDONLY:
            readers.append(descriptor)
        elif not is_file or access != os.O_WRONLY:
            _refuse(f"a module keeps `{path}` open, which all samples would share")
    return readers


def _check_shared_memory(objects: list[Any]) -> list[Any]:
    """Returns the locks of multiprocessing, of which tqdm has one. They are the only shared memory that a sample can renew."""
    module = "multiprocessing.synchronize"
    locks = _instances(objects, module, "Lock") + _instances(objects, module, "RLock")

    with open("/proc/self/maps", "rb") as mappings:
        if mappings.read().count(b" rw-s ") > len(locks):
            _refuse("a module has shared memory or a semaphore, which all samples would share")
    return locks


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
