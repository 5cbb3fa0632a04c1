"""The slices of services, by which the packet rules tell whose socket a packet belongs to.

nft turns the path of a control group into its number when it loads a rule. So the group has to exist by then, and a new
group with the same path needs another load.
"""

from __future__ import annotations

import os
from collections.abc import Iterable
from contextlib import suppress

from picluster.runtime.system.firewall.files import list_folder, read_note

ROOT = "/sys/fs/cgroup"
"""The paths in nft's rules start here."""
MOUNTS = ("", "unified/")
"""Where version 2 is: alone, or beside version 1."""
PARENT = "picluster.slice"


def find_slices() -> dict[str, str] | None:
    """Return the number and nft's expression of each slice that exists, or None if the node has no groups of version 2."""
    lines = read_note("/proc/1/cgroup").split("\n")
    tops = [line.removeprefix("0::/").removesuffix("init.scope") for line in lines if _is_of_systemd(line)]
    mounts = [mount for mount in MOUNTS if os.path.exists(f"{ROOT}/{mount}cgroup.controllers")]
    if not tops or not mounts:
        return None
    parent = f"{mounts[0]}{tops[0]}{PARENT}"
    level = tops[0].count("/") + 2
    slices = {}
    for name in list_folder(f"{ROOT}/{parent}"):
        with suppress(FileNotFoundError):
            if name.endswith(".slice"):
                number = os.stat(f"{ROOT}/{parent}/{name}").st_ino
                slices[name] = f'{number} socket cgroupv2 level {level} "{parent}/{name}"'
    return slices


def _is_of_systemd(line: str) -> bool:
    return line.startswith("0::/") and line.endswith("/init.scope")


def list_missing_slices(rule_lines: Iterable[str]) -> list[str]:
    """Return the slices that these lines of the rule file name, and that this node could have but lacks."""
    if (present := find_slices()) is None:
        return []
    return sorted({line.split(" ")[1] for line in rule_lines if line.startswith("slice picluster-")} - present.keys())
