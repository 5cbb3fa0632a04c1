"""Checks whether this machine can boot virtual Pis: that needs root, some programs, and control groups."""

from __future__ import annotations

import os
import shutil

from picluster.errors import LabError
from picluster.lab.booted import control_groups, root_system
from picluster.lab.booted.hardware import DEFAULT_HARDWARE, Hardware

PROGRAMS = {
    "mkfs.ext4": "e2fsprogs",
    "nsenter": "util-linux",
    "systemd-nspawn": "systemd-container",
    "systemd-sysusers": "systemd",
    "tc": "iproute2",
}
"""The required programs, and the packages that have them."""


def find_booted_lab_obstacle(hardware: Hardware = DEFAULT_HARDWARE) -> str:
    """Return why this machine cannot boot Pis with the given hardware, as the end of a sentence, or an empty string if it
    can. It needs root, the lab's programs, and control groups with the hardware's limits, for which a trial group is
    created."""
    if os.geteuid() != 0:
        return "booting Pis requires root"
    missing_packages = sorted({package for program, package in PROGRAMS.items() if shutil.which(program) is None})
    try:
        if not all(map(root_system.is_built, hardware.systems)) and shutil.which("mmdebstrap") is None:
            missing_packages.append("mmdebstrap")
    except LabError as error:
        return str(error)
    if missing_packages:
        return f"required programs are missing. Run: apt install {' '.join(missing_packages)}"
    is_small = bool(hardware.like)
    return control_groups.find_control_group_obstacle(disks=hardware.slow or is_small, memory=is_small, processor=is_small)
