"""Converts what earlier releases have stored of services.

In format 1 of the inventory, a container's settings are Podman's options. What those cannot say is in annotations among
them, and the layer is a mount at `STORED_TARGET`.
"""

from __future__ import annotations

import json
from contextlib import suppress
from dataclasses import asdict, replace

from picluster.core.model.containers import Container, Host, Links, Network
from picluster.core.model.serialization import from_plain
from picluster.core.unit_steps import RUNTIME
from picluster.inventory.service_spec import ServiceSpec
from picluster.inventory.stored import StoredInventory, Table
from picluster.services.containers.podman_command import spell_options
from picluster.services.layers.places import STORED_TARGET
from picluster.services.sections.description import parse_description

ADDRESS = "picluster.implied-address"
HOSTS = "picluster.implied-hosts"
LINKS = "picluster.links"
TAG_COMMENT = b"# The digest of its tag was "


def convert_spec(spec: ServiceSpec) -> ServiceSpec:
    """Return a spec that was read in format 1 with its layer and picluster's annotations in their fields."""
    for layer in (mount for mount in spec.mounts if mount.target == STORED_TARGET):
        spec = replace(spec, mounts=tuple(one for one in spec.mounts if one != layer), layer=replace(layer, target=""))
    container = spec.container
    if container is None or not any(name in (ADDRESS, HOSTS, LINKS) for name, _ in container.annotations):
        return spec
    for name, value in container.annotations:
        with suppress(TypeError, ValueError):  # then it is the owner's
            container = replace(
                container,
                network=_read_annotation(container.network, name, value),
                annotations=tuple(pair for pair in container.annotations if pair[0] != name),
                spelling=replace(
                    container.spelling,
                    options=tuple(word for word in container.spelling.options if word != f"--annotation={name}={value}"),
                ),
            )
    return replace(spec, container=container)


def _read_annotation(network: Network, name: str, value: str) -> Network:
    if name == LINKS:
        return replace(network, links=from_plain(Links, json.loads(value)))
    if name == ADDRESS:
        return replace(network, address=network.address or value, is_address_implied=True)
    if name == HOSTS:
        return replace(network, implied_hosts=tuple(Host(*host.split(":", 1)) for host in value.split()))
    raise ValueError("it is not picluster's")


def spell_containers(stored: StoredInventory) -> StoredInventory:
    """Return the inventory in format 1. Inventories are also compared in this form, which both formats have."""
    typed = {name: _spell_section(keys) for name, keys in stored.services.items() if "container" in keys}
    return replace(stored.with_services(typed) if typed else stored, is_typed=False)


def _spell_section(keys: Table) -> Table:
    container, layer = parse_description(keys["container"], Container(""))
    network = container.network
    links = {name: value for name, value in asdict(network.links).items() if value}
    annotations = {
        ADDRESS: network.is_address_implied and network.address,
        HOSTS: " ".join(f"{host.name}:{host.address}" for host in network.implied_hosts),
        LINKS: links and json.dumps(links, separators=(",", ":")),
    }
    options = [f"--annotation={name}={value}" for name, value in annotations.items() if value]
    lists = {
        "options": [*options, *spell_options(container), *keys.get("options", ())],
        "volumes": [*keys.get("volumes", ()), *([str(replace(layer, target=STORED_TARGET))] if layer else [])],
    }
    return {key: value for key, value in keys.items() if key != "container"} | {
        key: one for key, one in lists.items() if one
    }


def is_older_unit(content: bytes) -> bool:
    """Tell whether a container's unit is from before 0.9.0, and so cannot start any more."""
    return RUNTIME.encode() not in content


def extract_tag_digest(unit: bytes) -> bytes:
    """Return the digest of the image's tag, with which a unit of 0.5.0 ends. Later ones have a file for it."""
    return unit.partition(TAG_COMMENT)[2].strip()
