"""Lists the files that a method opens, in the file `trace` beside this one.

Python imports this module from PYTHONPATH, also in the method's children. If the interpreter's flags rule that
out, this file is run as a script, and then runs the script that its arguments name.

Each entry is `KIND STAMP PATH` and a zero byte. It is written before the file is opened, so it survives a crash.

If there is a link `locks` beside this file, other runs may overlap with this one. See `WriteLocks`.

As the first code in a method's interpreter, this module also loads `roundhouse_socks.py` if that is needed.
"""

from __future__ import annotations

import os
import stat
import sys
import time
from os import getcwd  # Some test harnesses set `os.getcwd` to None.

HERE = os.path.dirname(os.path.abspath(__file__))
TRACE = os.path.join(HERE, "trace")
IMPORTER = sys.modules["_frozen_importlib_external"]
# The worker stops reading before this size.
TRACE_BYTES_MAX = 16 << 20
# The number of commands that are remembered, each with the time of its start.
CHILDREN_MAX = 64
# Where NLTK and the Hugging Face Hub keep their downloads. One sample fetches those, and the others read them.
DOWNLOAD_PARTS = ("/nltk_data/", "/models--")
LIBRARY_PARTS = ("/site-packages/", "/dist-packages/", ".egg-info/", ".dist-info/", *DOWNLOAD_PARTS)
MODULE_FINDERS = ("_frozen_importlib", "importlib.", "importlib_metadata", "pkg_resources")
START_EVENTS = ("subprocess.Popen", "os.system", "os.posix_spawn", "os.exec")
SHELL_PUNCTUATION = str.maketrans(dict.fromkeys("'\";&|()<>", " "))
SYSTEM_DIRS = ("/proc/", "/sys/", "/dev/fd/", "/dev/std", "/etc/", "/usr/lib/", "/usr/share/")

# A lock file has a range of bytes for each path, and that range has a byte for each process id.
PROCESS_IDS = 1 << 22
PATH_HASHES = (1 << 40) - 87


class StaleBytecode(OSError):
    """Makes the importer compile the source instead."""


class WriteLocks:
    """Keeps the samples of two runs from writing one path at the same time. A lock lasts until its process ends."""

    def __init__(self) -> None:
        self.file: int | None = None

    def acquire(self, path: str) -> None:
        """Waits until no sample of another worker has the path."""
        link = os.path.join(HERE, "locks")
        if path.startswith("/dev/null") or not os.path.islink(link):
            return

        # Closing the file would release all locks.
        if self.file is None:
            self.file = os.open(link, os.O_RDWR | os.O_CREAT, 0o600)
        worker = int(os.readlink(os.path.join(HERE, "worker")))

        folder, name = os.path.split(path)
        real_path = os.fsencode(os.path.join(os.path.realpath(folder), name))
        start = int.from_bytes(real_path, "big") % PATH_HASHES * PROCESS_IDS
        if try_lock(self.file, start, worker):
            return

        # This file tells the worker that a timeout may not be the method's fault.
        os.close(os.open(os.path.join(HERE, "waited"), os.O_WRONLY | os.O_CREAT, 0o600))
        os.write(2, os.fsencode(f"[waiting for `{path}`, which a sample of another run has written]\n"))
        while not try_lock(self.file, start, worker):
            time.sleep(0.05 + os.urandom(1)[0] / 2000)


class Tracer:
    """An audit hook."""

    def __init__(self) -> None:
        self.method_dir = os.readlink(os.path.join(HERE, "method")) + "/"
        self.standard_library = os.path.dirname(os.__file__) + "/"
        self.foreign = (*SYSTEM_DIRS, sys.base_prefix + "/lib/", os.path.expanduser("~/.cache/"))
        self.real_dirs: dict[str, str] = {}
        self.own_links: set[str] = set()
        self.appended: set[str] = set()
        self.own_sources: set[str] = set()
        self.seeks: dict[str, bool] = {__file__: False}
        self.entries: set[str] = set()
        self.is_full = False
        self.locks = WriteLocks()
        self.children: list[tuple[str, int]] = []

    def on_event(self, event: str, args: tuple) -> None:
        # tiktoken keeps its downloads in a directory of the user's choice.
        if calling_module() == "tiktoken.load":
            return

        if event == "open":
            self.on_open(args[0], args[1], args[2])
        elif event == "import":
            self.on_import(args[0], args[1])
        elif event == "roundhouse.trace":
            self.on_fork(args[0])
        elif event == "sqlite3.connect":
            self.on_database(os.fsdecode(args[0]).split("file:")[-1].split("?")[0])
        elif event in ("os.listdir", "os.scandir"):
            if not calling_module().startswith(MODULE_FINDERS):
                self.note("list", self.resolve(args[0] or "."))
        elif event in START_EVENTS:
            self.children.append((repr(args[:2]), file_clock_ns()))
            del self.children[:-CHILDREN_MAX]
            self.on_start(event, args)
        elif args[-1] in (-1, None) and not is_importing():
            # The last argument would be the descriptor of a directory in which the path begins.
            self.on_change(event, args)

    def on_fork(self, directory: str | None) -> None:
        """Continues in the trace of a sample that was forked from preloaded modules."""
        global HERE, TRACE
        HERE = directory or HERE
        TRACE = os.path.join(HERE, "trace")
        self.entries.clear()
        self.appended.clear()

    def on_open(self, name: str, mode: str | None, flags: int) -> None:
        # Bytecode can be in any directory, also in one whose files do not count.
        if is_importing() and ".pyc" in os.path.basename(name):
            if name.endswith(".pyc"):
                self.on_bytecode(name)
            return

        path = self.resolve(name)
        if path is None:
            return

        # This call will fail, as when a method writes a default only where the user has no file.
        if flags & os.O_EXCL and os.path.exists(path):
            return

        path = self.follow_own_links(path)
        if flags & (os.O_TRUNC | os.O_EXCL) or "w" in (mode or ""):
            # An unnamed temporary file is opened by the path of its directory.
            if not os.path.isdir(path):
                self.note_write(path)
        elif self.may_read(mode, flags):
            self.note_read("update" if flags & os.O_RDWR else "read", path)
        elif not os.path.exists(path):
            self.note_write(path)
        elif path not in self.appended and os.path.isfile(path):
            self.appended.add(path)
            self.note("append", path, stamp_of(os.stat(path)))

    def may_read(self, mode: str | None, flags: int) -> bool:
        """Logs are often opened with `a+`. Reading such a file takes a seek, for which Python has no audit event."""
        if flags & os.O_WRONLY:
            return False
        if "a" not in (mode or ""):
            return True

        sources = self.own_sources | calling_files()
        for source in sources - self.seeks.keys():
            self.seeks[source] = has_seek(source)
        return any(self.seeks[source] for source in sources)

    def follow_own_links(self, path: str) -> str:
        """The method may have made a link in a temporary directory, whose files do not count."""
        if (path + "/").startswith(tuple(self.own_links)):
            return self.resolve(os.path.realpath(path)) or path
        return path

    def on_database(self, name: str) -> None:
        if name in ("", ":memory:"):
            return
        self.note_read("update", name)

        # In WAL mode, a write may change only this file.
        try:
            stamp = stamp_of(os.stat(os.path.realpath(name) + "-wal"))
        except OSError:
            stamp = "-"
        self.note("wal", self.resolve(name), stamp)

    def on_start(self, event: str, args: tuple) -> None:
        """Notes a Python child that will not import this module, and its script."""
        command, environment = (["sh", "-c", args[0]], None) if event == "os.system" else (args[1], args[-1])
        folder = os.fsdecode(args[2] or "") if event == "subprocess.Popen" else ""
        words = [os.fsdecode(word) for word in command]
        if words and os.path.basename(words[0]) in ("sh", "bash", "dash", "zsh"):
            words = " ".join(words).translate(SHELL_PUNCTUATION).split()

        finds_hook = leads_to_hook(os.environ if environment is None else environment)
        for index, word in enumerate(words):
            if word.startswith("PYTHONPATH") or words[index : index + 2] == ["env", "-i"]:
                finds_hook = False
                continue

            if word == sys.executable or os.path.basename(word).rstrip("0123456789.") == "python":
                flags, script = parse_python_arguments(words[index + 1 :])
            elif word.endswith(".py") and (index == 0 or os.access(os.path.join(folder, word), os.X_OK)):
                flags, script = "", word
            else:
                continue

            if not finds_hook or set(flags) & set("EIS"):
                self.note("untraced", word)
                if script:
                    self.on_open(os.path.join(folder, script), None, os.O_RDONLY)

    def on_bytecode(self, path: str) -> None:
        try:
            source = IMPORTER.source_from_cache(path)
        except ValueError:
            self.note_read("read", self.follow_own_links(path))
            return

        self.note_read("read", self.follow_own_links(source))
        # Python would overlook an edit that keeps the size and the second of the one before.
        if self.resolve(source) and os.stat(source).st_ctime_ns >= os.stat(path).st_mtime_ns:
            raise StaleBytecode

    def on_import(self, module: str, extension_file: str | None) -> None:
        if extension_file:
            self.note_read("read", extension_file)
            return

        # If this file is added later, it will be imported instead.
        beside = self.method_dir + module + ".py"
        if "." not in module and not os.path.exists(beside):
            self.note("read", beside)

    def on_change(self, event: str, args: tuple) -> None:
        if event in ("os.symlink", "os.link"):
            link = os.path.abspath(os.fsdecode(args[1]))
            self.locks.acquire(link)
            if event == "os.symlink":
                self.own_links.add(link + "/")
            return

        if event == "os.rename":
            self.note_write(self.resolve(args[1]))
        if event != "os.mkdir" or not os.path.exists(args[0]):
            self.note("write", self.resolve(args[0]))

    def note_write(self, path: str | None) -> None:
        if path is not None:
            self.note("write" if os.path.exists(path) else "create", path)

    def note_read(self, kind: str, name: str) -> None:
        path = self.resolve(name)
        if path is None:
            return
        try:
            status = os.stat(path)
        except OSError:
            self.note(kind, path)
            return

        if not stat.S_ISREG(status.st_mode):
            return
        if path.endswith(".py"):
            self.own_sources.add(path)
        if self.is_from_child(path, status.st_mtime_ns):
            kind = "write"
        self.note(kind, path, stamp_of(status))

    def is_from_child(self, path: str, modified_ns: int) -> bool:
        """Whether the file has changed since the method started a command that names it."""
        name = os.path.basename(path)
        starts_ns = [start_ns for command, start_ns in self.children if name in command]
        return bool(starts_ns) and starts_ns[0] <= modified_ns <= file_clock_ns()

    def note(self, kind: str, path: str | None, stamp: str = "-") -> None:
        entry = f"{kind} {stamp} {path}\0"
        if path is None or entry in self.entries or self.is_full:
            return

        if kind in ("write", "create"):
            self.locks.acquire(path)

        # The method may close a descriptor that stays open.
        trace = os.open(TRACE, os.O_WRONLY | os.O_APPEND)
        try:
            os.write(trace, os.fsencode(entry))
            self.is_full = os.fstat(trace).st_size > TRACE_BYTES_MAX
        finally:
            os.close(trace)
        self.entries.add(entry)

    def resolve(self, name: str) -> str | None:
        """Returns the absolute path, or None for a file of a library or of the system.

        Symbolic links stay in the path where possible, so that a new target counts as an edit.
        """
        path = os.fsdecode(name)
        if path.startswith(HERE + "/"):
            return None

        if not os.path.isabs(path):
            path = os.path.join(getcwd(), path)

        folder, file = os.path.split(path)
        if ".." in folder.split("/"):
            folder = os.path.realpath(folder)
        path = os.path.abspath(os.path.join(folder, file))
        if not self.is_foreign(path):
            return path
        return self.linked_source(path)

    def linked_source(self, path: str) -> str | None:
        """Follows the link by which some tools install an editable package."""
        if "-packages/" not in path:
            return None

        folder, file = os.path.split(path)
        if folder not in self.real_dirs:
            self.real_dirs[folder] = os.path.realpath(folder)
        real = os.path.join(self.real_dirs[folder], file)
        return None if self.is_foreign(real) else real

    def is_foreign(self, path: str) -> bool:
        if path.startswith(self.standard_library):
            return True
        if path.startswith(self.method_dir):
            path = path[len(self.method_dir) - 1 :]
        elif path.startswith(self.foreign):
            return True
        return any(part in path for part in LIBRARY_PARTS)


def try_lock(file: int, start: int, worker: int) -> bool:
    """Locks the worker's byte in a range, unless another byte is locked. Of two that try at once, at least one fails."""
    import fcntl

    fcntl.lockf(file, fcntl.LOCK_SH, 1, start + worker)
    try:
        for length, offset in [(worker, start), (PROCESS_IDS - worker, start + worker + 1)]:
            fcntl.lockf(file, fcntl.LOCK_EX | fcntl.LOCK_NB, length, offset)
            fcntl.lockf(file, fcntl.LOCK_UN, length, offset)
    except (BlockingIOError, PermissionError):
        fcntl.lockf(file, fcntl.LOCK_UN, 1, start + worker)
        return False
    return True


def stamp_of(status: os.stat_result) -> str:
    return f"{status.st_size}:{status.st_mtime_ns}"


def leads_to_hook(environment: dict | os._Environ) -> bool:
    """Whether this file is the first `sitecustomize` on the environment's PYTHONPATH."""
    variables = {os.fsdecode(name): value for name, value in environment.items()}
    for folder in os.fsdecode(variables.get("PYTHONPATH", "")).split(":"):
        if os.path.exists(os.path.join(folder, "sitecustomize.py")):
            return folder == HERE
    return False


def parse_python_arguments(arguments: list[str]) -> tuple[str, str | None]:
    """Returns the letters of an interpreter's flags, and the file that it probably runs."""
    flags = ""
    words = iter(arguments)
    for word in words:
        if not word.startswith("-"):
            return flags, word
        if word.startswith("--"):
            continue

        for end, letter in enumerate(word[1:], start=2):
            if letter == "c":
                return flags, None
            if letter in "mWX":
                value = word[end:] or next(words, "")
                if letter == "m":
                    return flags, value.replace(".", "/") + ".py"
                break
            flags += letter
    return flags, None


def calling_module() -> str:
    """Names the module that has caused the current event."""
    frame = sys._getframe()
    while frame.f_back and frame.f_globals is globals():
        frame = frame.f_back
    return str(frame.f_globals.get("__name__"))


def calling_files() -> set[str]:
    """Returns the source files of the functions that have led to the current event."""
    files = set()
    frame = sys._getframe()
    while frame.f_back:
        frame = frame.f_back
        files.add(frame.f_code.co_filename)
    return files


def has_seek(source: str) -> bool:
    if not os.path.isfile(source):
        return not source.startswith("<frozen ")
    with open(source, "rb") as file:
        return b".seek(" in file.read()


def is_importing() -> bool:
    return calling_module() == IMPORTER.__name__


def file_clock_ns() -> int:
    """Returns the time as files get it, which lags behind the system's clock."""
    os.utime(TRACE)
    return os.stat(TRACE).st_mtime_ns


def install() -> None:
    tracer = Tracer()
    events = {"open", "import", "sqlite3.connect", "os.listdir", "os.scandir", "os.symlink", "os.link"}
    events |= {*START_EVENTS, "os.mkdir", "os.rename", "os.remove", "roundhouse.trace"}

    def hook(event: str, args: tuple) -> None:
        if event not in events:
            return
        try:
            tracer.on_event(event, args)
        except StaleBytecode:
            raise
        except (OSError, TypeError, ValueError, AttributeError, RecursionError):
            # The argument is no path, or the method has disabled parts of `os`. Its own call goes ahead.
            return

    # A `.pth` file may have imported some of the user's modules already.
    for module in list(sys.modules.values()):
        file = getattr(module, "__file__", None)
        if isinstance(file, str):
            tracer.note_read("read", file)
    sys.addaudithook(hook)


def import_hidden_module() -> None:
    """Imports the `sitecustomize` that Python would have found without this one."""
    this = sys.modules.pop("sitecustomize")
    try:
        __import__("sitecustomize")
    except ImportError as error:
        if error.name != "sitecustomize":
            raise
    finally:
        sys.modules.setdefault("sitecustomize", this)


def run_script() -> None:
    """Runs the script in the arguments as Python itself would."""
    del sys.argv[0]
    script = sys.argv[0]
    if not sys.flags.isolated and not getattr(sys.flags, "safe_path", False):
        sys.path.insert(0, os.path.dirname(os.path.realpath(script)))

    main = type(sys)("__main__")
    main.__file__ = script
    sys.modules["_roundhouse_tracer"] = sys.modules["__main__"]
    sys.modules["__main__"] = main
    with open(script, "rb") as file:
        code = compile(file.read(), script, "exec", dont_inherit=True)
    exec(code, vars(main))  # noqa: S102


def has_socks_proxy() -> bool:
    proxies = [url for name, url in os.environ.items() if name.lower().endswith("_proxy")]
    return any(url.lower().startswith("socks") for url in proxies)


if has_socks_proxy():
    sys.path.insert(0, HERE)
    __import__("roundhouse_socks")
sys.path[:] = [entry for entry in sys.path if entry != HERE]
if sys.implementation.name == "cpython" and hasattr(sys, "addaudithook"):
    install()
if __name__ == "__main__":
    run_script()
else:
    import_hidden_module()
