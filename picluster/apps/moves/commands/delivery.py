"""Prepares a machine with Docker for exported apps, brings their files, images and data there, and starts them."""

from __future__ import annotations

import io
import os
import posixpath
import tarfile
import time
from collections.abc import Mapping
from functools import partial
from pathlib import Path, PurePosixPath

from picluster.apps.compose.project import OUTSIDE, load_project_beside
from picluster.apps.compose.section import ConversionNotes, Section
from picluster.apps.moves.commands.folder_exchange import FolderExchange
from picluster.apps.moves.commands.layer_transfer import MovingLayer, deliver_layers, plan_layers
from picluster.apps.moves.commands.moving_group import MovingGroup
from picluster.apps.moves.commands.processors import is_database_incompatible, warn_of_indexes
from picluster.apps.moves.commands.transfer import plan_export_copies
from picluster.apps.moves.folder_matching import FolderPair, find_parts_with_data
from picluster.apps.moves.projects import OldProject
from picluster.apps.moves.requests import GetArchitecture, ListFolder
from picluster.apps.moves.settings.docker_services import IMAGE_ID
from picluster.apps.moves.system.docker_host import DockerHost, find_nonempty_paths
from picluster.apps.moves.system.old_layers import keep_container
from picluster.apps.moves.system.saved_images import list_image_ids, pack_image
from picluster.core.console.dialogue import show_activity, show_message, show_progress
from picluster.core.model.containers import Volume
from picluster.core.model.inventory import Inventory
from picluster.errors import PiclusterError
from picluster.inventory.apps import AppSource, services_named
from picluster.inventory.images.builds import is_built_image
from picluster.provision.nodes.calls import send, send_quietly
from picluster.provision.nodes.shell import Shell
from picluster.services.commands.container_images import open_container_images
from picluster.services.mounted_folders.local_folders import is_marked_as_data
from picluster.services.outgoing.folder_filter import find_private_files, list_linked_files
from picluster.services.system.image_registry import layer_directory

PULL_IF_MISSING = 'docker image inspect "$1" >/dev/null 2>&1 || docker pull --quiet "$1"'
FIND_IMAGE = 'for image; do docker image inspect "$image" >/dev/null 2>&1 && echo "$image" && break; done; :'


CRASH_WATCH_S = 5.0
"""A container that cannot open its data usually ends within this time."""
REQUEST_TIMEOUT_S = 60.0
INSTALL_FILES = """mkdir -p "$1" && cd "$1" && new=$(mktemp -d) && tar -x --no-same-owner -p -f - -C "$new" || exit
(cd "$new" && find . -type f -print0) | xargs -0 -r -n 1 sh -c '
    cmp -s "$0/$2" "$2" || { mkdir -p "$(dirname "$2")" && cp -p --backup=simple --suffix=".$1" "$0/$2" "$2"; }' "$new" "$2"
code=$?; rm -rf "$new"; exit $code"""
"""Unpacks its input into the folder `$1`. A file that differs is kept with the suffix `$2`."""
RUN_COMPOSE = 'cd "$1" && export HOME="$2" && shift 2 && exec "$@"'
"""Runs Compose in the folder `$1`, with `$2` as HOME: a Compose file may name the login user's home."""


class DockerDelivery:
    """Sets exported apps up on a Docker host. Implements `picluster.apps.moves.sequence.Delivery`."""

    def __init__(self, group: MovingGroup, folders: Mapping[str, str]) -> None:
        """Look up the host's Compose command and home folder. Raises PiclusterError.

        `folders` maps each app to the folder on the host that gets its Compose files.
        """
        self.suffix = f"before-{time.strftime('%Y-%m-%d-%H%M%S')}"
        self._group = group
        self._host = group.host
        self._folders = {app: folder.removeprefix("~/") for app, folder in folders.items()}
        self._compose_command = self._host.find_compose()
        self._home = self._host.run_script('printf %s "$HOME"', as_login=True)
        self._private = find_private_files(group.session.path)
        self._exchange = FolderExchange(self._host, self.suffix, self._private)
        self._copies: Mapping[Volume, list[FolderPair]] = {}
        self._layers: Mapping[Volume, list[MovingLayer]] = {}
        self._has_started = False
        self._started_s = 0.0

    def create_containers(self) -> None:
        """Send each app's files and images to the host, and create its containers there without starting them.

        This also checks that the data suits the host's processor, and plans the folders for `copy_data`.
        """
        session = self._group.session
        installed: list[str] = []
        present = {path for app in self._group.apps for path in self._find_seeds_on_host(app)}
        for app in self._group.apps:
            show_progress(f"sending the files and images of {app.name} to {self._host.name}")
            installed += self._install_files(app)
            prepare_docker(session.path, session.inventory, app, self._host, self._group.projects[app.name], self.suffix)
            self._compose_up(app, "--no-start", "--force-recreate")
        moving_apps = [(app, project) for app, _, project in self._group.read_members()]
        for app, project in moving_apps:
            self._check_processor(app, project)
        copy_plan = plan_export_copies(session.inventory, moving_apps, self._host, installed, present)
        self._copies = copy_plan.pairs
        self._layers = plan_layers(session.inventory, moving_apps, self._host)
        for note in copy_plan.notes:
            show_message(note)

    def copy_data(self) -> None:
        """Copy the apps' data from the Pis to the host, and then swap it in for Docker's folders, all or none."""
        for volume in dict.fromkeys((*self._copies, *self._layers)):
            show_progress(f"copying the data of {volume.name} to {self._host.name}")
            self._group.pis.work_in_volume(volume, partial(self._stage_volume, volume))
        self._group.docker.check_stopped()
        self._exchange.commit()

    def start(self) -> None:
        """Start the containers that `create_containers` has created on the host."""
        show_progress(f"starting {self._group.names} on {self._host.name}")
        self._has_started = True
        for app in self._group.apps:
            self._compose_up(app, "--detach", "--no-recreate")
        self._started_s = time.monotonic()

    def list_failures(self) -> list[str]:
        """Wait until the containers have had a few seconds to crash, and return a message for each that failed.

        Side containers are left to the proof, which knows whether they worked before.
        """
        time.sleep(max(0.0, self._started_s + CRASH_WATCH_S - time.monotonic()))
        needed_services = {service.name for service in self._group.pis.list_needed_services()}
        return [
            f"{container.name} fails on {self._host.name}. See its log there: docker logs {container.name}"
            for app, _, project in self._group.read_members()
            for container in project.containers
            if container.has_failed and app.parts.get(container.part) in needed_services
        ]

    def take_data_back(self) -> None:
        """Undo `copy_data`: restore the folders that the Docker host had before the export."""
        if paths := self._exchange.undo(was_used=self._has_started):
            show_message(f"! What was written under Docker is not carried back. It stays on {self._host.name}, in:")
            for path in paths:
                show_message(f"    {path}")

    def _stage_volume(self, volume: Volume, shell: Shell) -> None:
        self._check_database_logs(shell, volume)
        layers = deliver_layers(self._host, shell, volume, self._layers.get(volume, ()))
        self._exchange.stage(shell, volume, [*self._copies.get(volume, ()), *layers])

    def _check_database_logs(self, shell: Shell, volume: Volume) -> None:
        """Raise PiclusterError if the stop has not written the log of a database that is mounted alone into its file."""
        for service in self._group.session.inventory.services:
            for folder in service.list_database_folders(volume):
                listing = send(shell, ListFolder(volume, folder.source.removeprefix(f"{volume.path}/"), ()))
                mounts = service.container.mounts if service.container else ()
                for database in (mount.target for mount in mounts if posixpath.dirname(mount.target) == folder.target):
                    if (log := listing.get(os.fsencode(f"{posixpath.basename(database)}-wal"))) and log.size:
                        problem = f"the latest changes to {database} are only in its log"
                        raise PiclusterError(f"{problem}. For the cause, see picluster logs {service.name}")

    def _compose_up(self, app: AppSource, *options: str) -> None:
        """Run `docker compose up` with these options for the app on the host.

        The command names the app's services, since those that were left out of the app may be running.
        """
        file_options = [f"--file={file}" for file in app.compose_files]
        command = [*self._compose_command, f"--project-name={self._group.projects[app.name]}", *file_options]
        self._host.run_script(
            RUN_COMPOSE, self._folders[app.name], self._home, *command, "up", *options, "--no-deps", *app.parts
        )

    def _check_processor(self, app: AppSource, project: OldProject) -> None:
        """Raise PiclusterError if a database of the app would not open on the Docker host's processor.

        Prints a warning if its indexes have to be rebuilt there.
        """
        session = self._group.session
        for part, service in find_parts_with_data(session.inventory, app).items():
            if (container := project.container_of(part)) is None:
                continue
            nodes = [node for node in session.inventory.nodes if not service.describe_missing_data(node.name)]
            outcomes = send_quietly(session.pool, nodes, GetArchitecture(), REQUEST_TIMEOUT_S).values()
            host_architecture = self._host.inspect_image(container.image_id)["Architecture"]
            for pi_architecture in {outcome.value for outcome in outcomes if outcome.value}:
                if is_database_incompatible(container, pi_architecture, host_architecture):
                    raise PiclusterError(
                        f"the database files of {part} cannot be opened on the CPU of {self._host.name}. Use a "
                        "database dump: picluster docs moving-in"
                    )
                for warning in warn_of_indexes(app.name, container, pi_architecture, host_architecture, to_docker=True):
                    show_message(warning)

    def _list_read_only_seeds(self, app: AppSource) -> list[Path]:
        """Return the files and folders that the app only reads, and that the owner has whole."""
        session = self._group.session
        seeds = (seed for service in services_named(session.inventory, app.name) for seed in service.seeds if seed.read_only)
        sources = (Path(os.path.normpath(session.path.absolute().parent / seed.source)) for seed in seeds)
        return [source for source in sources if not is_marked_as_data(source)]

    def _find_seeds_on_host(self, app: AppSource) -> set[str]:
        """The host keeps these, with their owners."""
        sources = (source for source in self._list_read_only_seeds(app) if source.is_relative_to(app.folder))
        folder = PurePosixPath(self._home, self._folders[app.name])
        return find_nonempty_paths(
            self._host, (str(folder / source.relative_to(app.folder).as_posix()) for source in sources)
        )

    def _list_files(self, app: AppSource) -> list[str]:
        """Return the files in the app's folder that define the app, or that it mounts read-only, by their paths from there.
        The subfolder `OUTSIDE` is left out."""
        files = set(map(Path, app.sources))
        for source in self._list_read_only_seeds(app):
            files.update(list_linked_files(source, self._private))
        folder = Path(app.folder)
        return [
            file.relative_to(folder).as_posix()
            for file in sorted({Path(os.path.normpath(file)) for file in files})
            if file.is_relative_to(folder) and not file.is_relative_to(folder / OUTSIDE)
        ]

    def _install_files(self, app: AppSource) -> list[str]:
        """Bring the app's files to its folder on the host, and return their paths there.

        A file that the app writes comes with the data, so one that the host has is left alone.
        """
        session = self._group.session
        seeds = (seed for service in services_named(session.inventory, app.name) for seed in service.seeds)
        written = {os.path.normpath(session.path.absolute().parent / seed.source) for seed in seeds if not seed.read_only}
        paths = {name: posixpath.join(self._home, self._folders[app.name], name) for name in self._list_files(app)}
        present = find_nonempty_paths(self._host, (paths[name] for name in paths if str(Path(app.folder, name)) in written))
        paths = {name: path for name, path in paths.items() if path not in present}
        buffer = io.BytesIO()
        with tarfile.open(fileobj=buffer, mode="w", dereference=True) as archive:
            for name in paths:
                archive.add(Path(app.folder, name), name)
        self._host.run_script(INSTALL_FILES, self._folders[app.name], self.suffix, fed=buffer.getvalue(), as_login=True)
        return list(paths.values())


def choose_export_folder(host: DockerHost, app: AppSource, project: OldProject | None) -> str:
    """Return the host's folder for an exported app's Compose files: its old one if writable, else one in the home folder.

    The folders of Portainer and CasaOS belong to root, so the login user cannot write there.
    """
    if project and project.folder and host.run_script('[ ! -w "$1" ] || echo yes', project.folder, as_login=True):
        return project.folder
    return app.name


def prepare_docker(
    inventory_path: Path, inventory: Inventory, app: AppSource, host: DockerHost, project_name: str, suffix: str
) -> None:
    """Bring the images that the Pis run to the host, and tag them so that Compose creates the app with them.

    The app's data may not open with other versions. The stopped containers that the app replaces are kept under names that
    end with `suffix`. Raises PiclusterError. `project_name` is the app's Compose project on the host. Images without a known
    digest are skipped.
    """
    if project := host.read_project(project_name):
        _keep_old_containers(host, project.select_parts(app.parts), suffix)
    compose = load_project_beside(str(inventory_path), app.compose)
    sections = Section(
        ConversionNotes(compose.merged_document, compose.variables), compose.merged_document.content
    ).read_sections("services")
    images = {service.name: service.container.image for service in inventory.services if service.container}
    pinned_digests = open_container_images(inventory_path, show_activity).notes
    for part, service_name in app.parts.items():
        tagged_image, _, digest = images[service_name].partition("@")
        if digest := digest or pinned_digests.get(tagged_image, ""):
            image = _pull_or_send_image(host, inventory_path.with_suffix(".images"), tagged_image, digest)
            image_in_file = sections[part].read_text("image")
            # The second name is that of docker-compose 1.
            for name in (
                [image_in_file] if image_in_file else [f"{project_name}{separator}{part}".lower() for separator in "-_"]
            ):
                if "@" not in name and not IMAGE_ID.fullmatch(name):
                    host.run_script('docker tag "$1" "$2"', image, name)
    for container in project.select_parts(app.parts).containers if project and not project.is_compose else ():
        if not container.is_running:
            host.run_script('docker rename "$1" "$2"', container.id, f"{container.name}.{suffix}")


def _keep_old_containers(host: DockerHost, project: OldProject, suffix: str) -> None:
    """Compose deletes its containers when it creates new ones, with all that they have written outside their mounts."""
    for container in project.containers if project.is_compose else ():
        if name := keep_container(host, container, suffix):
            show_message(f"the files in the old container {container.name} are kept in {name}")


def _pull_or_send_image(host: DockerHost, directory: Path, tagged_image: str, digest: str) -> str:
    """Make sure that the host has the image with this digest, and return a name by which Docker knows it.

    The image is pulled, or sent from `directory`, which has the images that came from no registry. `tagged_image` is its
    `NAME:TAG`, which gives the repository to pull from, or the name under which it is sent.
    """
    is_saved = (directory / digest.removeprefix("sha256:")).exists()
    if is_built_image(tagged_image) and not is_saved:
        directory = layer_directory()
    elif not is_saved:
        namespace, name_and_tag = posixpath.split(tagged_image)
        image = f"{namespace}/{name_and_tag.partition(':')[0]}@{digest}"
        host.run_script(PULL_IF_MISSING, image)
        return image
    if not (directory / digest.removeprefix("sha256:")).exists():
        raise PiclusterError(f"{tagged_image} was built on another computer. Export it there, or run: picluster up --build")
    if image_id := host.run_script(FIND_IMAGE, *list_image_ids(directory, digest)).strip():
        return image_id
    show_progress(f"no registry has {tagged_image}; sending it to {host.name}")
    name = tagged_image if ":" in posixpath.basename(tagged_image) else f"{tagged_image}:latest"
    with host.pipe_into_script("docker load --quiet >/dev/null") as write:
        for chunk in pack_image(directory, digest, name):
            write(chunk)
    return name
