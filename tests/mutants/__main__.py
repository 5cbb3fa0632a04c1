"""Plays mutants one after the other, and tells which of them no test notices."""

import argparse
import json
import os
import random
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

import pytest

from tests.mutants.mutations import Mutation, mutations
from tests.no_reboot import without_permission

ROOT = Path(__file__).parents[2]
TARGETS = {
    "agent/control": ("agent/control.py", "agent/test_control.py", "agent/system/test_control_socket.py"),
    "doctor": ("monitoring/doctor", "monitoring/doctor"),
    "failover": ("failover", "failover"),
    "flashing": ("cards/flashing", "cards/flashing"),
    "cards/writable_disks": ("cards/writable_disks.py", "cards/test_writable_disks.py"),
    "trust": ("provision/trust", "provision/trust"),
    "vitals": ("core/vitals", "core/vitals"),
    "wire": ("failover/wire", "failover/wire"),
}
"""Where a mistake costs an address, a disk or a secret: what is mutated below picluster/, and its tests below tests/."""
MEMORY_KB = 4_000_000
"""A mutant may want all that there is."""
MOST_TESTS = 200
"""Where more reach a line, all tests of the target are run."""


@dataclass(frozen=True)
class Mutant:
    path: Path
    mutation: Mutation
    tests: tuple[str, ...]


def main() -> int:
    arguments = parse()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("ended"))  # so that nothing is left running, nor in its directory
    ends = time.monotonic() + arguments.minutes * 60
    names = arguments.targets or list(TARGETS)
    noticed, played, survivors = 0, 0, []
    with tempfile.TemporaryDirectory(prefix="picluster-mutants-") as directory:
        yard = Yard(Path(directory) / "picluster")
        for number, name in enumerate(names):
            deadline = time.monotonic() + (ends - time.monotonic()) / (len(names) - number)
            told = yard.play(name, arguments.each, f"{arguments.seed} {name}", deadline)
            left = [mutant for mutant, is_noticed in told if not is_noticed]
            over = ", and its time was over" if time.monotonic() > deadline else ""
            print(f"{name:<14} {len(told) - len(left)} of {len(told)} noticed{over}", flush=True)
            noticed, played = noticed + len(told) - len(left), played + len(told)
            survivors += left
    for mutant in survivors:
        print(f"{mutant.path}:{mutant.mutation.line}: {mutant.mutation}")
    print(f"{noticed} of {played} mutants were noticed, seed {arguments.seed}")
    return 0


def parse() -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        prog="make mutants", description="Put small mistakes into the code; tests have to notice."
    )
    parser.add_argument("targets", nargs="*", metavar="TARGET", help=f"of {', '.join(TARGETS)}; all where none is named")
    parser.add_argument("--each", type=int, default=40, help="how many mutants of each target (%(default)s)")
    parser.add_argument("--seed", type=int, default=1, help="which of them (%(default)s)")
    parser.add_argument("--minutes", type=float, default=55.0, help="how long all may take (%(default)g)")
    arguments = parser.parse_args()
    if unknown := [name for name in arguments.targets if name not in TARGETS]:
        parser.error(f"there is no target {', '.join(unknown)}; there are {', '.join(TARGETS)}")
    return arguments


class Yard:
    """A copy of the project, in which mutants live: a run that is broken off leaves the work tree as it was."""

    def __init__(self, place: Path) -> None:
        self._place = place
        shutil.copytree(ROOT, place, symlinks=True, ignore=shutil.ignore_patterns(".*", "__pycache__", "*.egg-info"))

    def play(self, name, most, seed, deadline):
        """Mutants of a target with whether each was noticed, as many as there is time for."""
        where, *tests = TARGETS[name]
        tests = [f"tests/{test}" for test in tests]
        began = time.monotonic()
        reached = self._reached(self._place / "picluster" / where, tests, deadline)
        # Tests that wait for something that never comes take longer than good ones.
        most_s = 30 + 3 * (time.monotonic() - began)
        found = [
            Mutant(path.relative_to(self._place), one, choose(path, one, reached, tests))
            for path in sorted(reached)
            for one in mutations(path.read_bytes())
            if one.at_import or one.line in reached[path]
        ]
        random.Random(seed).shuffle(found)
        told = []
        for mutant in found[:most]:
            if time.monotonic() > deadline:
                break
            code = self._code(mutant, most_s)
            # What cannot be imported any more needs no test to be noticed.
            if code not in (pytest.ExitCode.INTERRUPTED, pytest.ExitCode.USAGE_ERROR):
                told.append((mutant, code != 0))
        return told

    def _reached(self, target, tests, deadline):
        """By path and line, the tests that reach it; nothing where they take too long."""
        paths = sorted(target.rglob("*.py")) if target.is_dir() else [target]
        report = self._place.parent / "reached.json"
        watch = {"PICLUSTER_REACHED": str(report), "PICLUSTER_MUTATED": ":".join(map(str, paths))}
        code = self._run(["-p", "tests.mutants.reached", *tests], max(0.0, deadline - time.monotonic()), **watch)
        if code is None:
            return {}
        if code:
            sys.exit(
                f"the tests in {', '.join(tests)} fail without any mutation (pytest ended with {code}); mend them first"
            )
        told = json.loads(report.read_text())
        return {Path(path): {int(line): names for line, names in lines.items()} for path, lines in told.items()}

    def _code(self, mutant, most_s):
        """What pytest ends with; None where it takes too long."""
        path = self._place / mutant.path
        text = path.read_bytes()
        path.write_bytes(mutant.mutation.apply(text))
        try:
            return self._run(["--exitfirst", *mutant.tests], most_s)
        finally:
            path.write_bytes(text)

    def _run(self, words, most_s, **variables):
        """The exit code of pytest in the copy; None where it takes too long."""
        limited = ["sh", "-c", f'ulimit -v {MEMORY_KB}; exec "$@"', "pytest"]
        words = ["-p", "no:cacheprovider", "-m", "not scenario and not machine", *words]
        process = subprocess.Popen(
            without_permission(*limited, sys.executable, "-B", "-m", "pytest", *words),
            cwd=self._place,
            env={**os.environ, "PYTHONPATH": str(self._place), "PYTHONDONTWRITEBYTECODE": "1", **variables},
            stdin=subprocess.DEVNULL,
            stdout=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL,
            start_new_session=True,
        )
        try:
            return process.wait(most_s)
        except subprocess.TimeoutExpired:
            return None
        finally:
            end(process)


def choose(path, mutation, reached, tests):
    """The tests that reach the line. What runs at an import may matter to all."""
    names = reached[path].get(mutation.line, ())
    return tuple(tests if mutation.at_import or len(names) > MOST_TESTS else names)


def end(process):
    """And all that it has started."""
    with suppress(ProcessLookupError):
        os.killpg(process.pid, signal.SIGKILL)
    process.wait()


if __name__ == "__main__":
    sys.exit(main())
