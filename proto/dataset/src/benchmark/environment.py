def _check_environment(python: str, packages: str) -> None:
    """Fails unless this is that version of Python, with these versions of packages."""
    import os
    import re
    import sys

    def key(name: str, version: str) -> str:
        return re.sub(r"[-_.]+", "_", name).lower() + " " + re.sub(r"(\.0)+$", "", version)

    found = ".".join(map(str, sys.version_info[:2]))
    if found != python:
        raise ImportError(f"the benchmark needs Python {python}, not {found}")
    installed: set[str] = set()
    for directory in filter(os.path.isdir, sys.path):
        matches = (re.match(r"(.+?)-(\d[^-]*).*\.(dist|egg)-info$", name) for name in os.listdir(directory))
        installed.update(key(match[1], match[2]) for match in matches if match)
    missing = [package for package in packages.split() if key(*package.split("==")) not in installed]
    if missing:
        raise ImportError(f"Python lacks {len(missing)} of the benchmark's packages, such as {missing[0]}")
