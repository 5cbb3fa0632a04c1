"""What has to pass before each merge. It needs root, and installs what else it needs.

It runs make demo, make check, make simulate, make test and make test-all, then a fixed set of long tests, and a few minutes
of those that have changed since .ci/proven. The rest is for make release-check.
"""

import argparse
import os
import sys
import tempfile
from pathlib import Path

from tests.support.real_time import ANY_SPEED
from tests.tiers import records
from tests.tiers.selection import file_of, find_changed_files, select
from tests.tiers.stages import collect_marks, make, run_stage

FEW_FAILURES = "--maxfail=3"
PREPARE = """
make programs .venv/dev
.ci/bare true &
.venv/bin/python -m tests.machines.support.build_systems
wait $!
"""
"""On a new machine this fills the caches, which takes some minutes."""


class Plan:
    def __init__(self, marks_by_test, changed_files, durations):
        self._marks, self._durations = marks_by_test, durations
        self._selection = select(marks_by_test, changed_files, durations)
        chosen = self._selection.fixed + self._selection.changed
        self.machines = [test for test in chosen if "machine" in marks_by_test[test]]
        self.scenarios = [test for test in chosen if test not in self.machines]

    def describe(self):
        lines = []
        for kind, tests in (("fixed", self._selection.fixed), ("changed", self._selection.changed)):
            lines.append(f"── {kind} long tests: {len(tests)}")
            lines += [f"{self._durations.get(test, '?'):>5} s  {test}" for test in sorted(tests)]
        left_out = self._selection.left_out
        unchanged = len(self._marks) - len(self.machines) - len(self.scenarios) - len(left_out)
        return [
            *lines,
            "── left to make release-check",
            *(f"  {test}: changed, but {reason}" for test, reason in sorted(left_out.items())),
            f"  unchanged long tests: {unchanged}",
            "  make household, ordinary-days, data-safety, mutants; bounds of real time; as root, tests that need no root",
        ]


def make_plan():
    marks = collect_marks()
    return Plan(marks, find_changed_files(set(map(file_of, marks)), records.read_proven()), records.read_durations())


class Landing:
    def __init__(self, directory):
        self.seconds = {}
        self._directory, self._journal = directory, directory / "journal"

    def run(self):
        self._stage("prepare", ["sh", "-ec", PREPARE])
        self._stage("demo", make("demo"))
        self._stage("check", ["make", "--jobs=2", "--output-sync", "check", "simulate", "SEEDS=100"])
        self._unit_tests()
        plan = make_plan()
        print(*plan.describe(), sep="\n")
        self._long_tests("scenarios", plan.scenarios, *sorted(set(map(file_of, plan.scenarios))))
        self._long_tests("machines", plan.machines)

    def _unit_tests(self):
        """Each runs once: as an ordinary user on a bare system if it can, else here."""
        with self._journal.open("a") as file:
            self._journal.chmod(0o666)  # that user reaches it by this descriptor alone
            command = [".ci/bare", "nohup", *make("test", FEW_FAILURES, f"--journal=/dev/fd/{file.fileno()}"), "test-all"]
            self._stage("bare", command, descriptors=[file.fileno()])
        self._stage("test", make("test-all", FEW_FAILURES, f"--journal={self._journal}"))

    def _long_tests(self, target, tests, *files):
        listing = self._directory / target
        listing.write_text("\n".join(tests), encoding="utf-8")
        self._stage(target, make(target, FEW_FAILURES, "--no-skips", f"--long-tests={listing}", *files))

    def _stage(self, name, command, descriptors=()):
        result = run_stage(name, command, descriptors=descriptors)
        self.seconds[name] = result.seconds
        if result.outcome != "passed":
            sys.exit(f"the stage {name} has failed, so no later one was run")


def main(words):
    parser = argparse.ArgumentParser(prog=".ci/run", description=__doc__)
    parser.add_argument("--dry-run", action="store_true", help="only show which long tests would run")
    arguments = parser.parse_args(words)
    if arguments.dry_run:
        print(*make_plan().describe(), sep="\n")
        return
    if os.geteuid() != 0:
        parser.error("Pis that boot need root. Run: sudo .ci/run")
    os.environ[ANY_SPEED] = "1"
    with tempfile.TemporaryDirectory(prefix="picluster-landing-") as directory:
        landing = Landing(Path(directory))
        try:
            landing.run()
        finally:
            print(*(f"{seconds:5.0f} s  {name}" for name, seconds in landing.seconds.items()), sep="\n")
            print(f"{sum(landing.seconds.values()):5.0f} s  in all stages")


if __name__ == "__main__":
    main(sys.argv[1:])
