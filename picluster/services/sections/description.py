"""The key `container` of a service: the fields of its container that have no key of their own, under their names.

A new field reaches the nodes without more code. Stored inventories may have any field, so renaming one needs a conversion
in `picluster.services.migrations`.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import fields, is_dataclass
from typing import Any

from picluster.core.frozen import replace
from picluster.core.model.containers import Container, Network, NetworkMode
from picluster.core.model.serialization import from_plain, to_plain
from picluster.inventory.service_spec import MountSpec

OMITTED_FIELDS = frozenset(
    {
        *("image", "command", "environment", "ready", "health", "oneshot", "shares"),
        *("mounts", "layer", "door_ports", "door", "implied_devices", "like_docker", "private_settings"),
    }
)
"""The first ones have keys of their own, and the others are derived."""


def describe_container(container: Container, layer: MountSpec | None, *, has_options: bool) -> dict[str, Any]:
    """Return the value of the key. If the section `has_options`, it has only what Podman's options cannot say."""
    network = container.network
    if has_options:
        implied = Network(implied_hosts=network.implied_hosts, links=network.links)
        if network.is_address_implied:
            implied = replace(implied, address=network.address, is_address_implied=True)
        container = Container("", network=implied)
    elif network.mode is not NetworkMode.NONE:  # the key `network` has the other modes
        container = replace(container, network=replace(network, mode=NetworkMode.BRIDGE, owner=""))
    table = {name: value for name, value in _describe(container).items() if name not in OMITTED_FIELDS}
    return table | ({"layer": _describe(layer)} if layer else {})


def parse_description(table: Mapping[str, Any], base: Container) -> tuple[Container, MountSpec | None]:
    """Return `base` with the fields in the table, and the directory for its layer. Raises TypeError or ValueError."""
    given = {name: value for name, value in table.items() if name != "layer"}
    described = from_plain(Container, {"image": "", **given})
    refused = OMITTED_FIELDS - {"private_settings"}  # an inventory that `recover` has rebuilt has no `.env` that tells them
    if given.keys() & refused or not all(_is_known(getattr(described, name, None), given[name]) for name in given):
        raise ValueError("it has an unknown field")
    layer = from_plain(MountSpec, table["layer"]) if "layer" in table else None
    return replace(base, **{name: getattr(described, name) for name in given}), layer


def _describe(value: Any) -> Any:
    """Like `to_plain`, but without the fields that have their default. That includes each None, which TOML lacks."""
    if is_dataclass(value):
        return {one.name: _describe(item) for one in fields(value) if (item := getattr(value, one.name)) != one.default}
    return list(map(_describe, value)) if isinstance(value, tuple) else to_plain(value)


def _is_known(value: Any, given: Any) -> bool:
    """Tell whether the value has all fields that were given for it. `from_plain` skips the others."""
    if isinstance(given, dict):
        return value is not None and all(_is_known(getattr(value, name, None), given[name]) for name in given)
    return value is not None and (not isinstance(given, list) or all(map(_is_known, value, given)))
