"""Runs the commands of a tier, and measures them."""

import os
import shlex
import subprocess
import time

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


def run_stage(name, command, *, checkout=ROOT, commit="", descriptors=()):
    print(f"── {name}", flush=True)
    environment = {key: value for key, value in os.environ.items() if key not in MAKE_VARIABLES}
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
