"""Runs every test on a clone of the last commit, so that work can go on beside it. It takes hours, and needs root.

After an interruption or a fix it continues with what has not passed. Commit .ci/progress to continue in another clone. At
the end it records the commit in .ci/proven, and the durations in .ci/durations.
"""

import argparse
import os
import shutil
import sys
import tempfile
from pathlib import Path

from tests.tiers import ROOT, records
from tests.tiers.journal import Journal
from tests.tiers.stages import git, make, run_stage


def stages(journal, commit, labs):
    """Commands by name, the quick ones first. Those that get the journal are resumed test by test."""
    resumed = (f"--journal={journal.path}", f"--commit={commit}")
    # Each check has a new seed, and keeps it: a run that has failed is not mended by another seed.
    first = next((result.commit for result in journal.results()), commit)
    whole, seed = (*resumed, "--no-skips"), f"--seed={int(first[:5], 16)}"
    return {
        "demo": make("demo"),
        "check": make("check"),
        "simulate": make("simulate", FIRST=seed.removeprefix("--seed=")),
        "test": make("test-all", *resumed),
        "bare": [".ci/bare", "nohup", "make", "demo", "test", "test-all"],
        "scenarios": make("scenarios", *whole, STACKS=labs + 1),
        "machines": make("machines", *whole, "-m", "machine and not emulated and not alone", LABS=labs),
        "alone": make("test-all", *whole, "-m", "alone or (timed and not machine)", WORKERS=0),
        "emulated": make("emulated", *whole),
        "cuts": make("cuts"),
        "household": make("household", seed, "--minutes=8"),
        "ordinary-days": make("ordinary-days", seed),
        "data-safety": make("data-safety", seed.removeprefix("--seed=")),
        "mutants": make("mutants", seed, "--each=5"),
    }


def check(commands, names, journal, commit, checkout=ROOT):
    """Runs those of the named stages that have not passed, also after one has failed."""
    if not (names := [name for name in names if name not in journal.passed()]):
        return
    with tempfile.TemporaryDirectory(prefix="picluster-release-") as directory:
        clone = Path(directory)
        clone.chmod(0o755)  # some tests give up root
        upload = "--upload-pack=git -c safe.directory=\\* upload-pack"
        git("clone", "--quiet", "--no-checkout", "--no-local", upload, ".", clone, checkout=checkout)
        git("checkout", "--quiet", "--detach", commit, checkout=clone)
        for name in names:
            if name not in journal.passed():  # by another run, meanwhile
                journal.add(run_stage(name, commands[name], checkout=clone, commit=commit))


def report(names, journal):
    """Prints where the check stands. A failure is told also if a later try has passed."""
    latest = journal.latest()
    for name in names:
        result = latest.get(name)
        print(f"{name:<13} " + (f"{result.outcome} on {result.commit[:8]} in {result.seconds:.0f} s" if result else "open"))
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


def save_progress(names, journal, file=records.PROGRESS):
    """Leaves out the fast tests, which are too many to commit. A finished check has no such file."""
    file.unlink(missing_ok=True)
    if not proven_commits(names, journal):
        for result in journal.results():
            if result.story or result.name in names:
                Journal(file).add(result)


def load_progress(journal, file=records.PROGRESS):
    """Adds the results from other clones."""
    known = set(journal.results())
    for result in Journal(file).results():
        if result not in known:
            journal.add(result)


def parse(words, names):
    parser = argparse.ArgumentParser(prog="make release-check", description=__doc__)
    parser.add_argument("stages", nargs="*", metavar="STAGE", help=f"only these, of: {', '.join(names)}")
    parser.add_argument("--anew", action="store_true", help="forget an unfinished check, as before a release")
    parser.add_argument("--labs", type=int, default=os.cpu_count(), help="how many at a time (%(default)s)")
    parser.add_argument("--dry-run", action="store_true", help="only show what has passed, and what is open")
    arguments = parser.parse_args(words)
    if unknown := [name for name in arguments.stages if name not in names]:
        parser.error(f"there is no stage {', '.join(unknown)}. There are: {', '.join(names)}")
    if arguments.labs < 1:
        parser.error("--labs has to be 1 or more")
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
        report(names, journal if journal.path.exists() else Journal(records.PROGRESS))
        return 0
    finished = proven_commits(names, journal)
    if state.exists() and (arguments.anew or (finished and commit not in finished)):
        shutil.rmtree(state)
    if arguments.anew:
        records.PROGRESS.unlink(missing_ok=True)
    state.mkdir(exist_ok=True)
    load_progress(journal)
    print(f"checking {commit[:8]}" + (", without the uncommitted changes" if git("status", "--porcelain") else ""))
    try:
        check(stages(journal, commit, arguments.labs), arguments.stages or names, journal, commit)
    except KeyboardInterrupt:
        print("interrupted. To continue: make release-check")
        return 130
    finally:
        save_progress(names, journal)
    records.write_durations(records.read_durations() | records.story_durations(journal.latest().values()))
    report(names, journal)
    if commits := proven_commits(names, journal):
        records.write_proven(commits)
        print("Everything has passed. Commit the changes in .ci")
    else:
        failures = f" Failed tests are in {log}." if (log := state / "failures.log").exists() else ""
        print(f"Not everything has passed yet.{failures} To continue: make release-check")
    return int(bool(set(arguments.stages or names) - journal.passed()))


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
