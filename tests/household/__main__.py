"""Run a household on three virtual Pis under seeded faults, and judge from outside whether picluster kept its promises.

    make household                                       twenty minutes, with a new seed
    make household ARGS="--seed 7 --minutes 5"
    make household ARGS="--faults refuse-copies:postgres:successor+move:postgres,power"
    make household ARGS="--faults crashing-migration,wrong-migration,slow-migration,rollback,interrupted-migration"
    make household ARGS="--picluster /opt/other/bin/picluster"

A seed fixes the faults, their order and their length, but not how the programs react. Needs root.
Exit code 0: all promises were kept; 1: some were broken; 2: the household could not be set up.
"""

from __future__ import annotations

import argparse
import secrets
import shlex
import shutil
import sys
import tempfile
import traceback
from contextlib import nullcontext
from pathlib import Path

from picluster.errors import LabError
from picluster.lab.booted.fresh_pis import FreshWorld, run_fresh_lab
from picluster.lab.booted.machine import find_booted_lab_obstacle
from tests.household import images, news, plan
from tests.household.home import Home
from tests.household.judge import judge
from tests.household.message_judge import judge_messages
from tests.household.phone import subscribed
from tests.household.soak import Soak
from tests.household.verdict import summary, timeline
from tests.machines.support.fresh import FreshStage
from tests.machines.support.image_server import serving
from tests.scenarios.stage import Setting


def parse_arguments() -> argparse.Namespace:
    kinds = f"faults: {', '.join(plan.KINDS)}\nservices: {', '.join(plan.SERVICES)}\nroles: {', '.join(plan.ROLES)}"
    parser = argparse.ArgumentParser(
        "make household", description=__doc__, epilog=kinds, formatter_class=argparse.RawTextHelpFormatter
    )
    parser.add_argument("--seed", type=int, default=secrets.randbelow(1_000_000), help="default: a random one")
    parser.add_argument("--minutes", type=float, default=20, help="no round begins later than this (default: 20)")
    parser.add_argument("--faults", metavar="ROUNDS", help="play these: FAULT[:SERVICE[:ROLE]], joined by + within a round")
    parser.add_argument("--picluster", metavar="COMMAND", default="", help="the picluster to judge (default: this one)")
    parser.add_argument("--keep", type=int, default=10, metavar="S", help="`keep` of the volumes (default: 10)")
    parser.add_argument(
        "--patience", type=float, default=180, metavar="S", help="how long a recovery may take (default: 180)"
    )
    parser.add_argument("--fast", action="store_true", help="do not slow cards and links down to 10 MB/s")
    parser.add_argument("--no-messages", action="store_true", help="set up no notifications, which 0.2.0 lacks")
    parser.add_argument("--dry-run", action="store_true", help="print the first rounds, and play nothing")
    arguments = parser.parse_args()
    try:
        arguments.rounds = plan.parse_rounds(arguments.faults) if arguments.faults else plan.seeded_rounds(arguments.seed)
        arguments.command = shlex.split(arguments.picluster)
    except ValueError as error:
        parser.error(str(error))
    if min(arguments.minutes, arguments.keep, arguments.patience) <= 0:
        parser.error("--minutes, --keep and --patience have to be more than 0")
    if arguments.command:
        if (program := shutil.which(arguments.command[0])) is None:
            parser.error(f"there is no program {arguments.command[0]}")
        arguments.command[0] = str(Path(program).absolute())
    return arguments


def soak(world: FreshWorld, registry: images.Registry, arguments: argparse.Namespace) -> int:
    try:
        with serving(registry, world.controller):
            home = Home(FreshStage(world), registry, arguments.command)
            home.describe(arguments.keep)
            home.add_news()
            home.install()
            if not arguments.fast:
                world.slow_down()
            with nullcontext() if arguments.no_messages else subscribed(home) as phone:
                played = Soak(
                    home, keep_s=arguments.keep, patience_s=arguments.patience, seed=arguments.seed, live=True, phone=phone
                )
                history = played.play(arguments.rounds, arguments.minutes * 60)
    except Exception:
        traceback.print_exc()
        print(f"seed {arguments.seed} ended without a verdict. The Pis' journals: {keep_journals(world)}", flush=True)
        return 2
    violations = sorted([*judge(history), *(judge_messages(history.faults, phone.messages) if phone else ())])
    if violations:
        place = keep_journals(world)
        (place / "timeline.txt").write_text(f"{timeline(history, violations)}\n")
        print(f"The timeline and the Pis' journals: {place}")
    print(summary(history, violations, arguments.seed), flush=True)
    return 1 if violations else 0


def keep_journals(world: FreshWorld) -> Path:
    place = Path(tempfile.mkdtemp(prefix="household-"))
    for name in world.stack.names:
        if world.log(name).exists():
            shutil.copy(world.log(name), place)
    return place


def main() -> int:
    arguments = parse_arguments()
    if arguments.dry_run:
        for _, steps in zip(range(30), arguments.rounds, strict=False):
            print(plan.format_round(steps))
        return 0
    if refused := find_booted_lab_obstacle():
        print(f"this machine cannot boot virtual Pis: {refused}", file=sys.stderr)
        return 2
    try:
        print(f"seed {arguments.seed}", flush=True)
        registry = images.Registry(images.HOME_ASSISTANT, images.POSTGRESQL, news.NEWS)
        return run_fresh_lab(Setting(3), lambda world: soak(world, registry, arguments), print)
    except LabError as error:
        print(error, file=sys.stderr)
        return 2


if __name__ == "__main__":
    sys.exit(main())
