"""Runs the commands of a tier, and measures them."""

import json
import os
import shlex
import subprocess
import sys
import tempfile
import time
from pathlib import Path

from tests.tiers import ROOT
from tests.tiers.journal import Result

MAKE_VARIABLES = ("MAKEFLAGS", "MAKELEVEL", "MAKEOVERRIDES", "MFLAGS", "ARGS")
"""By these, the ARGS of `make release-check` would reach every other target."""


def make(target, *arguments, **variables):
    """The command line for a target, which hands the `arguments` on to its program."""
    return ["make", target, f"ARGS={shlex.join(arguments)}", *(f"{name}={value}" for name, value in variables.items())]


def git(*words, checkout=ROOT):
    """The checkout may belong to whoever has called sudo."""
    command = ["git", "-c", "safe.directory=*", "-C", checkout, *words]
    return subprocess.run(command, stdout=subprocess.PIPE, text=True, check=True).stdout.strip()


def collect_marks(checkout=ROOT):
    """The names of the marks of each long test."""
    with tempfile.TemporaryDirectory(prefix="picluster-list-") as directory:
        file = Path(directory, "list.json")
        command = make("test-all", "--collect-only", "-qq", "-m", "", f"--list-marks={file}", WORKERS=0)
        done = subprocess.run(command, cwd=checkout, env=_environment(), stdout=subprocess.PIPE, text=True, check=False)
        if done.returncode:
            sys.exit(f"the tests cannot be collected:\n{done.stdout[-5_000:]}")
        return json.loads(file.read_text(encoding="utf-8"))


def _environment():
    return {key: value for key, value in os.environ.items() if key not in MAKE_VARIABLES}


def run_stage(name, command, *, checkout=ROOT, commit="", descriptors=()):
    print(f"── {name}", flush=True)
    environment = _environment()
    began = time.monotonic()
    with subprocess.Popen(command, cwd=checkout, env=environment, stdin=subprocess.DEVNULL, pass_fds=descriptors) as process:
        try:
            process.wait()
        except KeyboardInterrupt:
            process.wait()  # it has got the same signal, and takes its labs down
            raise
    result = Result(name, "failed" if process.returncode else "passed", time.monotonic() - began, commit)
    print(f"── {name} {result.outcome} in {result.seconds:.0f} s", flush=True)
    return result
