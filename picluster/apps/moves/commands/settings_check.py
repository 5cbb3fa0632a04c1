"""Compares what Docker runs with an app's Compose file, before a move stops anything.

`services add` makes the two equal, and records digests of Docker's settings among the secrets. So `up` can tell an edit
that the owner has made since, which is wanted, from a change in Docker, which the move would lose.
"""

from __future__ import annotations

import hashlib
import json
import tomllib
from collections.abc import Iterable, Mapping
from pathlib import Path

import yaml

from picluster.apps.compose.document import Document
from picluster.apps.compose.project import ComposeProject, ProjectFolder, load_project_beside
from picluster.apps.docker_tools import find_tools
from picluster.apps.moves.projects import OldProject
from picluster.apps.moves.settings.comparison import DockerFacts, Setting, Settings, SettingsReader, list_unenforced_limits
from picluster.apps.moves.settings.docker_services import Content, convert_project, list_unknown_settings
from picluster.apps.moves.system.docker_host import DockerHost
from picluster.errors import PiclusterError
from picluster.inventory.apps import AppSource
from picluster.inventory.files import read_document
from picluster.provision.secrets import locate_secrets

Digests = dict[str, dict[str, str]]
"""The digests of each Compose service's settings, by service and then by the name of the setting."""
MAX_SETTINGS_SHOWN = 8


def fetch_docker_facts(host: DockerHost, project: OldProject) -> DockerFacts:
    """Ask the host for the project's images and the login user's home folder, and return them with the project."""
    images = {
        image_id: host.inspect_image(image_id) for image_id in {container.image_id for container in project.containers}
    }
    return DockerFacts(project, images, host.run_script('printf %s "$HOME"', as_login=True))


def create_content_reader(content: Content, facts: DockerFacts) -> SettingsReader:
    """Return a reader for a Compose file that uses no variables and no other files."""
    return SettingsReader(
        Document("Docker", dict(content.items()), yaml.MappingNode("", [])), {}, ProjectFolder(Path()), facts
    )


def create_project_reader(project: ComposeProject, facts: DockerFacts) -> SettingsReader:
    return SettingsReader(project.merged_document, project.variables, project.files, facts)


def read_docker_settings(facts: DockerFacts) -> dict[str, Settings]:
    """Return the settings that Docker's containers really have, by Compose service."""
    reader = create_content_reader(convert_project(facts.project, facts.images), facts)
    return {container.part: reader.read(container) for container in facts.project.containers}


def find_differences(project: ComposeProject, facts: DockerFacts) -> dict[str, list[Setting]]:
    """Return the settings that differ, for each service that both the file and Docker have."""
    reader = create_project_reader(project, facts)
    docker_settings = read_docker_settings(facts)
    differences = {
        container.part: reader.find_differences(container, docker_settings[container.part])
        for container in facts.project.containers
        if container.part in reader.services
    }
    return {part: settings for part, settings in differences.items() if settings}


def describe_unenforced_limits(project: ComposeProject, facts: DockerFacts) -> list[str]:
    """Return a note on the limits of the Compose file that take effect only on the Pis, if there are any."""
    reader = create_project_reader(project, facts)
    docker_settings = read_docker_settings(facts)
    limits = {
        container.part: settings
        for container in facts.project.containers
        if container.part in reader.services
        and (settings := list_unenforced_limits(reader.read(container), docker_settings[container.part]))
    }
    advice = "The Pis do, so check that the values are high enough"
    return [f"Docker did not enforce {describe_differences(limits)}. {advice}"] if limits else []


def describe_differences(differences: Mapping[str, Iterable[object]]) -> str:
    """Return a phrase that names the differing settings of each service. It shows no value, since any may be a secret.

    `differences` has the settings by Compose service. Those beyond `MAX_SETTINGS_SHOWN` for a service are only counted.
    """
    descriptions = []
    for part, settings in differences.items():
        names = list(map(str, settings))
        rest = f" and {len(names) - MAX_SETTINGS_SHOWN} more settings" if len(names) > MAX_SETTINGS_SHOWN else ""
        descriptions.append(f"{', '.join(names[:MAX_SETTINGS_SHOWN])}{rest} of {part}")
    return "; ".join(descriptions)


def find_docker_tools(project: OldProject) -> dict[str, str]:
    """Return the project's services that are tools for managing Docker, each with the reason why it does not move."""
    with_socket = [
        container.part
        for container in project.containers
        if any("docker.sock" in mount.source for mount in container.mounts)
    ]
    return find_tools({container.part: container.image for container in project.containers}, with_socket)


def check_movable(project: OldProject) -> None:
    """Raise PiclusterError if a move could not stop these containers and start them again, or would lose one. That is so for
    a container of `--rm` or Swarm, and for a service with several containers."""
    for container in project.containers:
        if container.inspected["HostConfig"].get("AutoRemove"):
            raise PiclusterError(
                f"Docker deletes {container.name} when it stops, so the migration could not be undone. Run it without --rm"
            )
        if "com.docker.swarm.task.id" in container.labels:
            raise PiclusterError(
                f"{container.name} is managed by Swarm, which would restart it. Run it with docker compose instead"
            )
        if len(project.select_parts([container.part]).containers) > 1:
            fix = f"Run docker compose up -d --scale {container.part}=1 there"
            raise PiclusterError(
                f"Docker has several containers for {container.part}, but the Pis would run only one. {fix}"
            )


def digest_settings(facts: DockerFacts) -> Digests:
    """Return a SHA-256 digest of each setting of Docker's containers, by service and setting."""
    docker_settings = read_docker_settings(facts)
    digests = {}
    for container in facts.project.containers:
        values = {str(setting): repr(value) for setting, value in docker_settings[container.part].items()}
        digests[container.part] = {name: hashlib.sha256(value.encode()).hexdigest() for name, value in values.items()}
    return digests


def locate_settings_record(inventory_path: Path, app_name: str) -> Path:
    """Return the path of the file, among the inventory's secrets, with the digests of an app's Docker settings."""
    return locate_secrets(inventory_path) / f"{app_name}.docker.json"


def _read_settings_record(inventory_path: Path, app_name: str) -> Digests:
    """Return the digests of Docker's settings that `services add` has recorded for the app.

    They are empty without a record, as if the key `from` was written by hand. Raises PiclusterError if it is unreadable.
    """
    file = locate_settings_record(inventory_path, app_name)
    try:
        return {part: dict(digests) for part, digests in json.loads(file.read_bytes()).items()}
    except FileNotFoundError:
        return {}
    except (OSError, ValueError, TypeError, AttributeError) as error:
        raise PiclusterError(f"{file} cannot be read: {error}. Delete it") from error


def check_settings(
    path: Path, app: AppSource, host: DockerHost, project: OldProject, *, accepts_differences: bool = False
) -> list[str]:
    """Raise PiclusterError if Docker runs a container or setting that the app would lose. Return lines about the edits
    since `add`, and about settings that are not carried over. With `accepts_differences`, a differing setting is only a
    warning.

    `path` is that of the inventory, and `project` has all its containers, also those that stay.
    """
    record = _read_settings_record(path, app.name)
    left_out = tomllib.loads(read_document(path).text)["apps"][app.name].get("leave_out", ())
    expected_parts = {*app.parts, *record, *left_out, *find_docker_tools(project)}
    for container in project.containers:
        if container.is_running and container.part not in expected_parts:
            fix = f'Add it to the Compose file, or add "{container.part}" to leave_out in [apps.{app.name}]'
            raise PiclusterError(f"Docker also runs {container.name}, but the Pis would not. {fix}")
    facts = fetch_docker_facts(host, project.select_parts(app.parts))
    check_movable(facts.project)
    compose = load_project_beside(str(path), app.compose)
    digests = digest_settings(facts)
    edits: dict[str, list[str]] = {}
    losses: dict[str, list[str]] = {}
    for part, settings in find_differences(compose, facts).items():
        for name in (str(setting) for setting in settings if setting.key != "image"):  # `pin_images` compares that
            is_edit = part in record and record[part].get(name) == digests[part].get(name)
            (edits if is_edit else losses).setdefault(part, []).append(name)
    lines = [f"{app.name} migrates with the edits to {describe_differences(edits)}"] if edits else []
    if losses:
        problem = f"Docker differs from {compose.path} in {describe_differences(losses)}"
        if not accepts_differences:
            raise PiclusterError(
                f"{problem}. To keep the file's values, add --accept-differences. To use Docker's, edit the file. Or "
                f"run picluster services remove {app.name}, rename any folder that services add fetched, and add the "
                "app again"
            )
        lines.append(f"! {problem}. The Pis get the file's values")
    return [*lines, *describe_unknown_settings(app.name, facts.project)]


def describe_unknown_settings(app_name: str, project: OldProject) -> list[str]:
    """Return a warning for each container with Docker settings that are not carried over to the Pis."""
    return [
        f"! {app_name}: the Pis run {container.part} without these Docker settings: {', '.join(names)}. If it needs "
        f"one, add the Podman equivalent to options in [apps.{app_name}.services.{container.part}]"
        for container in project.containers
        if (names := list_unknown_settings(container))
    ]
