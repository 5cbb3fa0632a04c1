"""The sections `[volumes.NAME]`: directories with the data of services, and the nodes that have them."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence

from picluster.core.model.containers import Volume, derive_mirror_number
from picluster.inventory.section import Section
from picluster.inventory.value_reader import Table, quote_value, suggest_option

DEFAULT_PARENT = "/srv"
HERE = "here"
EVERY_WRITE = "every write"
DURATION = re.compile(r"(\d{1,5}) ?(s|min|h)")
SERIAL = re.compile(r"[\w.:+-]{1,64}", re.ASCII)
SECONDS = {"s": 1, "min": 60, "h": 3_600}
SHORTEST_S = 4
LONGEST_S = 86_400
SINGLE_DISK_KEEP_S = 60
"""The `keep` of a volume on a disk that has no copies. It is opened and closed with its service like one that has."""
SIZE = re.compile(r"(\d{1,8}(?:\.\d{1,3})?) ?(MB|GB|TB)", re.ASCII | re.IGNORECASE)
MEGABYTES = {"MB": 1, "GB": 1_000, "TB": 1_000_000}
SMALLEST_MB = 150
"""The smallest size that btrfs allows."""
DEFAULT_MB = 4_000
LARGEST_MB = 16_000_000


def read_volumes(sections: Mapping[str, Table], members: Sequence[str]) -> dict[str, Volume]:
    """Return the volumes of these sections by name, and add any mistakes to the sections. `members` are the nodes that can
    run services."""
    volumes: dict[str, Volume] = {}
    for name, section in sections.items():
        nodes = _read_nodes(section, members)
        (copy_s, mirrored) = _read_keep(section)
        disks = _read_disks(section, nodes, copied=copy_s > 0 or mirrored)
        if disks and not mirrored:
            copy_s = copy_s or SINGLE_DISK_KEEP_S
        size_mb = _read_size(section) if copy_s or mirrored else 0
        for key in ("size", "size_mb"):
            if key in section and not size_mb:
                section.warn(key, "it is ignored because only copied volumes have a size", 'Add keep = "10 s", or delete it')
        grows = copy_s > 0 and "size" not in section and "size_mb" not in section
        path = _read_path(name, section)
        volume = Volume(name, path, nodes, copy_s, size_mb, mirrored, disks, section.read_string("was", '"old-name"'), grows)
        if volume.was and volume.was in sections:
            section.add("was", f"{quote_value(volume.was)} is still a volume", "Delete either this key or that volume")
        if mirrored:
            _check_mirrored(section, volume, volumes)
        for other in volumes.values():
            if other.path == volume.path and set(other.nodes) & set(volume.nodes):
                section.add(
                    "path", f"{quote_value(volume.path)} is already the path of {other.name}", "Choose another directory"
                )
        volumes[name] = volume
    return volumes


def is_path(text: str) -> bool:
    """Return whether the text is an absolute path that can stand in an option of Podman."""
    parts = text.split("/")
    return text.startswith("/") and text.isprintable() and ".." not in parts and not set(text) & set(':,"\\')


def _read_path(name: str, section: Table) -> str:
    """Return the volume's `path`, by default `/srv/NAME`, and report an invalid one."""
    path = section.read_string("path", quote_value(f"{DEFAULT_PARENT}/{name}"))
    if path is None:
        return f"{DEFAULT_PARENT}/{name}"
    if not is_path(path) or path.rstrip("/") == "":
        section.add(
            "path",
            f"{quote_value(path)} is not an absolute directory path",
            f'Use a path such as "{DEFAULT_PARENT}/{name}"',
        )
    return path.rstrip("/")


def _read_keep(section: Table) -> tuple[int, bool]:
    """Parse `keep`. Return the seconds of changes that may be lost (0 without snapshots), and whether every write is
    mirrored."""
    text = section.read_string("keep", '"10 s"') or HERE
    match = DURATION.fullmatch(text)
    seconds = int(match[1]) * SECONDS[match[2]] if match else 0
    if text not in (HERE, EVERY_WRITE) and not SHORTEST_S <= seconds <= LONGEST_S:
        fix = f'Set how much data may be lost, such as "10 s" (from {SHORTEST_S} s to 24 h); "{EVERY_WRITE}"; or "{HERE}"'
        section.add("keep", f"{quote_value(text)} is not a valid duration", fix)
    return seconds, text == EVERY_WRITE


def parse_size_mb(text: str) -> int:
    """Return 0 if the text is no size."""
    match = SIZE.fullmatch(text)
    return round(float(match[1]) * MEGABYTES[match[2].upper()]) if match else 0


def _read_size(section: Table) -> int:
    """Return the volume's size in MB, from `size` or `size_mb`. A missing or invalid size gives the default."""
    text = section.read_string("size", '"20 GB"')
    if text is None:
        return section.read_integer("size_mb", SMALLEST_MB, LARGEST_MB, DEFAULT_MB)
    if "size_mb" in section:
        section.add("size_mb", "the size is given twice", "Delete either size or size_mb")
    size_mb = parse_size_mb(text)
    if SMALLEST_MB <= size_mb <= LARGEST_MB:
        return size_mb
    section.add(
        "size", f"{quote_value(text)} is not a volume size", f'Use a size such as "20 GB", from {SMALLEST_MB} MB to 16 TB'
    )
    return DEFAULT_MB


def _read_disks(section: Table, nodes: Sequence[str], *, copied: bool) -> tuple[tuple[str, str], ...]:
    """Return the pairs of node and serial number in `disks`, and report invalid ones.

    `copied` says whether the volume is copied between its nodes. If not, disks are a mistake for a volume with several
    nodes. Invalid pairs are returned too.
    """
    serial_by_node = section.read_string_table("disks", f'{{ {nodes[0] if nodes else "pi1"} = "S5SXNS0R700123" }}')
    for node, serial in serial_by_node.items():
        if nodes and node not in nodes:
            section.add("disks", f"{quote_value(node)} is not a node of this volume", suggest_option(node, nodes))
        elif not SERIAL.fullmatch(serial):
            problem = f"{quote_value(serial)} is not a disk's serial number"
            section.add("disks", problem, "Use the serial number from lsblk: picluster run -- lsblk -do SIZE,MODEL,SERIAL")
    if serial_by_node and not copied and len(nodes) > 1:
        problem = "without copies, a volume on a disk can have only one node"
        section.add("disks", problem, 'List one node, or add keep = "10 s"')
    return tuple(serial_by_node.items())


def _check_mirrored(section: Table, volume: Volume, others: Mapping[str, Volume]) -> None:
    """Report a mirror that has not exactly two nodes, or whose DRBD device number another volume has.

    `others` has the other volumes, by name. Only the mirrors among them can collide.
    """
    if volume.nodes and len(volume.nodes) != 2:
        problem = f"{quote_value(EVERY_WRITE)} needs two nodes, but this volume has {len(volume.nodes)}"
        section.add("nodes", problem, 'List two nodes, or set how much data may be lost, such as keep = "10 s"')
    for other in others.values():
        if other.mirrored and derive_mirror_number(other.name) == derive_mirror_number(volume.name):
            section.add("keep", f"DRBD would use the same device for {volume.name} and {other.name}", "Rename one of them")


def _read_nodes(section: Table, members: Sequence[str]) -> tuple[str, ...]:
    """Return the volume's `nodes`, and report a list that is missing, is empty or names a node that runs no services.

    `members` names the nodes that run services. Other names are reported, but still returned.
    """
    example = f'["{members[0] if members else "pi1"}"]'
    nodes = section.read_names("nodes", example)
    if nodes is None and "nodes" not in section:
        section.report_missing("nodes", example)
    if nodes == ():
        section.add("nodes", "the list is empty", f"List the node that has the data: nodes = {example}")
    for node in nodes or ():
        if node not in members:
            section.add("nodes", f"{quote_value(node)} is not a node that runs services", suggest_option(node, members))
    return nodes or ()


PART = Section(keys={"": ("volumes",), "volumes.*": ("nodes", "path", "keep", "size", "size_mb", "disks", "was")})
"""This part only declares the keys, since volumes are read with the services that use them."""
