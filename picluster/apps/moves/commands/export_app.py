"""`picluster services export`: gives an app, with its present version and data, to a machine with Docker."""

from __future__ import annotations

import io
import math
import posixpath
import tarfile
import time
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path

from picluster.agent.clients.cluster import Cluster
from picluster.apps.compose.project import OUTSIDE
from picluster.apps.moves.commands.hosts import host_and_rest, logged_in
from picluster.apps.moves.commands.move_in import FORGET, old_project
from picluster.apps.moves.commands.transfer import Transfer
from picluster.apps.moves.folders import paired_folders, parts_with_data, unfit_data
from picluster.apps.moves.requests import GetArchitecture
from picluster.apps.moves.system.docker_host import DockerHost
from picluster.core.console.command import Command
from picluster.core.console.dialogue import confirm, show_lines, show_message
from picluster.core.console.options import Completion, DryRunOption, YesOption, option, word
from picluster.core.model.inventory import Inventory, Node
from picluster.errors import PiclusterError
from picluster.inventory.apps import AppSource, apps_of, services_named
from picluster.inventory.commands.inventory_option import InventoryOption
from picluster.inventory.value_reader import suggestion
from picluster.provision.commands.chosen_nodes import open_inventory
from picluster.provision.commands.console import Quiet
from picluster.provision.commands.ssh_session import Session, alone, open_session
from picluster.provision.nodes.calls import send
from picluster.provision.nodes.shell import Shell
from picluster.services.commands.container_images import container_images
from picluster.services.commands.data_swap import holder_with, open_volume
from picluster.services.commands.start_stop import change_all
from picluster.services.control import view_of
from picluster.services.order_storage import await_storage

WATCH_S = 5.0
PUT = """mkdir -p "$1" && cd "$1" && new=$(mktemp -d) && tar -x --no-same-owner -p -f - -C "$new" || exit
(cd "$new" && find . -type f -print0) | xargs -0 -r -n 1 sh -c '
    cmp -s "$0/$2" "$2" || { mkdir -p "$(dirname "$2")" && cp -p --backup=simple --suffix=".$1" "$0/$2" "$2"; }' "$new" "$2"
code=$?; rm -rf "$new"; pwd; exit $code"""
PIN = 'docker image inspect "$1" >/dev/null 2>&1 || docker pull --quiet "$1" || exit; docker tag "$1" "$2"'


class ExportOptions(InventoryOption, YesOption, DryRunOption):
    service: str = word("APP", completes=Completion.SERVICES, if_missing="which app?", help="its name in the inventory")
    to: str | None = option("--to", metavar="USER@HOST[:FOLDER]", help="the machine with Docker")


def run(options: ExportOptions) -> int:
    path, inventory = open_inventory(options.inventory)
    if (app := apps_of(inventory).get(options.service)) is None or app.origin:
        fix = suggestion(options.service, [name for name, one in apps_of(inventory).items() if not one.origin] or ["ps"])
        raise PiclusterError(f"the Pis run no app {options.service}. {fix}")
    if not options.to:
        raise PiclusterError(f"where to? Name a machine with Docker: picluster services export {app.name} --to USER@HOST")
    name, folder = host_and_rest(options.to)
    with logged_in(name, inventory, path) as host:
        known = [one for one in host.projects() if one.name in (app.name, app.project) or (folder and one.folder == folder)]
        if running := [one.name for project in known for one in project.containers if one.is_running]:
            raise PiclusterError(f"{running[0]} runs on {name}. Run docker compose stop there")
        folder = folder or next((project.folder for project in known), app.name)
        show_lines(f"{app.name} stops on the Pis, and starts on {name} in {folder}. What it replaces there is kept.")
        if options.dry_run or not confirm("Go on?", yes=options.yes):
            return 0
        with alone(path, "services export"), open_session(path, inventory, Quiet(inventory.nodes)) as session:
            suffix = _Export(replace(app, without=()), host, session, known[0].name if known else app.name).run(folder)
    show_lines(
        f"✓ {app.name} runs on {name} with its data. What it had there before ends with .{suffix}",
        f"  The Pis keep it stopped, with their copy. To take it out: picluster services remove {app.name}",
    )
    return 0


class _Export:
    def __init__(self, app: AppSource, host: DockerHost, session: Session, project: str) -> None:
        self._app, self._host, self._session, self._project = app, host, session, project
        self._suffix, self._folder = f"before-{time.strftime('%Y-%m-%d-%H%M%S')}", ""
        self._may_run = False

    def run(self, folder: str) -> str:
        """Returns the suffix of what was replaced. Raises PiclusterError."""
        inventory, host, name = self._session.inventory, self._host, self._app.name
        folder = folder.removeprefix("~/")
        self._folder = host.output(PUT, folder, self._suffix, fed=_files_of(self._app), as_login=True).strip()
        self._give_images(inventory)
        self._compose("up", "--no-start", "--force-recreate")
        cluster = Cluster(self._session.pool, inventory)
        snapshot = cluster.snapshot()
        running = [one.name for one in services_named(inventory, name) if not view_of(snapshot, one.name).stopped]
        try:
            self._give_data(cluster, running)
            self._keep_stopped(cluster)
            self._start()
        except (PiclusterError, KeyboardInterrupt) as error:
            if self._may_run:
                self._compose("down")  # if this fails, it may run there, and must not run here too
            change_all(cluster, "start", running)
            raise PiclusterError(f"{name} stays on the Pis: {str(error) or 'it was interrupted'}") from error
        return self._suffix

    def _keep_stopped(self, cluster: Cluster) -> None:
        """From now on a power cut must not start it on the Pis, or it would run twice."""
        names = [service.name for service in services_named(self._session.inventory, self._app.name)]
        change_all(cluster, "stop", names, lasting=True)
        stored = await_storage(cluster, names)
        for warning in stored.warnings:
            show_lines(f"! {warning}")
        if stored.has_failed:
            raise PiclusterError("after a power cut it could run in both places")

    def _start(self) -> None:
        self._host.output(FORGET, self._project)
        self._may_run = True
        self._compose("up", "--detach", "--no-recreate")
        time.sleep(WATCH_S)
        if failed := [one.name for one in old_project(self._host, self._project).containers if one.has_failed]:
            raise PiclusterError(f"{failed[0]} fails on {self._host.name}")

    def _compose(self, *words: str) -> None:
        """With the login's home, which the file may name."""
        home = self._host.output('printf %s "$HOME"', as_login=True)
        files = [f"--file={file}" for file in self._app.compose_files]
        script = 'cd "$1" && export HOME="$2" && shift 2 && exec docker compose "$@"'
        self._host.output(script, self._folder, home, f"--project-name={self._project}", *files, *words)

    def _give_images(self, inventory: Inventory) -> None:
        """The data may not open with the image that a tag names there."""
        images = container_images(self._session.path, show_message)
        for image in {one.container.image for one in services_named(inventory, self._app.name) if one.container}:
            tagged, _, digest = image.partition("@")
            digest = digest or images.notes.get(image, "")
            if digest and not (self._session.path.with_suffix(".images") / digest.removeprefix("sha256:")).exists():
                folder, last = posixpath.split(tagged)
                self._host.output(PIN, f"{folder}/{last.partition(':')[0]}@{digest}", tagged)

    def _give_data(self, cluster: Cluster, running: Sequence[str]) -> None:
        inventory, project = self._session.inventory, old_project(self._host, self._project)
        volume, pairs = paired_folders(inventory, self._app, project)
        if not all(view.stopped and not view.active_on for view in change_all(cluster, "stop", running)):
            raise PiclusterError("it does not stop. See picluster ps")
        if volume is None:
            return
        user = next(iter(parts_with_data(inventory, self._app).values()))
        holder = holder_with(cluster, volume, str(user.address))

        def task(_node: Node, shell: Shell) -> None:
            made_on = send(shell, GetArchitecture())
            for one in project.containers:
                if unfit_data(one.image, made_on, self._host.image(one.image_id)["Architecture"]):
                    raise PiclusterError(f"the files of {one.part} do not open on that processor. Bring them by a dump")
            with open_volume(shell, volume, user.name):
                Transfer(self._host, shell, volume, pairs).give_back(self._suffix)

        nodes = [node for node in inventory.nodes if node.name == holder]
        self._session.ask_for_password(nodes)
        [outcome] = self._session.pool.each(nodes, task, math.inf, quietly=True).values()
        if not outcome.ok:
            raise PiclusterError(str(outcome.failure))


def _files_of(app: AppSource) -> bytes:
    """A tar file with those in its folder that it is made from."""
    buffer, folder = io.BytesIO(), Path(app.folder)
    with tarfile.open(fileobj=buffer, mode="w", dereference=True) as archive:
        for file in map(Path, app.sources):
            if file.is_relative_to(folder) and not file.is_relative_to(folder / OUTSIDE):
                archive.add(file, file.relative_to(folder).as_posix())
    return buffer.getvalue()


COMMAND = Command(ExportOptions, run)
