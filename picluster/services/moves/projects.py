"""Docker's Compose projects as values, from `docker container inspect`."""

from __future__ import annotations

import posixpath
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from picluster.services.containers.image import exposed_in

LABEL = "com.docker.compose."


@dataclass(frozen=True, slots=True)
class OldMount:
    source: str
    target: str
    is_volume: bool
    """Whether Docker has chosen its place."""
    is_written: bool


@dataclass(frozen=True, slots=True)
class OldContainer:
    id: str
    name: str
    part: str
    """Its service in the Compose file."""
    image: str
    """As the file names it."""
    image_id: str
    is_running: bool
    has_failed: bool
    restart: str
    """As `docker update --restart` takes it."""
    mounts: tuple[OldMount, ...]
    exposed: tuple[int, ...]
    settings: str = field(repr=False)
    """Its arguments and variables."""


@dataclass(frozen=True, slots=True)
class OldProject:
    name: str
    """Empty for the containers that Compose has not made."""
    folder: str
    files: tuple[str, ...]
    """From that folder."""
    containers: tuple[OldContainer, ...]

    def container(self, part: str) -> OldContainer | None:
        return next((container for container in self.containers if container.part == part), None)


def projects_in(containers: Iterable[Mapping[str, Any]]) -> list[OldProject]:
    """By name. Containers of `docker compose run` are left out."""
    groups: dict[str, list[Mapping[str, Any]]] = {}
    for container in containers:
        if _label(container, "oneoff") != "True":
            groups.setdefault(_label(container, "project"), []).append(container)
    return [_project(name, groups[name]) for name in sorted(groups)]


def _label(container: Mapping[str, Any], name: str) -> str:
    return str((container["Config"].get("Labels") or {}).get(LABEL + name, ""))


def _project(name: str, containers: Sequence[Mapping[str, Any]]) -> OldProject:
    newest = max(containers, key=lambda container: container["Created"])
    folder, files = _label(newest, "project.working_dir"), _label(newest, "project.config_files").split(",")
    relative = (posixpath.relpath(posixpath.join(folder, file), folder) for file in files if file and folder)
    return OldProject(name, folder, tuple(relative), tuple(sorted(map(_container, containers), key=lambda one: one.name)))


def _container(container: Mapping[str, Any]) -> OldContainer:
    state, settings, policy = container["State"], container["Config"], container["HostConfig"]["RestartPolicy"]
    tries = f":{policy['MaximumRetryCount']}" if policy.get("MaximumRetryCount") else ""
    mounts = (mount for mount in container["Mounts"] if mount["Type"] in ("bind", "volume"))
    return OldContainer(
        container["Id"],
        container["Name"].lstrip("/"),
        _label(container, "service"),
        settings["Image"],
        container["Image"],
        bool(state["Running"]),
        bool(state["Restarting"] or (state["ExitCode"] and not state["Running"])),
        (policy["Name"] or "no") + tries,
        tuple(
            OldMount(mount["Source"], posixpath.normpath(mount["Destination"]), mount["Type"] == "volume", mount["RW"])
            for mount in mounts
        ),
        tuple(exposed_in(settings)),
        "\n".join([*(container.get("Args") or ()), *(settings.get("Env") or ())]),
    )
