"""Sets up the same apps on the cluster, by `services add` and `up`, and under Docker if the lab has a Pi for that."""

from __future__ import annotations

import http.client
import re
import shutil
from contextlib import suppress
from functools import partial
from itertools import chain

from benchmarks.apps.rows import Row
from benchmarks.apps.world import CLUSTER, DOCKER, HOLDER, PATIENCE_S, SUCCESSOR, run_compose
from tests.household.images import Registry
from tests.machines.support import many_apps
from tests.machines.support.fresh import FreshStage, new, put_cards_in
from tests.machines.support.image_server import PORT, Images, serving
from tests.zoo.apps import APPS, App
from tests.zoo.story import put_files

FIRST_ADDRESS = 110
FIRST_DOCKER_ADDRESS = 170
QUICK_START = "interval: 10s, start_period: 60s, start_interval: 1s"
"""picluster checks a container that starts about so often. Docker would wait for the whole interval."""


def build_registry(row: Row) -> Images:
    if row.is_zoo:
        return Registry(*chain.from_iterable(APPS[name].images for name in row.apps))
    return many_apps.registry()


def install_apps(stage: FreshStage, row: Row, registry: Images) -> float:
    """Return the seconds that `up` has taken."""
    new(stage)
    put_cards_in(stage, *CLUSTER)
    for name in row.apps:
        _write_files(stage, name)
    if DOCKER in stage.world.stack.names:
        with serving(registry, stage.world.machine(DOCKER)):
            for name, address in _assign_addresses(row, FIRST_DOCKER_ADDRESS).items():
                copy_to_docker(stage, name, address)
            run_compose(stage.world, "up --detach")
    with serving(registry, stage.world.controller):
        for name, address in _assign_addresses(row, FIRST_ADDRESS).items():
            settings = {"name": name, "address": address, "nodes": f"{HOLDER},{SUCCESSOR}", "keep": row.keep}
            options = (f"--set={key}={value}" for key, value in settings.items() if value)
            stage.picluster("services", "add", f"./{name}", "--yes", *options)
        up_s = stage.picluster("up", "--yes", most_s=PATIENCE_S).took_s
    for first_address in (FIRST_ADDRESS, FIRST_DOCKER_ADDRESS) if row.is_zoo else ():
        for name, address in _assign_addresses(row, first_address).items():
            _use_once(stage, APPS[name](address))
    return up_s


def _assign_addresses(row: Row, first: int) -> dict[str, str]:
    return {name: f"10.77.0.{number}" for number, name in enumerate(row.apps, first)}


def _write_files(stage: FreshStage, name: str) -> None:
    folder = stage.desk / name
    if name in APPS:
        put_files(APPS[name], folder)
    else:
        folder.mkdir()
        with_log = many_apps.COMPOSE.replace("date >>/files/lines;", "date >>/files/lines; echo a line was appended;")
        (folder / "compose.yml").write_text(with_log.format(registry=f"127.0.0.1:{PORT}"))


def copy_to_docker(stage: FreshStage, name: str, address: str) -> None:
    """Each app gets an address of its own there too, since their ports would clash."""
    pi = stage.pi(DOCKER)
    pi.run("ip", "address", "add", f"{address}/24", "dev", "eth0")
    file = shutil.copytree(stage.desk / name, pi.root / "srv" / name) / "compose.yml"
    text = re.sub(r'"(\d+:\d+(?:/\w+)?)"', rf'"{address}:\1"', file.read_text())
    file.write_text(text if name in APPS else text.replace("interval: 10s", QUICK_START))


def _use_once(stage: FreshStage, app: App) -> None:
    with stage.world.controller.enter():
        stage.until(partial(_is_ready, app), f"{app.url} answers", many_apps.PATIENCE_S)
        app.prepare(None)
        app.write("spring")  # type: ignore[attr-defined]  # each app of the zoo has it


def _is_ready(app: App) -> bool:
    with suppress(OSError, http.client.HTTPException):
        return app.ask(app.ready) is not None
    return False
