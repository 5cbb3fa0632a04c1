"""What 1, 10 and 30 apps cost a Pi at rest, and how soon they answer after its power is cut; beside Docker Compose, which
starts the same files on a machine that is already there.

    make bench-apps ARGS="1 10"

Needs root and a quiet machine. The exit code is 2 if nothing could be measured.
"""

from __future__ import annotations

import os
import sys
import time
from functools import partial
from pathlib import Path

from picluster.errors import LabError
from picluster.lab.booted.fresh_pis import FreshWorld, run_fresh
from tests.docker_judge import images
from tests.docker_judge.docker import docker_machine
from tests.machines.support.fresh import FreshStage
from tests.machines.support.image_server import serving
from tests.machines.support.many_apps import COMPOSE, ManyApps, registry
from tests.scenarios.stage import Setting

COUNTS, REST_S = (1, 10, 30), 60.0
DAEMONS = ("picluster", "picluster-companion", "picluster-executor", "picluster-volumes")
HEAD = (
    "| apps | first answer | last answer | Compose's start | daemons, of a core | whole Pi | daemons' memory "
    "| holder writes a day | successor |\n" + "|---" * 9 + "|"
)


def docker_start_s(count: int) -> float:
    """Of apps that were stopped, all at once."""
    each = 'for app in /home/app*; do (cd $app && docker compose {}) & all="$all $!"; done; wait $all; all='
    with docker_machine() as machine:
        machine.load("probe/plain:1", images.configuration("plain"), images.layer())
        for number in range(count):
            (folder := machine.home / f"app{number}").mkdir()
            text = COMPOSE.format(registry="probe", port=8_000 + number)
            (folder / "compose.yml").write_text(text.replace("interval: 10s", "interval: 1s"))  # as picluster's first checks
        for words in ("up --detach", "stop"):
            machine.run(each.format(words))
        began_s = time.monotonic()
        machine.run(each.format("start"))
        return time.monotonic() - began_s


def counters(stage: FreshStage) -> dict[str, float]:
    """Processor time with that of children, and the bytes that the cards have got."""
    pi = stage.pi("pi1")
    pids = [pi.run("systemctl", "show", "--value", "--property=MainPID", unit) for unit in DAEMONS]
    found: dict[str, float] = {}
    for unit, pid in zip(DAEMONS, pids, strict=True):
        ticks = pi.inside(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[11:15]
        found[unit] = sum(map(int, ticks)) / os.sysconf("SC_CLK_TCK")
        found[f"{unit} kB"] = int(pi.inside(f"/proc/{pid}/smaps_rollup").read_text().split("Pss:")[1].split()[0])
    found["all"] = int((pi.group / "cpu.stat").read_text().split()[1]) / 1e6
    for name in ("pi1", "pi2"):
        found[name] = 512 * int(Path(f"/sys/dev/block/{stage.world.card_device(name)}/stat").read_text().split()[6])
    return found


def measure(count: int, docker_s: float, world: FreshWorld) -> int:
    apps = ManyApps(stage := FreshStage(world), count)
    with serving(registry(), world.controller):
        apps.install()
    apps.settle()
    time.sleep(REST_S * 2 / 3)  # until the cards have got all that `up` wrote
    before = counters(stage)
    time.sleep(REST_S)
    after = counters(stage)
    grown = {name: (after[name] - before[name]) / REST_S for name in after}
    times_s = sorted(apps.after_a_power_cut().values())
    cells = [str(count), *(f"{took_s:.1f} s" for took_s in (times_s[0], times_s[-1], docker_s))]
    cells += [f"{100 * share:.1f} %" for share in (sum(grown[unit] for unit in DAEMONS), grown["all"])]
    cells += [f"{sum(after[f'{unit} kB'] for unit in DAEMONS) / 1e3:.0f} MB"]
    cells += [f"{grown[name] * 86_400 / 1e9:.1f} GB" for name in ("pi1", "pi2")]
    print(f"| {' | '.join(cells)} |", flush=True)
    print(
        *(f"{unit} {100 * grown[unit]:.1f} %, {after[f'{unit} kB'] / 1e3:.0f} MB" for unit in DAEMONS),
        sep="; ",
        file=sys.stderr,
    )
    return 0


def main(*words: str) -> int:
    print(HEAD, flush=True)
    try:
        counts = list(map(int, words)) or COUNTS
        return max(run_fresh(Setting(3), partial(measure, count, docker_start_s(count)), print) for count in counts)
    except LabError as error:
        print(error, file=sys.stderr)
        return 2


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
