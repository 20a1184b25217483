"""The fixtures. ROUNDHOUSE_PROGRAMS names the directory of `coordinator`, such as `target/debug`."""

import os
import warnings

import pytest
from problems import FLAGS

from roundhouse_bench import Judge


@pytest.fixture(scope="session", autouse=True)
def own_core_locks(tmp_path_factory):
    """Keeps a suspended service of these tests from blocking the user's own judges."""
    os.environ["ROUNDHOUSE_CORE_LOCKS"] = str(tmp_path_factory.mktemp("locks") / "cores")


@pytest.fixture(scope="session")
def judge():
    with warnings.catch_warnings():
        # A host without control groups warns of its isolation.
        warnings.simplefilter("ignore")
        judge = Judge(flags=FLAGS).__enter__()
    yield judge
    judge.close()
