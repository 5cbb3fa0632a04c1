"""Lets the workers of a whole run share the compiling of a fresh clone.

Each worker collects all tests in the same order, so all would compile the same file at the same moment. Here each begins
with a share of its own, and then finds the others' in `__pycache__`.
"""

import compileall
import importlib
import sys
from contextlib import suppress

import pytest


@pytest.hookimpl(tryfirst=True)
def pytest_collection(session):
    config = session.config
    worker = getattr(config, "workerinput", None)
    if worker is None or sys.dont_write_bytecode or config.args_source is not config.ArgsSource.TESTPATHS:
        return
    root, share = config.rootpath, slice(int(worker["workerid"].removeprefix("gw")), None, worker["workercount"])
    for file in sorted(root.glob("picluster/**/*.py"))[share]:
        compileall.compile_file(file, quiet=2)
    # Only an import makes pytest rewrite the assertions. If one fails, the collection repeats and reports it.
    for file in sorted(root.glob("tests/**/test_*.py"))[share]:
        with suppress(Exception, pytest.skip.Exception):
            importlib.import_module(".".join(file.relative_to(root).with_suffix("").parts))
