"""Plays mutants against their tests. It rewrites the files below the working directory, which has to be a copy."""

import math
import random
import tempfile
import time
from collections import Counter
from contextlib import contextmanager
from dataclasses import dataclass
from enum import StrEnum
from importlib.util import cache_from_source
from pathlib import Path

from tests.mutants import forked
from tests.mutants.forked import COLLECTION, Cost
from tests.mutants.mutations import Mutation, mutations, with_probes
from tests.mutants.targets import MOST_FILES, ImportGraph

AIM_PERCENT = 90
SLOWER = 5
SPARE = Cost(wall_s=20.0, processor_s=3.0)
"""With a mutant, a test may cost `SLOWER` times as much as the costliest in its file did without, and this much more."""
SUSPECT_WAIT_S = 1.0
"""A test that waited so long before it failed may have run into a time limit of its own."""


class Fate(StrEnum):
    NOTICED = "noticed"
    SURVIVED = "survived"
    UNREACHED = "not reached"
    """By a test, or by a program that it starts. A program with a /tmp of its own cannot tell."""
    UNDECIDED = "undecided"
    """A test waited too long, was killed, or did not fail again. The machine may be the cause."""
    UNPLAYED = "not played"
    UNLOADABLE = "not importable"
    """It needs no test to be noticed, so it does not count."""


COUNTED = (Fate.NOTICED, Fate.SURVIVED, Fate.UNDECIDED)
"""The rate is about these."""


class NotMeasuredError(Exception):
    pass


@dataclass
class Mutant:
    path: str
    mutation: Mutation
    fate: Fate = Fate.UNREACHED

    @property
    def is_left(self):
        return self.fate not in (Fate.NOTICED, Fate.UNLOADABLE)


def measure(targets, each, seed, most_s, rounds=None, spare=SPARE, changed=None) -> int:
    """Prints the fates of `each` mutants of each target, and returns the exit code. `targets` has the modules by
    target. `changed` limits the mutants to these lines, by path."""
    forked.warm_up()
    graph = ImportGraph(Path())
    deadline_s, played = time.monotonic() + most_s, []
    for name, modules in targets.items():
        began_s, remark = time.monotonic(), ""
        found = [mutant for path in modules if changed is None or path in changed for mutant in _find(path, changed)]
        if changed is not None and not found:
            continue
        random.Random(f"{seed} {name}").shuffle(found)
        mutants = found[:each]
        try:
            if skipped := _play_rounds(mutants, graph, rounds or len(MOST_FILES), deadline_s, spare):
                remark = f"; {skipped} tests cannot run here"
        except NotMeasuredError as error:
            remark = f"; NOT MEASURED: {error}"
            for mutant in _left(mutants):
                mutant.fate = Fate.UNPLAYED
        own = tally([mutant.fate for mutant in mutants])
        print(f"{name:<20} {own}; drawn from {len(found)}; {time.monotonic() - began_s:.0f} s{remark}", flush=True)
        played += sorted(mutants, key=lambda mutant: (mutant.path, mutant.mutation.start))
    if changed is not None and not played:
        print("no code of these targets has changed")
        return 0
    for fate in (Fate.UNREACHED, Fate.UNDECIDED, Fate.SURVIVED):
        if lines := [
            f"  {mutant.path}:{mutant.mutation.line}: {mutant.mutation}" for mutant in played if mutant.fate is fate
        ]:
            print(f"{fate}:", *lines, sep="\n")
    fates = [mutant.fate for mutant in played]
    print(f"seed {seed}: {tally(fates)}; {against_aim(fates)}")
    return 0 if is_measured(fates) else 1


def tally(fates):
    counts = Counter(fates)
    missed = "".join(f", {counts[fate]} {fate}" for fate in (Fate.SURVIVED, Fate.UNDECIDED) if counts[fate])
    others = "".join(f"; {counts[fate]} {fate}" for fate in Fate if counts[fate] and fate not in COUNTED)
    return f"{counts[Fate.NOTICED]} of {sum(counts[fate] for fate in COUNTED)} noticed{missed}{others}"


def is_measured(fates):
    return Fate.UNPLAYED not in fates and bool(set(fates) - {Fate.UNLOADABLE, Fate.UNDECIDED})


def against_aim(fates):
    if not is_measured(fates):
        return "the rate could not be measured"
    if not (counted := sum(fate in COUNTED for fate in fates)):
        return "no test reaches this code"
    percent = 100 * fates.count(Fate.NOTICED) // counted
    return f"{percent} % {'meets' if percent >= AIM_PERCENT else 'is below'} the aim of {AIM_PERCENT} %"


def _find(path, changed):
    text = Path(path).read_bytes()
    for one in mutations(text):
        last = one.line + text.count(b"\n", one.start, one.end)
        if changed is None or any(one.line <= line <= last for line in changed.get(path, ())):
            yield Mutant(path, one)


def _left(mutants):
    return [mutant for mutant in mutants if mutant.is_left]


def _play_rounds(mutants, graph, rounds, deadline_s, spare):
    """Returns how many tests were skipped."""
    skipped, done = 0, set()
    for number in range(rounds):
        files = {file for path in {mutant.path for mutant in _left(mutants)} for file in graph.find_tests(path)[number]}
        skipped += _play(_left(mutants), sorted(files - done), deadline_s, spare)
        done |= files
    return skipped


def _play(mutants, files, deadline_s, spare):
    """One round: finds the tests that reach each mutant, and runs those with it. Returns how many tests were skipped."""
    if not mutants or not files:
        return 0
    sound = _run_with_probes(mutants, files, deadline_s)
    limits = _limits(sound.passed, spare)
    for number, tests in sorted(sound.reached.items()):
        mutant = mutants[number]
        for_all = mutant.mutation.at_import or COLLECTION in tests
        chosen = {test: limit for test, limit in limits.items() if for_all or test in tests or test == COLLECTION}
        if len(chosen) > 1:
            fate = _fate(mutant, chosen, deadline_s)
            if (mutant.fate, fate) != (Fate.UNDECIDED, Fate.SURVIVED):
                mutant.fate = fate
    return len(sound.skipped)


def _run_with_probes(mutants, files, deadline_s):
    """A file that fails only with the probes is left out. It judges the text of the code, so it would notice any mutant."""
    probes = {}
    for number, mutant in enumerate(mutants):
        probes.setdefault(mutant.path, {})[number] = mutant.mutation
    while files:
        with tempfile.TemporaryDirectory(prefix="traces-") as traces:
            Path(traces).chmod(0o777)  # some programs give up root
            texts = {path: with_probes(Path(path).read_bytes(), own, traces) for path, own in probes.items()}
            sound = _run(texts, files, deadline_s, traces=Path(traces))
        if sound.is_complete:
            return sound
        failed = _file(sound.failed or COLLECTION)
        if failed not in files or not _run({}, [failed], deadline_s).is_complete:
            raise NotMeasuredError(f"{sound.failed or 'pytest ' + ' '.join(files)} fails without any mutant; fix that first")
        print(f"left out {failed}, which fails with probes in the code")
        files = [file for file in files if file != failed]
    return forked.Run()


def _limits(costs, spare):
    """Quickest tests first. Those of one order of magnitude keep their order, so that they can share fixtures."""
    most = {}
    for test, cost in costs.items():
        other = most.get(_file(test), cost)
        most[_file(test)] = Cost(max(cost.wall_s, other.wall_s), max(cost.processor_s, other.processor_s))
    by_file = {
        file: Cost(spare.wall_s + SLOWER * cost.wall_s, spare.processor_s + SLOWER * cost.processor_s)
        for file, cost in most.items()
    }
    order = sorted(costs, key=lambda test: math.ceil(math.log10(max(costs[test].wall_s, 0.01))))
    return {test: by_file[_file(test)] for test in order}


def _file(test):
    return test.partition("::")[0]


def _fate(mutant, limits, deadline_s):
    texts = {mutant.path: mutant.mutation.apply(Path(mutant.path).read_bytes())}
    files = sorted({_file(test) for test in limits if test != COLLECTION})
    run = _run(texts, files, deadline_s, limits)
    if run.failed is None:
        return Fate.SURVIVED if run.is_complete else Fate.UNDECIDED
    if run.failed == COLLECTION:
        return Fate.UNLOADABLE if mutant.mutation.at_import else Fate.NOTICED
    if run.waited_s > SUSPECT_WAIT_S:
        alone = [_file(run.failed)], deadline_s, {test: limits[test] for test in (COLLECTION, run.failed)}
        if not _run({}, *alone).is_complete or _run(texts, *alone).failed is None:
            return Fate.UNDECIDED
    return Fate.NOTICED


def _run(texts, files, deadline_s, limits=None, traces=None):
    if time.monotonic() < deadline_s:
        with _replaced(texts):
            run = forked.run(files, deadline_s, limits, traces)
        if time.monotonic() < deadline_s:
            return run
    raise NotMeasuredError("the time was over; allow more with --minutes")


@contextmanager
def _replaced(texts):
    before = {path: Path(path).read_bytes() for path in texts}
    _write(texts)
    try:
        yield
    finally:
        _write(before)


def _write(texts):
    for path, text in texts.items():
        Path(path).write_bytes(text)
        # Python would take the old bytecode for a text of the same size that was written in the same second.
        Path(cache_from_source(path)).unlink(missing_ok=True)
