"""`picluster up` for an app with the key `from`: it brings the data from Docker, and then lets the app start.

While the key is there, the Pis keep the app stopped. Its removal is the one step after which the Pis have the app. Before
it, every failure starts the old containers again, and the move can be repeated.
"""

from __future__ import annotations

import json
import shlex
import threading
import time
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path

from picluster.agent.clients.cluster import Cluster
from picluster.apps.moves.commands.transfer import Transfer
from picluster.apps.moves.folders import paired_folders, parts_with_data, unfit_data
from picluster.apps.moves.projects import OldProject
from picluster.apps.moves.system.docker_host import DockerHost
from picluster.core.console.dialogue import confirm, show_message
from picluster.core.model.inventory import Inventory
from picluster.core.model.snapshot import ServiceView
from picluster.core.system.files import renew_file
from picluster.errors import PiclusterError
from picluster.inventory.apps import AppSource, apps_of, services_named
from picluster.inventory.files import read_document, read_for_nodes
from picluster.inventory.toml.editor import TomlEditor
from picluster.provision.commands.ssh_session import Session
from picluster.provision.nodes.shell import Shell
from picluster.services.commands.data_swap import swap_data
from picluster.services.commands.start_stop import change_all
from picluster.services.control import ALIVE, view_of

NOTE = '"$HOME/.picluster-stopped-$1"'
STOP = f"""note={NOTE} undo=$2; shift 2
[ -s "$note" ] || {{ printf '%s\\n' "$undo" >"$note" && sync "$note"; }} || exit
docker update --restart=no "$@" || exit
for container; do docker stop "$container" || exit; done"""
"""The note has the commands that undo this, also for a later run."""
START = f"[ ! -s {NOTE} ] || {{ sh -e {NOTE} && rm {NOTE}; }}"
FORGET = f"rm -f {NOTE}"


@dataclass
class MoveIn:
    """Of one app, which the Pis have installed. Its methods raise PiclusterError."""

    app: AppSource
    host: DockerHost
    project_name: str
    there: Session
    install: Callable[[], bool]
    """Brings the inventory to the Pis, and waits until their services answer or fail. Returns whether all have got it."""
    has_moved: bool = False
    _stopped_s: float | None = None
    _is_over: bool = False
    _stopping: threading.Lock = field(default_factory=threading.Lock)

    def run(self, architectures: Mapping[str, str], *, yes: bool) -> str:
        """Returns its line for the report. `architectures` are by node."""
        project, content = old_project(self.host, self.project_name), read_for_nodes(self.there.path)[1]
        volume, pairs = paired_folders(self.there.inventory, self.app, project)
        self._check_processor(project, [architectures.get(node, "") for node in (volume.nodes if volume else ())])
        name, host = self.app.name, self.host.name
        if not confirm(f"Move {name} in? It is copied while it runs, and then stopped on {host} for the rest.", yes=yes):
            return f"! {name} stays on {host}, and stopped on the Pis"

        def stage(shell: Shell) -> None:
            assert volume is not None
            transfer = Transfer(self.host, shell, volume, pairs)
            show_message(f"copying the data of {name} from {host}")
            transfer.stage(is_last=False)
            self._stop_old(content)
            transfer.stage(is_last=True)

        try:
            swap_data(
                self.there, volume, [pair.folder for pair in pairs], stage, is_first=True
            ) if volume and pairs else None
            self._stop_old(content) if self._stopped_s is None else self._check_stopped()
        except BaseException as error:
            self._start_old()
            if isinstance(error, PiclusterError):
                raise PiclusterError(f"{name} stays on {host}: {error}") from error
            raise
        return self._start_new()

    def _check_processor(self, project: OldProject, architectures: Sequence[str]) -> None:
        for part in parts_with_data(self.there.inventory, self.app):
            container = project.container(part)
            made_on = self.host.image(container.image_id)["Architecture"] if container else ""
            if container and (other := [one for one in architectures if one and unfit_data(container.image, made_on, one)]):
                problem = f"{self.app.name} stays on {self.host.name}: the files of {part} are from {made_on}"
                fix = f'Write without = ["{part}"] in [apps.{self.app.name}], and use a dump: picluster docs moving-in'
                raise PiclusterError(f"{problem}, and do not open on {other[0]}. {fix}")

    def _stop_old(self, content: bytes) -> None:
        """Those last that others wait for."""
        if read_for_nodes(self.there.path)[1] != content:
            raise PiclusterError("the inventory or a Compose file was edited meanwhile. Run picluster up again")
        order = [service.name for service in services_named(self.there.inventory, self.app.name)]
        places = {part: order.index(name) for part, name in self.app.parts.items()}
        old = sorted(old_project(self.host, self.project_name).containers, key=lambda one: places.get(one.part, len(order)))
        undo = [shlex.join(["docker", "update", f"--restart={one.restart}", one.id]) for one in old]
        undo += [shlex.join(["docker", "start", one.id]) for one in old if one.is_running]
        with self._stopping:
            if self._is_over:
                raise PiclusterError("it was interrupted")
            self._stopped_s = time.monotonic()
            show_message(f"stopping {self.app.name} on {self.host.name}")
            self.host.output(STOP, self.project_name, "\n".join(undo), *(one.id for one in reversed(old)))
        self._check_stopped()

    def _check_stopped(self) -> None:
        if running := [one.name for one in old_project(self.host, self.project_name).containers if one.is_running]:
            raise PiclusterError(f"something has started {running[0]} again, such as a unit of systemd. Switch that off")

    def _start_old(self) -> None:
        with self._stopping:
            self._is_over = True
            try:
                self.host.output(START, self.project_name)
            except PiclusterError as error:
                fix = "Run docker compose up -d --force-recreate there, or picluster up to move it"
                raise PiclusterError(f"{self.app.name} may run nowhere: it cannot be started {error}. {fix}") from error

    def _start_new(self) -> str:
        name, host = self.app.name, self.host.name
        _write_origin(self.there.path, self.app, is_there=False)
        show_message(f"starting {name} on the Pis")
        self.install()
        if any(view.stopped for view in self._views()):  # an earlier app of this name was stopped by hand
            with suppress(PiclusterError):
                order = [service.name for service in services_named(self.there.inventory, name)]
                change_all(Cluster(self.there.pool, self.there.inventory), "start", order)
        views, now_s = self._views(), time.monotonic()
        if all(view.runs_on or view.is_side_part for view in views):
            self.host.output(FORGET, self.project_name)
            ran_s = min((one.for_s for view in views for one in view.nodes if one.node in view.runs_on), default=0.0)
            self.has_moved = True
            return f"✓ {name} moved in, away for {max(1, now_s - ran_s - (self._stopped_s or now_s)):.0f} s"
        _write_origin(self.there.path, self.app, is_there=True)
        is_held = self.install()
        Cluster(self.there.pool, self.there.inventory).wait(lambda _: self._has_stopped())
        if not (is_held and self._has_stopped()):
            raise PiclusterError(
                f"{name} neither answers nor stops on the Pis, so it stays stopped on {host}. Run picluster up"
            )
        self._start_old()
        raise PiclusterError(f"{name} did not answer on the Pis, and runs on {host} again. See picluster logs {name}")

    def _views(self) -> list[ServiceView]:
        snapshot = Cluster(self.there.pool, self.there.inventory).snapshot()
        return [view_of(snapshot, name) for name in self.app.parts.values()]

    def _has_stopped(self) -> bool:
        return all(view.stopped and not any(one.state in ALIVE for one in view.nodes) for view in self._views())


def arriving(inventory: Inventory, names: Sequence[str]) -> list[AppSource]:
    """The apps that are still with Docker; of these names, if there are any."""
    return [app for app in apps_of(inventory).values() if app.origin and (not names or app.name in names)]


def old_project(host: DockerHost, name: str) -> OldProject:
    if (project := host.project(name)) is None:
        raise PiclusterError(f"Docker on {host.name} has no project {name}. Run docker compose create in its folder there")
    return project


def _write_origin(path: Path, app: AppSource, *, is_there: bool) -> None:
    document = read_document(path)
    draft = TomlEditor(document.text)
    for key, value in (("from", app.origin), ("without", list(app.without))):
        if is_there and value:
            draft.set(("apps", app.name, key), json.dumps(value))
        else:
            draft.remove_named(("apps", app.name, key))
    renew_file(path, document.encode(draft.text))
