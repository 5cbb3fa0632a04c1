"""An `up` that changes one variable of an app with two containers, beside `docker compose up -d` for the same edit.

    make bench-app-edit

Both end when the new container answers; the watch after that is the owner's choice, and is 0 here. The aim is twice Docker's
time, plus 1 s. Needs root. The exit code is 0 if it is met, 1 if not, and 2 if nothing could be measured.
"""

from __future__ import annotations

import statistics
import sys
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path

from picluster.errors import LabError
from picluster.lab.booted.fresh_pis import FreshWorld, run_fresh
from tests.docker_judge import images
from tests.docker_judge.docker import docker_machine
from tests.machines.apps.test_data_of_an_app import APP
from tests.machines.support.fresh import FreshStage, new, put_cards_in
from tests.machines.support.image_server import PORT, Images, serving
from tests.scenarios.stage import Setting

RUNS = 5
COMPOSE = """services:
  web:
    image: {0}/plain:1
    ports: ["8080:8080"]
    volumes: ["data:/data"]
    depends_on: [db]
    environment: {{TURN: "{1}"}}
    command: [sh, -c, serve 8080; exec idle]
  db: {{image: "{0}/plain:1", restart: always}}
volumes: {{data: }}
"""


def median_s(folder: Path, registry: str, up: Callable[[], object]) -> float:
    """The first turn installs it."""
    folder.mkdir()
    times_s = []
    for turn in range(RUNS + 1):
        (folder / "compose.yml").write_text(COMPOSE.format(registry, turn))
        began_s = time.monotonic()
        up()
        times_s.append(time.monotonic() - began_s)
    return statistics.median(times_s[1:])


def with_docker() -> float:
    answers = "up --detach && until docker exec album-web-1 wget -q -O /dev/null 127.0.0.1:8080/say; do :; done"
    with docker_machine() as machine:
        machine.load("probe/plain:1", images.configuration("plain"), images.layer())
        return median_s(machine.home / "album", "probe", partial(machine.compose, "album", answers))


def measure(docker_s: float, world: FreshWorld) -> int:
    stage, registry = FreshStage(world), Images()
    registry.put("plain:1", images.layer(), images.configuration("plain"))
    new(stage)
    put_cards_in(stage, *stage.names)
    with (stage.desk / "home.toml").open("a") as inventory:
        inventory.write(f"{APP}[apps.album.services.web]\nwatch_s = 0\n")
    with serving(registry, world.controller):
        own_s = median_s(stage.desk / "album", f"127.0.0.1:{PORT}", partial(stage.picluster, "up", "--yes", most_s=400.0))
    aim_s = 2 * docker_s + 1
    print(f"docker compose up -d {docker_s:.1f} s; picluster up {own_s:.1f} s, {own_s / docker_s:.1f} times as long")
    print(f"aim {aim_s:.1f} s: {'met' if own_s <= aim_s else 'not met'}", flush=True)
    return int(own_s > aim_s)


def main() -> int:
    try:
        return run_fresh(Setting(3), partial(measure, with_docker()), print)
    except LabError as error:
        print(error, file=sys.stderr)
        return 2


if __name__ == "__main__":
    sys.exit(main())
