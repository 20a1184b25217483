# Runs while `site` looks for a `sitecustomize` and finds this file over PYTHONPATH. From CPython 3.14 on, every
# interpreter in a sandbox runs it, for the sake of `startup.py`.
#
# With ROUNDHOUSE_NATURAL, this is the fork server that holds no program: `python3 main.py`, stopped here. The process of
# a run goes on where a fresh interpreter does when it has looked for a `sitecustomize`: it reads, compiles, runs and
# finalises the program by itself.
import os
import sys


def adapt(search_path):
    # The interpreters that a program starts need this file too, although `os.environ` does not name its directory.
    os.putenv("PYTHONPATH", search_path)
    known = set(sys.modules)
    try:
        __import__("startup").adapt()
    except (ImportError, OSError):
        # This interpreter was built without `ctypes`, or exports none of its functions.
        pass
    for name in set(sys.modules) - known:
        del sys.modules[name]


def start(directory):
    """Returns what the search for the real `sitecustomize` came to. A server returns in the process of a run only."""
    search_path = os.environ.pop("PYTHONPATH", directory)
    others = [entry for entry in search_path.split(os.pathsep) if entry != directory]
    if others:
        os.environ["PYTHONPATH"] = os.pathsep.join(others)
    if sys.version_info >= (3, 14):
        adapt(search_path)

    zygote = __import__("zygote") if os.environ.pop("ROUNDHOUSE_NATURAL", None) else None
    sys.modules.pop("zygote", None)
    sys.path.remove(directory)
    sys.path_importer_cache.pop(directory, None)
    link = zygote and zygote.Link()

    # The import system takes what stands under this name at the end for the module that it has loaded.
    del sys.modules["sitecustomize"]
    found = None
    try:
        import sitecustomize
    except BaseException as error:
        found = error.with_traceback(None)
    if link:
        link.fork_per_run()
    return found


found = start(os.path.dirname(__file__))
if found is not None:
    raise found
