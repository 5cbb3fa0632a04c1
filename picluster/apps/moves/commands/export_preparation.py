"""Prepares a machine with Docker for an app that the Pis give to it: its folder, its images and its containers' names."""

from __future__ import annotations

import posixpath
from pathlib import Path

from picluster.apps.compose.project import load_project_beside
from picluster.apps.compose.section import ConversionNotes, Section
from picluster.apps.moves.projects import OldProject
from picluster.apps.moves.settings.docker_services import IMAGE_ID
from picluster.apps.moves.system.docker_host import DockerHost
from picluster.apps.moves.system.old_layers import keep_container
from picluster.apps.moves.system.saved_images import list_image_ids, pack_image
from picluster.core.console.dialogue import show_activity, show_message, show_progress
from picluster.core.model.inventory import Inventory
from picluster.errors import PiclusterError
from picluster.inventory.apps import AppSource
from picluster.inventory.images.builds import is_built_image
from picluster.services.commands.container_images import open_container_images
from picluster.services.system.image_registry import layer_directory

PULL_IF_MISSING = 'docker image inspect "$1" >/dev/null 2>&1 || docker pull --quiet "$1"'
FIND_IMAGE = 'for image; do docker image inspect "$image" >/dev/null 2>&1 && echo "$image" && break; done; :'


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
