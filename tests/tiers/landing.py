"""What has to hold at every landing, within 25 minutes on two cores. It needs root, and installs what else it needs.

It runs make demo, make check, make test, make test-all, the fixed stories, and as many others as fit. The rest is for
make release-check.
"""

import argparse
import os
import subprocess
import sys
import tempfile
import time
from collections import Counter
from pathlib import Path

from tests.support.real_time import ANY_SPEED
from tests.tiers import ROOT, budget, records
from tests.tiers.journal import Journal
from tests.tiers.stages import collect, git, make, run_stage
from tests.tiers.stories import FIXED, ON_MACHINES, file_of

FEW_FAILURES = "--maxfail=3"
PREPARE = """
make programs .venv/dev
.ci/bare true &
.venv/bin/python -m tests.machines.support.build_systems
wait $!
"""
"""On a new machine this fills the caches, which takes some minutes away from the stories."""


def changes_since(commit, checkout=ROOT):
    """Changed lines by path. Nothing where that commit is unknown, so that all stories have the same claim."""
    try:
        rows = git("diff", "--numstat", "--no-renames", commit, "--", checkout=checkout).splitlines() if commit else []
    except subprocess.CalledProcessError:
        return {}
    fields = (row.split("\t") for row in rows)
    return {path: sum(int(count) if count.isdecimal() else 1 for count in counts) for *counts, path in fields}


def left_out_lines(stories, chosen):
    """A file stands for its stories if all of them are left out."""
    begun = set(map(file_of, chosen))
    counts = Counter(story if file_of(story) in begun else file_of(story) for story in stories if story not in chosen)
    return [f"  {name}" + (f" ({count})" if count > 1 else "") for name, count in sorted(counts.items())]


class Landing:
    def __init__(self, directory):
        self.durations, self.seconds = records.read_durations(), {}
        self.journal = Journal(directory / "journal")
        self._directory, self._began_s = directory, time.monotonic()

    def run(self):
        self._stage("prepare", ["sh", "-ec", PREPARE])
        self._stage("demo", make("demo"))
        self._stage("check", ["make", "--jobs=2", "--output-sync", "check", "simulate", "SEEDS=100"])
        self._unit_tests()
        stories, chosen = self.plan()
        chosen = budget.choose(chosen, self.durations, self._room_left_s(scenarios=[]))
        machines = [story for story in chosen if story.startswith(ON_MACHINES)]
        scenarios = [story for story in chosen if story not in machines]
        self._stories("scenarios", scenarios)
        machines = budget.choose(machines, self.durations, self._room_left_s(scenarios))
        self._stories("machines", machines)
        print("── left out, for make release-check", *left_out_lines(stories, scenarios + machines), sep="\n")
        print("  make cuts, household, ordinary-days, mutants; bounds of real time; as root, the tests that need no root")

    def plan(self):
        """All stories, and the chosen ones. The seed is not HEAD: a landing that was refused meets the same again."""
        (first, second), proven = collect("--list-stories"), records.read_proven()
        queued = budget.queue(first, changes_since(proven), seed=proven)
        return first + second, budget.choose(queued, self.durations, budget.room_s(self.durations))

    def _unit_tests(self):
        """Each runs once: as an ordinary user on a bare system if it can, else here."""
        with self.journal.path.open("a") as file:
            self.journal.path.chmod(0o666)  # that user reaches it by this descriptor alone
            command = [".ci/bare", "nohup", *make("test", FEW_FAILURES, f"--journal=/dev/fd/{file.fileno()}"), "test-all"]
            self._stage("bare", command, descriptors=[file.fileno()])
        self._stage("test", make("test-all", FEW_FAILURES, f"--journal={self.journal.path}"))

    def _room_left_s(self, scenarios):
        """On a slower machine than the recorded one, fewer stories fit."""
        stages_s = sum(self.durations[stage] for stage in budget.STAGES)
        planned_s = stages_s + budget.COLLECTING_S + budget.cost_s(scenarios, self.durations)
        return budget.room_left_s(self.spent_s, planned_s, self.filling_s)

    @property
    def filling_s(self):
        """What a new machine has spent on its caches."""
        return max(0, self.seconds["prepare"] - 2 * self.durations["prepare"])

    @property
    def spent_s(self):
        return time.monotonic() - self._began_s

    def _stories(self, target, stories):
        file = self._directory / target
        file.write_text("\n".join(stories), encoding="utf-8")
        files = sorted(set(map(file_of, stories))) if target == "scenarios" else []
        self._stage(
            target, make(target, FEW_FAILURES, "--no-skips", f"--stories={file}", f"--journal={self.journal.path}", *files)
        )

    def _stage(self, name, command, descriptors=()):
        result = run_stage(name, command, descriptors=descriptors)
        self.seconds[name] = result.seconds
        if result.outcome != "passed":
            sys.exit(f"the stage {name} has failed, so no later one was run")


def main(words):
    parser = argparse.ArgumentParser(prog=".ci/run", description=__doc__)
    parser.add_argument("--dry-run", action="store_true", help="only show which stories would run")
    parser.add_argument("--record", action="store_true", help="write what this run took into .ci/durations")
    arguments = parser.parse_args(words)
    if os.geteuid() != 0 and not arguments.dry_run:
        parser.error("Pis that boot need root. Run: sudo .ci/run")
    os.environ[ANY_SPEED] = "1"
    with tempfile.TemporaryDirectory(prefix="picluster-landing-") as directory:
        landing = Landing(Path(directory))
        if arguments.dry_run:
            for story in landing.plan()[1]:
                kind = "fixed" if story.startswith(FIXED) else "chosen"
                print(f"{budget.cost_s([story], landing.durations):5.0f} s  {kind:<6}  {story}")
            return
        try:
            landing.run()
        finally:
            print(*(f"{seconds:5.0f} s  {name}" for name, seconds in landing.seconds.items()), sep="\n")
            print(f"{landing.spent_s:5.0f} s  in all; the budget is {budget.BUDGET_S} s")
        if arguments.record:
            stages = {name: landing.seconds[name] for name in budget.STAGES if name != "prepare" or not landing.filling_s}
            records.write_durations(landing.durations | stages | records.story_durations(landing.journal.latest().values()))


if __name__ == "__main__":
    main(sys.argv[1:])
