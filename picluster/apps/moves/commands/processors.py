"""Finds images and databases that the processor of the Pis cannot use, before anything is copied."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from pathlib import Path

from picluster.apps.commands.image_check import USUAL_ARCHITECTURE
from picluster.apps.moves.folder_matching import find_parts_with_data
from picluster.apps.moves.projects import OldContainer, OldProject
from picluster.apps.moves.settings.comparison import DockerFacts
from picluster.apps.moves.system.docker_host import DockerHost
from picluster.core.console.dialogue import show_activity
from picluster.core.model.inventory import Inventory
from picluster.errors import PiclusterError, ProvisionError
from picluster.inventory.apps import AppSource
from picluster.inventory.images.known_images import find_known_image
from picluster.provision.node_context import list_planned_services
from picluster.services.commands.container_images import open_container_images
from picluster.services.containers.image import ARCHITECTURES, Reference, choose_manifest, read_architecture, read_layers
from picluster.services.containers.image_choice import ContainerImages

ARCHITECTURES_32_BIT = ("arm", "armhf", "386", "i386")
ARCHITECTURES_X86 = ("amd64", "386", "i386")
"""Both lists have the names of Docker and of Debian."""


def _is_postgres(container: OldContainer) -> bool:
    """Return whether the container runs a PostgreSQL server.

    An image that is built on the official one has its variables, whatever its name is.
    """
    is_server = "PG_MAJOR" in container.variables and "postgres" in container.arguments[:1]
    return is_server or find_known_image(container.image).section == "postgres"


def is_database_incompatible(container: OldContainer, old_architecture: str, new_architecture: str) -> bool:
    """Return whether the container is PostgreSQL or MongoDB and moves between 32 and 64 bits, so its files would not
    open."""
    depends_on_word_size = _is_postgres(container) or find_known_image(container.image).needs_same_word_size
    return depends_on_word_size and (old_architecture in ARCHITECTURES_32_BIT) != (new_architecture in ARCHITECTURES_32_BIT)


def warn_of_indexes(
    app_name: str, container: OldContainer, old_architecture: str, new_architecture: str, *, to_docker: bool = False
) -> list[str]:
    """Return a warning to rebuild the indexes if a PostgreSQL moves between x86 and ARM; otherwise an empty list.

    The type `char` has a sign on x86 and none on ARM. Before version 18, the indexes of pg_trgm depend on that.
    With `to_docker` the app leaves the Pis, so the warning names a command of Docker Compose.
    """
    version = container.variables.get("PG_MAJOR", "")
    is_affected = _is_postgres(container) and not (version.isdecimal() and int(version) >= 18)
    if not is_affected or (old_architecture in ARCHITECTURES_X86) == (new_architecture in ARCHITECTURES_X86):
        return []
    problem = f"on {new_architecture}, PostgreSQL's trigram indexes from {old_architecture} miss rows with non-ASCII text"
    command = """sh -c 'reindexdb --all -U "${POSTGRES_USER:-postgres}"'"""
    prefix = f"docker compose exec {container.part}" if to_docker else f"picluster exec {app_name}/{container.part}"
    return [f"! {app_name}: {problem}. After the move, run {prefix} {command}"]


def _describe_incompatible_database(app_name: str, part: str, old_architecture: str, new_architecture: str) -> str:
    """Return the message that a database's files do not open on the new processor, with the advice to use a dump."""
    fix = f'Set without = ["{part}"] in [apps.{app_name}], and use a dump. See picluster docs moving-in'
    return f"{part}'s files were created on {old_architecture} and cannot be opened on {new_architecture}. {fix}"


def guess_architecture(host: DockerHost) -> str:
    """Return the likely architecture of the Pis: that of the Docker host if it is a node, and otherwise arm64.

    This is a guess because `services add` works before there is any Pi.
    """
    host_architecture = host.run_script("dpkg --print-architecture || :").strip() if host.node else ""
    return host_architecture if host_architecture in ARCHITECTURES else USUAL_ARCHITECTURE


def list_parts_with_own_images(facts: DockerFacts, architecture: str) -> list[str]:
    """Return the Compose services whose images on the Docker host suit this architecture, or come from no registry."""
    return [
        container.part
        for container in facts.project.containers
        if not (image := facts.images[container.image_id]).get("RepoDigests")
        or image["Architecture"] == ARCHITECTURES[architecture][0][0]
    ]


def warn_of_images(apps: Mapping[str, DockerFacts], architecture: str) -> list[str]:
    """Return a warning about images that are for another processor and come from no registry, or an empty list."""
    unfit_images = [
        f"{app_name}/{container.part} ({image['Architecture']})"
        for app_name, facts in apps.items()
        for container in facts.project.containers
        if not (image := facts.images[container.image_id]).get("RepoDigests")
        if image["Architecture"] != ARCHITECTURES[architecture][0][0]
    ]
    problem = f"Pis with {architecture} cannot run these images, which are not from a registry: {', '.join(unfit_images)}"
    return [f"! {problem}. {_advise_on_image('APP', 'SERVICE')}"] if unfit_images else []


def warn_of_databases(app_name: str, facts: DockerFacts, architecture: str) -> Iterator[str]:
    """Yield a warning for each database of the app that would not open, or needs new indexes, on `architecture`."""
    for container in facts.project.containers:
        old_architecture = facts.images[container.image_id]["Architecture"]
        if is_database_incompatible(container, old_architecture, architecture):
            problem = _describe_incompatible_database(app_name, container.part, old_architecture, architecture)
            yield f"! {app_name}: {problem}"
        else:
            yield from warn_of_indexes(app_name, container, old_architecture, architecture)


def _advise_on_image(app_name: str, part: str) -> str:
    """Return the advice on where to name an image for the Pis' processor in the inventory."""
    return f"Set image in [apps.{app_name}.services.{part}] to one built for their architecture"


def check_processors(
    path: Path, inventory: Inventory, app: AppSource, host: DockerHost, project: OldProject, architectures: Mapping[str, str]
) -> list[str]:
    """Raise PiclusterError if one of the app's nodes cannot use an image or its data. Return the warnings.

    `path` is that of the inventory, and `architectures` are by node. Call this after `pin_images`.
    """
    images = open_container_images(path, show_activity)
    parts = {name: part for part, name in app.parts.items()}
    uses = {
        (parts[service.name], service.container.image, architectures[node.name])
        for node in inventory.nodes
        for service in list_planned_services(inventory, node)
        if service.name in parts and service.container and architectures.get(node.name) in ARCHITECTURES
        if all(node.name in volume.nodes for volume in service.volumes)
    }
    warnings = []
    for part, image, architecture in sorted(uses):
        if not _is_image_made_for(images, image, architecture):
            problem = f"the Pis cannot run the image of {part} because {image} is not built for {architecture}"
            raise PiclusterError(f"{problem}. {_advise_on_image(app.name, part)}")
        container = project.container_of(part)
        if container and part in find_parts_with_data(inventory, app):
            old_architecture = host.inspect_image(container.image_id)["Architecture"]
            if is_database_incompatible(container, old_architecture, architecture):
                raise PiclusterError(_describe_incompatible_database(app.name, part, old_architecture, architecture))
            warnings += warn_of_indexes(app.name, container, old_architecture, architecture)
    return warnings


def _is_image_made_for(images: ContainerImages, image: str, architecture: str) -> bool:
    """Ask the registry whether the image is available for this architecture. Raises ImageError if it does not say."""
    reference = Reference.read(image)
    platforms = ARCHITECTURES[architecture]
    manifest = images.registry.document(reference, reference.digest or images.notes.get(image) or reference.tag)
    try:
        if choose_manifest(manifest, platforms):
            return True
    except ProvisionError:
        return False
    configuration = read_layers(manifest)[0]
    images.registry.fetch(reference, configuration, lambda _size: None)
    return read_architecture(b"".join(images.registry.blob(configuration).pieces())) == platforms[0][0]
