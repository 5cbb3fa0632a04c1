"""Images with the layout of Raspberry Pi OS, made here and without root: MBR, FAT32 `bootfs`, ext4 `rootfs`.

The boot partition has the files by which picluster tells what an image is, as the two generations of Raspberry Pi OS have
them (pi-gen, stage1/00-boot-files and stage2/04-cloud-init). What the root file system holds is the test's choice: nothing,
or a whole Debian to be booted. It takes mtools, dosfstools and e2fsprogs.
"""

from __future__ import annotations

import os
import struct
import subprocess
from collections.abc import Mapping
from pathlib import Path

from tests.programs import PATH, missing_packages

__all__ = ["BOOKWORM", "MISSING", "TRIXIE", "Mtools", "file_system_errors", "make_image", "run"]

MIB = 1 << 20
SECTOR = 512
MISSING = ", ".join(missing_packages(["mcopy", "mkfs.fat", "mke2fs"]))
"""Packages that this machine lacks for it; empty where it lacks none."""
DISK_ID = 0x4F1D7A2C
ROOT = f"root=PARTUUID={DISK_ID:08x}-02 rootfstype=ext4 fsck.repair=yes rootwait"
CONFIG = b"# For more options and information see\n# http://rptl.io/configtxt\ndtparam=audio=on\n\n[all]\n"
TRIXIE: Mapping[str, bytes] = {
    "cmdline.txt": f"console=serial0,115200 console=tty1 {ROOT} resize\n".encode(),
    "config.txt": CONFIG,
    "issue.txt": b"Raspberry Pi reference 2026-06-18\n",
    "meta-data": b"dsmode: local\ninstance_id: rpios-image\n",
    "user-data": b"#cloud-config\n# This is the user-data configuration file for cloud-init.\n",
    "network-config": b"# This is a network-configuration file for cloud-init.\n",
    "kernel8.img": b"kernel\n" * 100_000,
}
BOOKWORM: Mapping[str, bytes] = {
    "cmdline.txt": (
        f"console=serial0,115200 console=tty1 {ROOT} quiet init=/usr/lib/raspberrypi-sys-mods/firstboot\n".encode()
    ),
    "config.txt": CONFIG,
    "issue.txt": b"Raspberry Pi reference 2025-05-13\n",
    "kernel8.img": b"kernel\n" * 100_000,
}


def make_image(
    path: Path,
    files: Mapping[str, bytes],
    *,
    root: Path | None = None,
    first: int = 8 * MIB,
    boot_size: int = 40 * MIB,
    root_size: int = 16 * MIB,
) -> Path:
    """Write it there, sparsely. `root` becomes the root file system with the owners and modes that it has; sizes and
    `first`, where the boot partition begins, are bytes. A FAT32 of less than 34 MiB there cannot be."""
    second = first + boot_size
    with path.open("wb") as file:
        file.truncate(second + root_size)
        file.write(_partition_table((0x0C, first, boot_size), (0x83, second, root_size)))
    fat = ["-F", "32", "-n", "bootfs", "-s", "1", "-h", str(first // SECTOR), f"--offset={first // SECTOR}"]
    run("mkfs.fat", *fat, str(path), str(boot_size // 1024))
    for name, content in files.items():
        run("mcopy", "-i", f"{path}@@{first}", "-", f"::/{name}", content=content)
    tree = [] if root is None else ["-d", str(root)]
    run(
        "mke2fs",
        "-q",
        "-F",
        "-t",
        "ext4",
        "-L",
        "rootfs",
        *tree,
        "-E",
        f"offset={second}",
        str(path),
        f"{root_size // 1024}k",
    )
    return path


class Mtools:
    """A boot partition as another program than picluster sees it."""

    def __init__(self, image: Path, offset: int) -> None:
        self._image = f"{image}@@{offset}"

    def names(self) -> set[str]:
        return {line.removeprefix("::/") for line in run("mdir", "-i", self._image, "-b", "::/").decode().splitlines()}

    def read(self, path: str) -> bytes:
        return run("mcopy", "-i", self._image, f"::/{path}", "-")

    def write(self, path: str, content: bytes) -> None:
        run("mcopy", "-i", self._image, "-o", "-", f"::/{path}", content=content)


def file_system_errors(image: Path, offset: int, size: int) -> str:
    """What fsck.fat finds wrong with the boot partition; empty where it is clean."""
    part = image.with_name(f"{image.name}.boot")
    with image.open("rb") as whole, part.open("wb") as file:
        whole.seek(offset)
        file.write(whole.read(size))
    done = subprocess.run(["fsck.fat", "-n", str(part)], env=_environment(), capture_output=True, text=True, check=False)
    part.unlink()
    return "" if done.returncode == 0 else done.stdout + done.stderr


def run(program: str, *words: str, content: bytes | None = None) -> bytes:
    """Its output. AssertionError with what it said where it failed."""
    done = subprocess.run([program, *words], input=content or b"", env=_environment(), capture_output=True, check=False)
    assert done.returncode == 0, f"{program} {' '.join(words)}: {done.stderr.decode(errors='replace')}"
    return done.stdout


def _environment() -> dict[str, str]:
    return {**os.environ, "PATH": PATH, "MTOOLS_SKIP_CHECK": "1", "MTOOLSRC": os.devnull}


def _partition_table(*partitions: tuple[int, int, int]) -> bytes:
    """A first sector. Cylinders and heads are left at their maximum, as everybody does for whom they have no meaning."""
    nowhere = b"\xfe\xff\xff"
    entries = [
        struct.pack("<B3sB3sII", 0, nowhere, kind, nowhere, offset // SECTOR, size // SECTOR)
        for kind, offset, size in partitions
    ]
    table = b"".join(entries).ljust(64, b"\0")
    return bytes(440) + struct.pack("<IH", DISK_ID, 0) + table + b"\x55\xaa"
