"""Play days on which no Pi dies, first on one Pi with Docker and then on a cluster, and report where the cluster did worse.

    make ordinary-days                                   events for 25 minutes, with a new seed
    make ordinary-days ARGS="--seed 7 --minutes 5 --like pi3 --kinds switch,card"
    make ordinary-days ARGS="--events switch:6,standstill:executor:2 --release 0.5.0"

The twin's result is kept, so it plays the same events only once. Needs root.
Exit code 0: no finding; 1: findings; 2: no verdict.
"""

from __future__ import annotations

import argparse
import math
import secrets
import shutil
import sys
import tempfile
import time
import traceback
from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path

import pytest

from picluster.errors import LabError
from picluster.lab.booted.fresh_pis import FreshWorld
from picluster.lab.booted.hardware import PROFILES, Hardware
from picluster.lab.booted.machine import find_booted_lab_obstacle
from picluster.lab.booted.machines import run_world
from picluster.lab.booted.root_system import ensure_root_system
from tests.machines.support.image_server import Images
from tests.machines.support.prepared_cards import PreparedWorld
from tests.ordinary_days import apps, kept, plan
from tests.ordinary_days.cluster import Cluster
from tests.ordinary_days.judge import judge
from tests.ordinary_days.outcome import Outcome
from tests.ordinary_days.play import Days
from tests.ordinary_days.twin import SYSTEM, Twin, TwinWorld
from tests.scenarios.stage import Setting
from tests.support.releases import RELEASES, unpack_release

NO_VERDICT = 2


def parse_arguments() -> argparse.Namespace:
    names = f"kinds: {', '.join(plan.KINDS)}\ndaemons: {', '.join(plan.DAEMONS)}\nroles: {', '.join(plan.ROLES)}"
    parser = argparse.ArgumentParser(
        "make ordinary-days", description=__doc__, epilog=names, formatter_class=argparse.RawTextHelpFormatter
    )
    parser.add_argument("--seed", type=int, default=secrets.randbelow(1_000_000), help="default: a random one")
    parser.add_argument(
        "--minutes", type=float, default=plan.MINUTES, help="of events, if recoveries are quick (default: %(default)s)"
    )
    parser.add_argument("--like", choices=tuple(PROFILES), default="pi4", help="the board (default: pi4)")
    choice = parser.add_mutually_exclusive_group()
    choice.add_argument("--kinds", default=",".join(plan.KINDS), help="draw only these kinds of events, joined by commas")
    choice.add_argument("--events", help="play these, joined by commas: KIND[:DAEMON][:SECONDS][:ROLE][:gap=SECONDS]")
    parser.add_argument("--release", choices=RELEASES, help="the picluster to judge (default: this one)")
    parser.add_argument("--twin-only", action="store_true", help="only have the twin's result ready")
    parser.add_argument("--dry-run", action="store_true", help="print the events, and play nothing")
    arguments = parser.parse_args()
    if not 0 < arguments.minutes < math.inf:
        parser.error("--minutes has to be a number above 0")
    try:
        if arguments.events is None:
            arguments.plan = plan.seeded_events(arguments.seed, arguments.minutes, arguments.kinds.split(","))
        else:
            arguments.plan = [plan.parse_event(text) for text in arguments.events.split(",")]
    except ValueError as error:
        parser.error(str(error))
    return arguments


def note(folder: Path, text: str) -> None:
    line = f"{time.strftime('%H:%M:%S', time.gmtime())} {text}"
    print(line, flush=True)
    with (folder / "timeline.txt").open("a") as timeline:
        print(line, file=timeline)


def registry() -> Images:
    images = Images()
    images.put(apps.IMAGE.rpartition("/")[2], apps.layer(), dict(apps.SETTINGS))
    return images


def play_twin(events: Sequence[plan.Event], folder: Path, world: FreshWorld) -> int:
    twin = Twin(world)
    outcomes = []
    with twin.installed(registry()):
        for outcome in Days(twin, partial(note, folder)).play(events):
            assert not outcome.complaints, f"the twin is no measure: {outcome.complaints}"
            outcomes.append(outcome)
    kept.write_outcomes(folder, outcomes)
    return 0


def play_cluster(
    events: Sequence[plan.Event], twin: Sequence[Outcome], command: Sequence[str], folder: Path, world: FreshWorld
) -> int:
    log = partial(note, folder)
    cluster = Cluster(world, command, log)
    outcomes = []
    findings = []
    with cluster.installed(registry()):
        for index, outcome in enumerate(Days(cluster, log).play(events)):
            outcomes.append(outcome)
            event = events[index]
            found = [f"✗ event {index + 1}, {event}: {text}" for text in judge(event, outcome, twin[index])]
            for line in found or [f"✓ event {index + 1}, {event}"]:
                log(line)
            findings += found
            if found:
                keep_journals(world, folder)
                keep_timed_journals(world, folder / f"event-{index + 1}")
    kept.write_outcomes(folder, outcomes)
    writes = sum(seen.stored for outcome in outcomes for seen in outcome.containers.values())
    log("\n".join([f"{len(outcomes)} of {len(events)} events, {writes} writes, {len(findings)} findings", *findings]))
    return 1 if findings else 0


def keep_journals(world: FreshWorld, folder: Path) -> None:
    for journal in filter(Path.exists, map(world.log, (*world.stack.names, "events", "checks"))):
        shutil.copy(journal, folder)


def keep_timed_journals(world: FreshWorld, folder: Path) -> None:
    """The consoles show no times, and a power cut or a chatty app erases what the Pis have in memory."""
    folder.mkdir()
    for name in world.stack.names:
        try:
            text = world.pi(name).run("journalctl", "--utc", "--output=short-precise", "--lines=5000")
        except LabError as error:
            text = str(error)
        (folder / f"{name}.log").write_text(f"{text}\n")


def run_lab(kind: type[FreshWorld], size: int, like: str, folder: Path, play: Callable[[Path, FreshWorld], int]) -> int:
    def guarded(world: FreshWorld) -> int:
        try:
            world.speed_up()  # until the first event
            return play(folder, world)
        except Exception:
            note(folder, f"no verdict:\n{traceback.format_exc()}")
            return NO_VERDICT
        finally:
            keep_journals(world, folder)

    return run_world(lambda place, hardware: kind(Setting(size), place, hardware, {}), guarded, print, Hardware(like=like))


def command_of(release: str, place: Path) -> list[str]:
    try:
        unpack_release(RELEASES[release], place, whole=True)
    except pytest.skip.Exception as error:
        raise LabError(f"--release {release} needs git and the project's history. Run it in a whole clone") from error
    return ["env", f"PYTHONPATH={place}", sys.executable, "-m", "picluster.cli.main"]


def compare(arguments: argparse.Namespace) -> int:
    twin_folder = ensure_root_system(print, SYSTEM).parent / kept.twin_name(arguments.like, arguments.plan)
    print(f"The twin's result and journal: {twin_folder}", flush=True)
    if kept.read_outcomes(twin_folder) is None:
        twin_folder.mkdir(exist_ok=True)
        run_lab(TwinWorld, 1, arguments.like, twin_folder, partial(play_twin, arguments.plan))
    twin = kept.read_outcomes(twin_folder)
    if twin is None:
        return NO_VERDICT
    if arguments.twin_only:
        return 0
    folder = Path(tempfile.mkdtemp(prefix="ordinary-days-"))
    print(f"The cluster's timeline and journals, which stay unless it passes: {folder}", flush=True)
    with tempfile.TemporaryDirectory() as place:
        command = command_of(arguments.release, Path(place)) if arguments.release else ()
        code = run_lab(PreparedWorld, 3, arguments.like, folder, partial(play_cluster, arguments.plan, twin, command))
    if code:
        print(f"The timeline and the journals: {folder}")
    else:
        shutil.rmtree(folder)
    return code


def main() -> int:
    arguments = parse_arguments()
    if arguments.dry_run:
        print(*arguments.plan, sep="\n")
        return 0
    if refused := find_booted_lab_obstacle(Hardware(like=arguments.like)):
        print(f"this machine cannot boot such virtual Pis: {refused}", file=sys.stderr)
        return NO_VERDICT
    if arguments.events is None:
        print(f"seed {arguments.seed}", flush=True)
    try:
        return compare(arguments)
    except LabError as error:
        print(error, file=sys.stderr)
        return NO_VERDICT


if __name__ == "__main__":
    sys.exit(main())
