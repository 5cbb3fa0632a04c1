"""The layers that apps of picluster 0.7.0 have on their node alone, until `upgrade` takes them into a volume."""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from picluster.controller.edits.volume_room import USABLE_FRACTION
from picluster.core.measures import MEGABYTE
from picluster.core.model.containers import Volume
from picluster.core.model.inventory import Inventory
from picluster.core.model.readable_sizes import format_size
from picluster.core.model.services import Service
from picluster.core.model.volume_space import CARD_RESERVE_BYTES
from picluster.core.unit_steps import SCRIPT
from picluster.provision.facts import Facts
from picluster.provision.nodes.calls import send_quietly
from picluster.provision.nodes.pool import NodePool
from picluster.services.containers.install import unit_path
from picluster.services.layers.remote.layer_usage import LocalLayer
from picluster.services.layers.usage import request_local_layers

MEASURE_S = 300.0
FITTING_SHARE = 0.9
"""The share of the free space that `picluster.runtime.system.layers.selection` lets a layer take."""


def read_unit(facts: Facts | None, service: Service) -> str:
    file = facts.files.get(unit_path(service)) if facts else None
    return ((file and file.content) or b"").decode(errors="replace")


def has_local_layer(service: Service, unit: str) -> bool:
    return bool(service.app and service.layer) and f"ExecStart={SCRIPT} " in unit and " layer " not in unit


def list_local_layers(inventory: Inventory, facts: Facts) -> list[Service]:
    """Return the services at this node's addresses whose layers only it has."""
    held = (service for service in inventory.services if facts.agent and service.address in facts.agent.holds)
    return [service for service in held if has_local_layer(service, read_unit(facts, service))]


def describe_oversized_layers(inventory: Inventory, facts: Mapping[str, Facts], pool: NodePool) -> Iterator[str]:
    """Ask the nodes for the size of these layers, and yield a notice for each that its volume has no room for."""
    for node in (node for node in inventory.nodes if node.name in facts):
        if not (services := list_local_layers(inventory, facts[node.name])):
            continue
        outcome = send_quietly(pool, [node], request_local_layers(services), MEASURE_S)[node.name]
        if outcome.value is None:
            yield f"cannot check whether the layers on {node.name} fit into their volumes: {outcome.failure}"
            continue
        taken_bytes: dict[Volume, int] = {}
        for service in services:
            volume = service.locate_layer_files()[0]
            layer = outcome.value[service.name]
            room_bytes = max(0, _estimate_room(volume, node.name, layer) - taken_bytes.get(volume, 0))
            if layer.bytes <= room_bytes:
                taken_bytes[volume] = taken_bytes.get(volume, 0) + layer.bytes
                continue
            fix = "raise its size" if _has_fixed_size(volume, node.name) else f"free up space on {node.name}"
            yield (
                f"{service.name} has {format_size(layer.bytes)} outside its mounts, but the volume {volume.name} has room "
                f"for {format_size(room_bytes)}. It would not start after the upgrade. First {fix}, or delete some "
                f"of these files. picluster up --force-recreate starts it without them, and keeps them on {node.name}: "
                "picluster services kept"
            )


def _has_fixed_size(volume: Volume, node: str) -> bool:
    return volume.mirrored or (volume.is_copied and not volume.grows and not volume.disk_on(node))


def _estimate_room(volume: Volume, node: str, layer: LocalLayer) -> int:
    if _has_fixed_size(volume, node):
        free_bytes = USABLE_FRACTION * volume.size_mb * MEGABYTE - layer.used_bytes * layer.is_mounted
    else:
        free_bytes = layer.free_bytes - CARD_RESERVE_BYTES * (volume.is_copied and not layer.is_mounted)
    return round(FITTING_SHARE * free_bytes)
