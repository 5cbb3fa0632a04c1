"""Checks whether a container writes much outside its mounts, since all of that is copied to other nodes."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from picluster.core.conditions.reasons import Code
from picluster.core.measures import MEGABYTE
from picluster.core.model.inventory import Inventory
from picluster.core.model.readable_sizes import format_size
from picluster.core.model.services import Service
from picluster.inventory.apps import apps_of
from picluster.inventory.toml.editor import format_toml_value
from picluster.monitoring.doctor.evidence import Evidence, ExaminedNode
from picluster.monitoring.doctor.findings import Finding, good, unknown, warning
from picluster.services.evidence import NodeLayers
from picluster.services.layers.usage import DirectoryUsage, find_main_directory, make_printable

LARGE_BYTES = 1_000 * MEGABYTE
LARGE_SHARE = 0.25
"""Of a volume with a fixed size."""
BUSY_BYTES = 250 * MEGABYTE
"""Within an hour; that is 6 GB a day on each card with a copy."""


def check_layers(examined: ExaminedNode, evidence: Evidence) -> Iterator[Finding]:
    inventory = evidence.inventory
    for layers in (one for one in examined.gathered if isinstance(one, NodeLayers)) if inventory else ():
        assert inventory is not None
        if layers.failure:
            yield unknown(f"the files of its containers cannot be measured: {layers.failure}")
        elif layers.usage:
            services = (service for service in inventory.services if service.layer and service.name in layers.usage)
            reported = _list_reported_containers(examined)
            findings = [
                finding
                for service in services
                for finding in _judge_layer(inventory, service, layers.usage[service.name], service.name in reported)
            ]
            yield from findings or [good("no container writes much outside its mounts")]


def _list_reported_containers(examined: ExaminedNode) -> set[str]:
    """Return the containers whose layers the replicator warns of. It knows the room on the replicas."""
    views = examined.snapshot.services if examined.snapshot else ()
    return {reason.value(2) for view in views for reason in view.running_reasons if reason.code is Code.LAYER_LARGE}


def _judge_layer(
    inventory: Inventory, service: Service, usage: Sequence[DirectoryUsage], is_reported: bool
) -> Iterator[Finding]:
    volume = next(volume for volume in service.volumes if service.layer and volume.name == service.layer.volume)
    is_fixed = volume.size_mb and not volume.grows and not volume.disks
    large_bytes = min(LARGE_BYTES, LARGE_SHARE * volume.size_mb * MEGABYTE) if is_fixed else LARGE_BYTES
    if (total_bytes := sum(one.bytes for one in usage)) >= (1 if is_reported else large_bytes):
        observation = f"{service.name} has {format_size(total_bytes)} outside its mounts"
        directory = find_main_directory({one.path: one.bytes for one in usage})
    elif (recent_bytes := sum(one.recent_bytes for one in usage)) >= BUSY_BYTES:
        observation = f"{service.name} has changed {format_size(recent_bytes)} of files outside its mounts within an hour"
        directory = find_main_directory({one.path: one.recent_bytes for one in usage})
    else:
        return
    directory = make_printable(directory)
    fix = "If you need this data, mount a directory for it"
    if directory != "/" and (app := apps_of(inventory).get(service.app)):
        pattern = "".join("?" if character in "*[" else character for character in directory)
        line = f"disposable = [{', '.join(map(format_toml_value, (*app.disposable, pattern)))}]"
        fix = f"If you need this data, mount it. If it can be deleted at each start, set in [apps.{app.name}]: {line}"
    yield warning(f"{observation}, most of it in {directory}", fix)
