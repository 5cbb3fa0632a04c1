"""Runs every test on a clone of the last commit, so that work can go on beside it. It takes hours, and needs root.

After an interruption or a fix it continues with what has not passed, by its journal in Git's own folder. At the end it
records the commit in .ci/proven, and the durations in .ci/durations.
"""

import argparse
import os
import shutil
import sys
import tempfile
from contextlib import contextmanager
from pathlib import Path

from tests.tiers import ROOT, records
from tests.tiers.journal import Journal
from tests.tiers.shards import DIVIDED, divide, parse_shard
from tests.tiers.stages import collect_marks, git, make, run_stage

CUTS = 32
"""Faults of a mirror's writer: four rounds of all kinds. `make cuts` has more."""


def stages(journal, commit, labs, listing=None):
    """Commands by name, the quick ones first. Those that get the journal are resumed test by test. `listing` is a file with
    the long tests of the divided stages."""
    resumed = (f"--journal={journal.path}", f"--commit={commit}")
    # Each check has a new seed, and keeps it: a run that has failed is not repaired by another seed.
    first = next((result.commit for result in journal.results()), commit)
    whole, seed = (*resumed, "--no-skips"), f"--seed={int(first[:5], 16)}"
    divided = (*whole, f"--long-tests={listing}") if listing else whole
    changed = [f"--since={proven}"] if (proven := records.read_proven()) else []
    return {
        "demo": make("demo"),
        "check": make("check"),
        "simulate": make("simulate", FIRST=seed.removeprefix("--seed=")),
        "test": make("test-all", *resumed),
        "bare": [".ci/bare", "nohup", "make", "demo", "test"],  # .ci/run has make test-all there
        "scenarios": make("scenarios", *divided, STACKS=labs + 1),
        "machines": make("machines", *divided, "-m", "machine and not emulated and not alone", LABS=labs, CUTS=CUTS),
        "alone": make("test-all", *divided, "-m", "alone or (timed and not machine)", WORKERS=0),
        "emulated": make("emulated", *whole),
        "household": make("household", seed, "--minutes=8"),
        "ordinary-days": make("ordinary-days", seed),
        "data-safety": make("data-safety", seed.removeprefix("--seed=")),
        "mutants": make("mutants", seed, "--each=5", *changed),
    }


@contextmanager
def clone_of(commit, checkout=ROOT):
    with tempfile.TemporaryDirectory(prefix="picluster-release-") as directory:
        clone = Path(directory)
        clone.chmod(0o755)  # some tests give up root
        upload = "--upload-pack=git -c safe.directory=\\* upload-pack"
        git("clone", "--quiet", "--no-checkout", "--no-local", upload, ".", clone, checkout=checkout)
        git("checkout", "--quiet", "--detach", commit, checkout=clone)
        yield clone


def check(commands, journal, commit, clone):
    """Runs the stages that have not passed, also after one has failed."""
    for name, command in commands.items():
        if name not in journal.passed():  # read each time, since another run may share the journal
            journal.add(run_stage(name, command, checkout=clone, commit=commit))


def choose(arguments, journal, commit, clone):
    """The commands of this run. A shard's part of a stage has a name of its own, so only an undivided run passes that stage:
    it runs whatever no shard has run."""
    commands = stages(journal, commit, arguments.labs)
    names = arguments.stages or list(commands)
    if not arguments.shard:
        return {name: commands[name] for name in names}
    number, count = arguments.shard
    durations = records.read_durations(clone / records.DURATIONS.relative_to(ROOT))
    shards = divide(commands, collect_marks(clone), durations, count)
    print(f"the shards should take {', '.join(f'{one.seconds / 60:.0f}' for one in shards)} minutes on two cores")
    own, listing = shards[number - 1], clone / ".git/long-tests"
    listing.write_text("\n".join(own.tests), encoding="utf-8")
    commands = stages(journal, commit, arguments.labs, listing)
    return {
        f"{name} {number}/{count}" if name in DIVIDED else name: commands[name]
        for name in names
        if name in DIVIDED or name in own.stages
    }


def report(names, journal):
    """Prints where the check stands. A failure is told also if a later try has passed."""
    latest = journal.latest()
    for name in names:
        result = latest.get(name)
        print(f"{name:<15} " + (f"{result.outcome} on {result.commit[:8]} in {result.seconds:.0f} s" if result else "open"))
    for result in journal.results():
        if result.outcome == "failed":
            last = latest[result.name]
            since = f", then passed on {last.commit[:8]}" if last.outcome == "passed" else ""
            print(f"failed on {result.commit[:8]}{since}: {result.name}")


def proven_commits(names, journal):
    """The commits on which the check has passed, oldest first; none while a stage has not."""
    if set(names) - journal.passed():
        return []
    return list(dict.fromkeys(result.commit for result in journal.results() if result.outcome == "passed"))


def merge(journal, other):
    """Adds the results from another machine's journal."""
    known = set(journal.results())
    for result in other.results():
        if result not in known:
            journal.add(result)


def parse(words, names):
    parser = argparse.ArgumentParser(prog="make release-check", description=__doc__)
    parser.add_argument("stages", nargs="*", metavar="STAGE", help=f"only these, of: {', '.join(names)}")
    parser.add_argument("--anew", action="store_true", help="forget an unfinished check, as before a release")
    parser.add_argument("--labs", type=int, default=os.cpu_count(), help="how many at a time (%(default)s)")
    parser.add_argument("--shard", type=parse_shard, metavar="I/N", help="only the part for machine I of N")
    parser.add_argument(
        "--merge", type=Journal, nargs="+", default=[], metavar="JOURNAL", help="first add the results of other machines"
    )
    parser.add_argument("--dry-run", action="store_true", help="only show what has passed, and what is open")
    arguments = parser.parse_args(words)
    if unknown := [name for name in arguments.stages if name not in names]:
        parser.error(f"there is no stage {', '.join(unknown)}. There are: {', '.join(names)}")
    if arguments.labs < 1:
        parser.error("--labs has to be 1 or more")
    if empty := [str(journal.path) for journal in arguments.merge if not (journal.path.is_file() and journal.results())]:
        parser.error(f"there are no results in {', '.join(empty)}. Copy .git/release-check/journal from the other machine")
    if arguments.dry_run and (arguments.merge or arguments.anew):
        parser.error("--dry-run shows the journal as it is, so it does not go with --merge or --anew")
    if os.geteuid() != 0 and not arguments.dry_run:
        parser.error("Pis that boot need root. Run: sudo make release-check")
    return arguments


def main(words):
    if not (ROOT / ".git").exists():
        sys.exit("the release check needs the project's history. Run it in a git clone")
    commit, state = git("rev-parse", "HEAD"), Path(git("rev-parse", "--absolute-git-dir"), "release-check")
    journal = Journal(state / "journal")
    names = list(stages(journal, commit, labs=1))
    arguments = parse(words, names)
    if arguments.dry_run:
        if arguments.shard:
            with clone_of(commit) as clone:
                names = list(choose(arguments, journal, commit, clone))
        report(names, journal)
        return 0
    finished = proven_commits(names, journal)
    if state.exists() and (arguments.anew or (finished and commit not in finished)):
        shutil.rmtree(state)
    state.mkdir(exist_ok=True)
    for other in arguments.merge:
        merge(journal, other)
    print(f"checking {commit[:8]}" + (", without the uncommitted changes" if git("status", "--porcelain") else ""))
    try:
        with clone_of(commit) as clone:
            commands = choose(arguments, journal, commit, clone)
            check(commands, journal, commit, clone)
    except KeyboardInterrupt:
        print("interrupted. To continue, run the same command without --anew")
        return 130
    report(commands if arguments.shard else names, journal)
    is_passed = set(commands) <= journal.passed()
    if not arguments.shard:
        measured = records.stage_durations(set(names) - set(DIVIDED), journal.results())
        records.write_durations(records.read_durations() | measured | records.long_test_durations(journal.latest().values()))
    if arguments.shard and is_passed:
        print(f"This shard has passed. Give {journal.path} and those of the other shards to --merge")
    elif commits := proven_commits(names, journal):
        records.write_proven(commits)
        print("Everything has passed. Commit the changes in .ci")
    else:
        failures = f" Failed tests are in {log}." if (log := state / "failures.log").exists() else ""
        print(f"Not everything has passed yet.{failures} A run without --anew continues from here")
    return int(not is_passed)


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
