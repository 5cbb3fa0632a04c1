"""Checks how services store their data: space in volumes, wear of cards, containers' layers, and databases on shares.

Whatever a container writes outside its mounts is copied to other nodes.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from picluster.core.conditions.cluster import list_conditions_of_kind
from picluster.core.conditions.condition import ConditionKind
from picluster.core.conditions.reasons import Code, describe_reasons
from picluster.core.measures import DAY_S, MEGABYTE
from picluster.core.model.inventory import Inventory
from picluster.core.model.readable_sizes import format_size
from picluster.core.model.services import Service
from picluster.core.texts.amounts import join_with_and
from picluster.core.vitals.card_wear import is_heavy
from picluster.inventory.apps import apps_of
from picluster.inventory.toml.editor import format_toml_value
from picluster.monitoring.doctor.evidence import Evidence, ExaminedNode, list_shared_folders
from picluster.monitoring.doctor.findings import Finding, choose_best_snapshot, condition_to_finding, good, unknown, warning
from picluster.services.evidence import NodeLayers
from picluster.services.layers.remote.layer_usage import DirectoryUsage
from picluster.services.layers.usage import find_main_directory, make_printable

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


FIX = "Move it to a volume ([volumes.NAME] in the inventory) on the local disk of the Pi that runs the service"


def check_shared_databases(evidence: Evidence) -> Iterator[Finding]:
    """Yield a warning if SQLite databases lie on the shared folder, as the node with its data reports, or a good
    finding."""
    paths_by_node = {examined.node: examined.signs.databases for examined in evidence.patients if examined.signs.databases}
    for node, paths in paths_by_node.items():
        yield warning(f"SQLite databases are on the shared folder: {', '.join(paths)}", FIX, about=node)
    if not paths_by_node and evidence.inventory is not None and list_shared_folders(evidence.inventory):
        yield good("no SQLite database was found on the shared folder")


SHORTEST_UPTIME_S = 3_600
"""The uptime from which the average is used. Sooner, the installation or an upgrade would pass for the daily amount."""


def check_volume_space(evidence: Evidence) -> Iterator[Finding]:
    """Yield a finding for each volume that services report as nearly full, or a good finding if there is none. Without a
    snapshot there are no findings."""
    if snapshot := choose_best_snapshot(evidence):
        findings = [
            condition_to_finding(condition, evidence, describe_reasons(condition.reasons))
            for condition in list_conditions_of_kind(snapshot, ConditionKind.VOLUME_SPACE)
        ]
        yield from findings or [good("no volume is reported as nearly full")]


def check_card_wear(evidence: Evidence) -> Iterator[Finding]:
    """Yield for each node how much is written to its card a day, as the kernel counts it, and by which apps. Heavy wear is a
    warning. A node whose figure is not known yet is left out."""
    for examined in evidence.patients:
        if (mb_a_day := _find_card_writes(evidence, examined)) is None:
            continue
        text = f"the card of {examined.node} gets {format_size(mb_a_day * MEGABYTE)} a day"
        text += (
            f". Its busiest volumes: {join_with_and(busiest_apps)}"
            if (busiest_apps := _describe_busiest_apps(evidence, examined.node))
            else ""
        )
        yield warning(text, "Increase keep for its volumes, or move them to an SSD") if is_heavy(mb_a_day) else good(text)


def _find_card_writes(evidence: Evidence, examined: ExaminedNode) -> float | None:
    """Return the MB that are written to the node's card a day, or None if that is not known yet.

    The average since the boot is the second choice after the agent's figure, since it hides a change for weeks.
    """
    snapshot = choose_best_snapshot(evidence)
    for node in snapshot.nodes if snapshot else ():
        if node.name == examined.node and node.card_mb_a_day is not None:
            return node.card_mb_a_day
    if examined.signs.card_written_bytes is None or examined.facts.uptime_s < SHORTEST_UPTIME_S:
        return None
    return examined.signs.card_written_bytes / MEGABYTE * DAY_S / examined.facts.uptime_s


def _describe_busiest_apps(evidence: Evidence, node: str) -> list[str]:
    """Return the three apps on the node that write most to their volumes, each with its daily amount.

    Only apps that run there are named, since a copy costs another amount than the original.
    """
    snapshot = choose_best_snapshot(evidence)
    daily_bytes = dict[str, int]()
    for view in snapshot.services if snapshot else ():
        if node in view.runs_on and view.data and view.data.written_mb_a_day:
            daily_bytes[view.app_name] = view.data.written_mb_a_day * MEGABYTE
    return [
        f"{name} ({format_size(daily_bytes[name])})"
        for name in sorted(daily_bytes, key=daily_bytes.__getitem__, reverse=True)[:3]
    ]
