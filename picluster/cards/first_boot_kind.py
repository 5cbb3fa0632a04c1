"""How an image lets its first boot be customised, detected from the files on its boot partition.

Three mechanisms are in use, named as in the official list of images (`init_format`):

    cloudinit-rpi   Raspberry Pi OS since November 2025: cloud-init reads `user-data` and `meta-data` (its NoCloud source)
    cloudinit       Ubuntu: the same, without Raspberry Pi's additions, and netplan configures the network
    systemd         Raspberry Pi OS bookworm: systemd runs `firstrun.sh`, which `cmdline.txt` names

A card that was written for the wrong mechanism boots, but silently ignores its settings (rpi-imager,
doc/os_customisation_formats.md). So the mechanism is read from the image itself.
"""

from __future__ import annotations

import enum
import re
from collections.abc import Mapping

from picluster.errors import ImageError

COMMAND_LINE = "cmdline.txt"
USER_DATA = "user-data"
META_DATA = "meta-data"
ISSUE = "issue.txt"
"""The image's build: `Raspberry Pi reference 2026-06-18`."""
PRESEED = "rpi-preseed.toml"
NESTED_COMMAND_LINE = "current/cmdline.txt"
"""The kernel's command line in Ubuntu since 25.10, which keeps the previous version for a rollback."""
DETECTION_FILES = (COMMAND_LINE, NESTED_COMMAND_LINE, USER_DATA, META_DATA, ISSUE, PRESEED)
"""Files of the boot partition that `detect_mechanism` needs, if they exist."""
FIRST_BOOT = "init=/usr/lib/raspberrypi-sys-mods/firstboot"
"""The program that bookworm's kernel runs instead of init at the first boot."""
PRESEED_PARAMETER = "rpi_preseed.config="
UBUNTU_ROOT = "root=LABEL=writable"
TRIXIE_RESIZE = "resize"
BUILD_DATE = re.compile(rb"Raspberry Pi reference (\d{4}-\d\d-\d\d)")
FIRST_RELIABLE_TRIXIE = b"2025-12-01"
"""In earlier builds, cloud-init may start before the boot partition is mounted (canonical/cloud-init#6614)."""
NEWER_IMAGE_ADVICE = "Use a newer image: `picluster image list` shows them"


class Mechanism(enum.Enum):
    """The way in which an image's first boot is customised. The values are those of the official list."""

    CLOUD_INIT = "cloudinit-rpi"
    UBUNTU = "cloudinit"
    SYSTEMD = "systemd"


def detect_mechanism(files: Mapping[str, bytes]) -> Mechanism:
    """Return how an image's first boot is customised, judging by the files of `DETECTION_FILES` that its boot partition has.

    Raises ImageError where picluster does not support the mechanism, or where the files do not show it.
    """
    parameters = _read_kernel_parameters(files)
    if PRESEED in files or any(parameter.startswith(PRESEED_PARAMETER) for parameter in parameters):
        raise ImageError(
            f"this image is customised by {PRESEED}, which picluster cannot write ({describe_boot_files(files)}). "
            f"{NEWER_IMAGE_ADVICE}"
        )
    has_cloud_init_files = USER_DATA in files and META_DATA in files
    if has_cloud_init_files and FIRST_BOOT in parameters:
        raise ImageError(
            f"this image has two customisation mechanisms ({describe_boot_files(files)}). Use an official image"
        )
    build = BUILD_DATE.match(files.get(ISSUE, b""))
    if has_cloud_init_files and TRIXIE_RESIZE in parameters and build and build[1] < FIRST_RELIABLE_TRIXIE:
        raise ImageError(
            f"this early trixie image may ignore its settings at the first boot ({describe_boot_files(files)}). "
            f"{NEWER_IMAGE_ADVICE}"
        )
    if has_cloud_init_files:
        return Mechanism.UBUNTU if UBUNTU_ROOT in parameters else Mechanism.CLOUD_INIT
    if FIRST_BOOT in parameters:
        return Mechanism.SYSTEMD
    raise ImageError(
        f"cannot tell from this image's boot partition how its first boot is customised "
        f"({describe_boot_files(files)}). {NEWER_IMAGE_ADVICE}"
    )


def describe_boot_files(files: Mapping[str, bytes]) -> str:
    """Describe a boot partition for error messages: which of the telling files it has, its build, and its command line."""
    build = files.get(ISSUE, b"").decode(errors="replace").strip().partition("\n")[0]
    present_names = [name for name in DETECTION_FILES if name in files]
    parts = [f"seen: {', '.join(present_names) or 'none of ' + ', '.join(DETECTION_FILES)}"]
    parts += [f"build: {build[:80]}"] if build else []
    parts += [f"command line: {' '.join(_read_kernel_parameters(files))[:300]}"] if _read_kernel_parameters(files) else []
    return "; ".join("".join(character for character in part if character.isprintable()) for part in parts)


def _read_kernel_parameters(files: Mapping[str, bytes]) -> list[str]:
    """Return the parameters in the `cmdline.txt` among these boot files, or none if it is missing."""
    line = files.get(COMMAND_LINE) or files.get(NESTED_COMMAND_LINE, b"")
    return line.decode(errors="replace").split()
