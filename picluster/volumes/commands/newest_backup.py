"""The sentence about backups that belongs in every question about deleting data."""

from __future__ import annotations

import time
from collections.abc import Collection, Mapping, Sequence
from typing import Any

from picluster.core.model.containers import Volume
from picluster.core.model.inventory import Inventory
from picluster.core.texts.amounts import format_duration
from picluster.provision.nodes.calls import send_quietly
from picluster.provision.nodes.pool import NodePool
from picluster.provision.nodes.requests import Reply, SoftwareRequest

ANSWER_S = 90.0
ListedVersion = Mapping[str, Any]
"""A `picluster.backup.versions.Version` as JSON."""


class ListVersions(SoftwareRequest[list[ListedVersion]]):
    also: bool = False

    def arguments(self) -> tuple[str, ...]:
        return ("backup", "--list", *["--also"] * self.also, "--here", "--json")

    def only_reads(self) -> bool:
        return True

    def read(self, reply: Reply) -> list[ListedVersion]:
        return list(reply.require_result()["versions"])


def describe_newest_backup(pool: NodePool, inventory: Inventory, name: str, volumes: Collection[Volume] = ()) -> str:
    """Ask the repositories, and return a sentence that names the newest backup of some data, or says that there is none,
    or that this is unknown.

    `name` is that of an app, a service or a volume. Its `volumes` are needed if the inventory no longer has them.
    """
    volumes = volumes or _find_volumes(inventory, name)
    homes = {node for service in inventory.services for volume in service.volumes for node in volume.nodes}
    own_homes = {node for volume in volumes for node in volume.nodes}
    nodes = [node for node in inventory.nodes if node.name in (homes | own_homes or inventory.node_names)]
    found: list[tuple[ListedVersion, str]] = []
    failures = []
    for index, place in enumerate(inventory.backup.places if inventory.backup else ()):
        outcomes = send_quietly(pool, nodes, ListVersions(also=bool(index)), ANSWER_S)
        found += [(version, place) for outcome in outcomes.values() for version in outcome.value or ()]
        # A node lists only its own disk, and only its own versions of a service that runs everywhere.
        is_per_node = place.startswith("/") or any(len(one.nodes) > 1 and not one.is_copied for one in volumes)
        needed = (own_homes or outcomes) if is_per_node or not any(one.ok for one in outcomes.values()) else ()
        failures += [f"{node}: {one.failure}" for node, one in outcomes.items() if node in needed and not one.ok]
    paths = {volume.path for volume in volumes}
    own = [(one, place) for one, place in found if (paths & {*one["paths"]} if paths else _is_of_former(one, name))]
    return describe_versions(name, own, failures, time.time())


def describe_versions(
    name: str, versions: Sequence[tuple[ListedVersion, str]], failures: Sequence[str], now_s: float
) -> str:
    """`versions` has each one's repository, and `failures` say why a repository could not be asked."""
    usable = [(version, place) for version, place in versions if not version.get("damaged")]
    if not usable and failures:
        return f"Whether {name} has a backup is unknown ({failures[0].rstrip('.')})."
    if not usable:
        return f"{name} has no {'undamaged ' * bool(versions)}backup."
    version, place = max(usable, key=lambda pair: (not pair[0].get("wrong_date"), pair[0]["time_s"]))
    age = "of unknown age" if version.get("wrong_date") else f"{format_duration(max(0.0, now_s - version['time_s']))} old"
    is_doubtful = version.get("incomplete") or any(
        content.get("smaller") or content.get("begun_anew") for content in version.get("contents", ())
    )
    doubt = ", and may lack data" * bool(is_doubtful)
    return f"The newest {'known ' * bool(failures)}backup of {name} is {version['id'][:8]} in {place}, {age}{doubt}."


def _is_of_former(version: ListedVersion, name: str) -> bool:
    """Tell whether a version is of the removed service with this name, or has the removed volume at its usual path."""
    return version["service"] == name or f"/srv/{name}" in version["paths"]


def _find_volumes(inventory: Inventory, name: str) -> list[Volume]:
    return [volume for service in inventory.services for volume in service.volumes if volume.name == name] or [
        volume for service in inventory.services if name in (service.name, service.app) for volume in service.volumes
    ]
