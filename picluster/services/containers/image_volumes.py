"""Gives each container of a section `[services.NAME]` a volume for the data that only its image declares.

`up` notes these paths beside the inventory (`image_facts`). The volume and its mounts are added whenever the controller
reads the inventory, so nodes get ordinary sections.
"""

from __future__ import annotations

import itertools
from collections.abc import Iterator, Mapping
from typing import Any

from picluster.core.model.containers import LOCAL_DATA, Volume, is_within
from picluster.core.model.inventory import Inventory
from picluster.core.model.services import RunMode, Service
from picluster.inventory.apps import apps_of, part_name
from picluster.inventory.survival import list_possible_hosts
from picluster.inventory.toml.syntax import normalize_toml_text, parse_toml
from picluster.inventory.toml.writer import write_toml
from picluster.services.containers.container_mounts import plan_container_mounts
from picluster.services.containers.image_facts import presume_volumes, read_image_facts
from picluster.volumes.inventory import is_path

USUAL_KEEP_S = 60
"""As `add` chooses it for cards."""
KEEP_BESIDE_MIRROR_S = 10


def add_image_volumes(inventory: Inventory, text: str, notes: Mapping[str, str]) -> str:
    """Return the inventory's text with these volumes and mounts, and without its comments; or unchanged if none is needed.

    `notes` is the list of images. If the owner has written the volume's section, that counts.
    """
    apps = apps_of(inventory)
    paths = {
        service: found
        for service in inventory.services
        if service.run is RunMode.ONCE and service.app not in apps and (found := list(_list_paths(service, notes)))
    }
    if not paths:
        return text
    content: dict[str, Any] = parse_toml(normalize_toml_text(text), "")
    taken_names = {volume.name for service in inventory.services for volume in service.volumes}
    for service, targets in paths.items():
        if not (nodes := _choose_nodes(inventory, service)):
            continue
        suffixes = itertools.chain([""], (f"-{number}" for number in itertools.count(2)))
        name = next(one for suffix in suffixes if (one := part_name(service.name, f"image-data{suffix}")) not in taken_names)
        taken_names.add(name)
        keep = {"keep": f"{_choose_keep_s(service.volumes)} s"} if len(nodes) > 1 else {}
        content.setdefault("volumes", {}).setdefault(name, {"nodes": nodes, **keep})
        content["services"][service.name].setdefault("volumes", []).extend(f"{name}{path}:{path}" for path in targets)
    return write_toml(content)


def _list_paths(service: Service, notes: Mapping[str, str]) -> Iterator[str]:
    """Yield the paths in the container whose data would otherwise stay on each node."""
    if container := service.container:
        facts = read_image_facts({**notes, **presume_volumes(notes, container.image)}, container.image)
        for mount in plan_container_mounts(service, container, facts.volumes).local:
            if is_path(mount.target) and not is_within(f"{LOCAL_DATA}/{service.name}", mount.source):
                yield mount.target


def _choose_nodes(inventory: Inventory, service: Service) -> list[str]:
    """The volume rules out no node. It begins on its first one, which is that of the other volumes at its address."""
    hosts = list_possible_hosts(inventory, service)
    floating = inventory.configuration.find_address(service.address or "")
    return sorted(hosts, key=lambda node: floating is None or node != floating.first_home)


def _choose_keep_s(volumes: tuple[Volume, ...]) -> int:
    return min((one.copy_s or KEEP_BESIDE_MIRROR_S for one in volumes if one.is_copied), default=USUAL_KEEP_S)
