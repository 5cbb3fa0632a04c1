"""Reasons why a node cannot be changed, and hints that are not changes.

An obstacle needs a decision or an action of the user, and its message tells which. What picluster can fix is no obstacle: an
interrupted dpkg, a wrong clock, a lock that another program holds for a while.
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterator, Sequence

from picluster.agent.install.agent import build_configuration_files
from picluster.core.measures import MEGABYTE
from picluster.core.model.readable_sizes import format_size
from picluster.inventory.apps import apps_of
from picluster.provision.facts import AgentFact
from picluster.provision.node_context import NodeContext
from picluster.provision.plan import Change, Detail
from picluster.provision.remote.steps.apt import InstallPackages
from picluster.provision.remote.steps.environment import MakeEnvironment
from picluster.provision.remote.steps.files import Write
from picluster.provision.remote.steps.images import LoadImage
from picluster.provision.settings import MAX_CLOCK_ERROR_S, describe_time_span
from picluster.provision.software import wheels
from picluster.services.install import desired_services
from picluster.services.install.service_resources import REMOVAL_REASON
from picluster.services.old_addresses.ports import find_given_up_address
from picluster.sites import taken_ports
from picluster.volumes.install import volume_space

SUPPORTED_SYSTEMS = ("debian", "raspbian", "ubuntu")
ROOM_BYTES = 8 * MEGABYTE
"""The space for new files, and for copies of the replaced ones."""
PACKAGE_ROOM_BYTES = 64 * MEGABYTE
"""An estimate of the space for package lists, archives and files."""
NOTABLE_SHARE = 0.25
"""New volumes that reserve more of the free space are named in every plan."""
TIMES_UNPACKED = 5
"""A wheel is stored, unpacked and compiled, while the previous environment still exists; the layers of an image are stored
and unpacked, and may be compressed to a third."""


def find_obstacle(context: NodeContext) -> str:
    """Return the first reason why the node cannot be changed, or "" if there is none."""
    return next(_list_obstacles(context), "")


def describe_lack_of_space(context: NodeContext, changes: Sequence[Change]) -> str:
    """Return a message if the changes or the new volumes do not fit on the node's disk, or "" if they do.

    A plan without changes always fits, and so does a small one that only removes things.
    """
    steps = [step for change in changes for step in change.steps]
    needed_bytes = ROOM_BYTES * any(isinstance(step, Write | MakeEnvironment) for step in steps)
    needed_bytes += PACKAGE_ROOM_BYTES * any(isinstance(step, InstallPackages) for step in steps)
    sizes = {blob.digest: blob.size for step in steps for blob in step.blobs if blob.digest not in context.facts.blobs}
    needed_bytes += TIMES_UNPACKED * sum(sizes.values())
    if any(isinstance(step, LoadImage) for step in steps):
        needed_bytes += (
            volume_space.spare_bytes(context.facts) // 2
        )  # half, so that a volume which has grown ends no updates
    if needed_bytes <= ROOM_BYTES and _is_only_removal(changes):
        return ""  # the node keeps spare space for this
    free_bytes = context.facts.free_bytes
    if free_bytes >= needed_bytes:
        return _describe_lack_of_volume_space(context, needed_bytes) if changes else ""
    room = f"{free_bytes // MEGABYTE} MB are free, but up to {needed_bytes // MEGABYTE} MB are needed"
    return f"its disk is too full: {room}. See what uses the space: picluster doctor"


def _is_only_removal(changes: Sequence[Change]) -> bool:
    """Return whether a service leaves the node, and none comes or changes."""
    service_changes = [change for change in changes if change.part == desired_services.PART]
    steps = [step for change in service_changes for step in change.steps]
    return any(change.reason == REMOVAL_REASON for change in service_changes) and not any(
        isinstance(step, Write) and step.path.startswith(desired_services.UNIT_FILES) for step in steps
    )


def _describe_lack_of_volume_space(context: NodeContext, other_bytes: int) -> str:
    """Return a message with advice if the volumes do not fit on the card, or "" if they do. `other_bytes` is what the other
    changes need."""
    missing = volume_space.compute_unreserved_bytes(context.inventory, context.node.name, context.facts)
    free = _free_bytes_for_volumes(context)
    available = max(0, free - other_bytes - volume_space.spare_bytes(context.facts))
    if sum(missing.values()) <= available:
        return ""
    room = f"only {format_size(available)} of the {format_size(free)} free can be used"
    largest = max(missing, key=missing.__getitem__)
    keys = (f"size in [apps.{app.name}]" for app in apps_of(context.inventory).values() if app.volume == largest)
    volume = next(
        volume
        for volume in volume_space.list_volumes_on_card(context.inventory, context.node.name)
        if volume.name == largest
    )
    key = next(keys, f"size_mb in [volumes.{largest}]")
    fix = "Add" if volume.grows else f"Lower {key}, add" if volume.mirrored else f"Lower {key} or delete it, add"
    fix += " a disk with the `disks` key, or free up space"
    return f"volumes need {volume_space.describe_volume_sizes(missing)} on its card, but {room}. {fix}"


def _free_bytes_for_volumes(context: NodeContext) -> int:
    return context.facts.space.get(volume_space.COPIES, context.facts.free_bytes)


def list_node_notes(context: NodeContext) -> Iterator[str]:
    """Yield remarks on the node that are neither changes nor obstacles, such as a wrong clock or a pending reboot."""
    facts = context.facts
    error_s = facts.clock_s - context.now_s
    if facts.synchronised and abs(error_s) > MAX_CLOCK_ERROR_S:
        side = "behind" if error_s > 0 else "ahead"
        yield f"its clock is synchronised, but this machine's clock is {describe_time_span(error_s)} {side}; correct it"
    if facts.package_lock:
        yield f"{facts.package_lock} is installing packages; picluster will wait for it"
    if context.has_custom_authorized_keys and not context.is_guest:
        yield "its sshd reads keys from another file (AuthorizedKeysFile in sshd_config), so password login stays on"
    if facts.cloud_init == "running":
        yield "cloud-init is still running there; the next run disables it"
    elif facts.cloud_init == "error":
        yield "cloud-init failed and will not retry. To see why, run: cloud-init status --long"
    if facts.reboot_required:
        yield "its system needs a reboot, unrelated to these changes"
    if facts.agent is not None and _has_another_key(context):
        yield "its cluster key differs. Check for a newer copy of the secrets; to change the key, run: picluster key rotate"
    if missing := volume_space.compute_unreserved_bytes(context.inventory, context.node.name, facts):
        free_bytes = _free_bytes_for_volumes(context)
        sizes = volume_space.describe_volume_sizes(missing)
        note = f"volumes reserve {sizes} on its card, which has {format_size(free_bytes)} free"
        yield note if sum(missing.values()) > NOTABLE_SHARE * free_bytes else Detail(note)
    yield from desired_services.list_service_notes(context)
    yield from taken_ports.list_notes(context)
    yield from wheels.describe_uncompiled_wheels(blob.name for blob in context.material.wheels)


def _list_obstacles(context: NodeContext) -> Iterator[str]:
    """Yield each reason why the node cannot be changed, such as an unsupported system, the wrong board or a read-only
    card."""
    facts = context.facts
    if facts.system not in SUPPORTED_SYSTEMS:
        yield f"it runs {facts.system or 'an unknown system'}. Install Raspberry Pi OS, Debian or Ubuntu"
    if context.node.serial and facts.serial and _normalize_serial(facts.serial) != _normalize_serial(context.node.serial):
        fix = (
            f"If it is the new {context.node.name}, correct `serial` in the inventory; if not, check which Pi has which card"
        )
        yield f"this board has the serial number {facts.serial}, but the inventory lists {context.node.serial}. {fix}"
    if facts.agent is not None:
        yield from _describe_agent_mismatch(context, facts.agent)
    own_addresses = {address for link in facts.interfaces for address in link.addresses if not address.endswith("/32")}
    if (floating := find_given_up_address(context.inventory, context.node.name)) and any(
        address.startswith(f"{floating.address}/") for address in own_addresses
    ):
        fix = (
            f"Give it {context.node.address}, or delete [addresses.{floating.name}] "
            "and set that address in the node's section"
        )
        yield f"it has {floating.address} as its own address, but the inventory makes it a floating address. {fix}"
    if facts.read_only:
        fix = "Check dmesg for signs of a failing card, or disable the overlay file system (raspi-config)"
        yield f"its root file system is read-only. {fix}"


def _has_another_key(context: NodeContext) -> bool:
    """Return whether the node has a cluster key that differs from the controller's."""
    *_, key = build_configuration_files(context)
    file = context.facts.files.get(key.path)
    return file is not None and file.digest != hashlib.sha256(key.content).hexdigest()


def _normalize_serial(serial: str) -> str:
    """Return the serial number in lower case and without leading zeros, which some tools omit. The agent does the same."""
    return serial.lstrip("0").lower()


def _describe_agent_mismatch(context: NodeContext, agent: AgentFact) -> Iterator[str]:
    """Yield an obstacle if the node's agent runs for another cluster, under another name, or with a newer epoch."""
    name = context.node.name
    cluster = context.inventory.cluster
    if agent.cluster != cluster:
        yield f"it belongs to the cluster {agent.cluster}. Remove it from that cluster first: picluster reset"
    elif agent.node != name:
        fix = "Check for a machine listed twice in the inventory, or a cloned card. Otherwise run: picluster reset"
        yield f"it runs as {agent.node}, not as {name}. {fix}"
    elif agent.epoch > context.inventory.configuration.epoch:
        own_epoch = context.inventory.configuration.epoch
        yield f"its inventory is at epoch {agent.epoch}, but this one is at epoch {own_epoch}. Use the newer one"
