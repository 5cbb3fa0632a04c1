"""Plays mutants in a copy of the project, so that a run that is broken off leaves the work tree as it was."""

import argparse
import json
import os
import shutil
import signal
import subprocess
import sys
import tempfile
from pathlib import Path

from tests.mutants.changes import find_changed_lines
from tests.mutants.play import measure
from tests.mutants.targets import ROOT, list_modules, list_packages
from tests.no_reboot import without_permission

COPY = "PICLUSTER_MUTANTS_COPY"
"""The path of the copy, for the process that runs in it."""
CHANGED = "changed.json"
"""The changed lines, since the copy has no history."""


def main() -> int:
    arguments = parse()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("ended"))  # so that nothing is left running, nor in its directory
    if os.environ.get(COPY) != str(ROOT):
        try:
            changed = find_changed_lines(arguments.since) if arguments.since else None
        except subprocess.CalledProcessError:
            sys.exit(f"git cannot compare with {arguments.since}. Name a commit of this clone, or leave out --since")
        return run_in_copy(changed)
    targets = {name: list_modules(name) for name in arguments.targets or list_packages()}
    changed = json.loads((ROOT / CHANGED).read_text(encoding="utf-8"))
    rounds = 1 if arguments.quick else None
    return measure(targets, arguments.each, arguments.seed, arguments.minutes * 60, rounds, changed=changed)


def parse() -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        prog="make mutants", description="Put small mistakes into the code; tests have to notice."
    )
    parser.add_argument(
        "targets", nargs="*", metavar="TARGET", help="a module or folder below picluster/; each package by default"
    )
    parser.add_argument("--each", type=int, default=10, help="how many mutants of each target (%(default)s)")
    parser.add_argument("--seed", type=int, default=1, help="which of them (%(default)s)")
    parser.add_argument("--minutes", type=float, default=180.0, help="how long all may take (%(default)g)")
    parser.add_argument("--since", metavar="COMMIT", help="only in the lines that have changed since then")
    parser.add_argument("--quick", action="store_true", help="only the tests that import a module or have its name")
    arguments = parser.parse_args()
    if unknown := [name for name in arguments.targets if not list_modules(name)]:
        parser.error(f"picluster/ has no module or folder {', '.join(unknown)}")
    if arguments.each < 1:
        parser.error("--each has to be at least 1")
    return arguments


def run_in_copy(changed) -> int:
    """This program again, where it keeps bytecode, and without the permission to reboot."""
    with tempfile.TemporaryDirectory(prefix="mutants-") as directory:  # short, since tests make sockets below it
        place = Path(directory).resolve() / "picluster"
        shutil.copytree(ROOT, place, symlinks=True, ignore=shutil.ignore_patterns(".*", "__pycache__", "*.egg-info"))
        (place / CHANGED).write_text(json.dumps(changed), encoding="utf-8")
        environment = {**os.environ, COPY: str(place), "PYTHONPATH": str(place), "PYTHONHASHSEED": "0"}
        for name in ("PYTHONDONTWRITEBYTECODE", "PYTEST_ADDOPTS"):
            environment.pop(name, None)
        command = without_permission(sys.executable, "-m", "tests.mutants", *sys.argv[1:])
        process = subprocess.Popen(command, cwd=place, env=environment, stdin=subprocess.DEVNULL)
        try:
            return process.wait()
        finally:
            process.terminate()
            process.wait()


if __name__ == "__main__":
    sys.exit(main())
