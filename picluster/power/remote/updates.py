"""Lists, downloads and installs the updates of the distribution's packages.

`apt-get upgrade --with-new-pkgs` installs what an update needs, such as a new kernel, and never removes a package. What it
adds belongs to the system, so the manifest does not record it. Only old kernels are removed, since nothing else would.
"""

from __future__ import annotations

import os
import re
import shlex
import shutil
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace

from picluster.core.frozen import frozen_dataclass
from picluster.provision.remote.commands import CommandFailed
from picluster.provision.remote.failure import Failure
from picluster.provision.remote.lock import lock_node
from picluster.provision.remote.marks import STANDBY_MARK
from picluster.provision.remote.node import Node
from picluster.provision.remote.step_context import StepContext
from picluster.provision.remote.steps.apt import (
    APT_GET,
    INSTALL_TIMEOUT_S,
    KEEP_NO_ARCHIVES,
    discard_damaged_lists,
    repair_dpkg,
    sync_system,
    wait_for_lock,
)
from picluster.provision.remote.steps.dpkg import DpkgRecords

UPGRADE = ("--with-new-pkgs", "upgrade")
INSTALL = re.compile(r"Inst (\S+) (?:\[(\S+)\] )?\((\S+) (.*)")
"""`Inst libssl3 [3.0.11-1] (3.0.13-1 Debian-Security:12/stable-security [arm64])`"""
BOOT_PACKAGES = re.compile(r"linux-image-|raspberrypi-(kernel|bootloader)$|raspi-firmware|rpi-eeprom|linux-firmware")
"""Debian and Raspberry Pi OS do not ask for a reboot after these."""
REBUILT = re.compile(r"\+rpt\d+")
"""Raspberry Pi's mark in the version of a package that it builds itself: `3.5.6-1~deb13u2+rpt1`, `2.36-9+rpt2+deb12u9`."""
KERNEL_PACKAGE = re.compile(r"Remv (linux-\S*?(\d+\.\d+\.\d+)\S*)")
GROWTH = re.compile(r"After this operation, ([\d.,]+) ([kMG]?)B of additional disk space")
UNITS = {"": 1, "k": 10**3, "M": 10**6, "G": 10**9}
BOOT_FILES = (("kernel*.img", "vmlinuz*"), ("initramfs*", "initrd*"))
REPLACED = re.compile(r" r-xp .* /(?:usr|lib|s?bin)/.* \(deleted\)$", re.MULTILINE)
"""Code that a process has loaded from a file that was replaced since (man 5 proc_pid_maps)."""
REBOOT_REQUIRED = "/run/reboot-required"


@frozen_dataclass
class Package:
    name: str
    old: str
    """The installed version; empty for a new package that an update brings along."""
    new: str
    security: bool = False
    """Whether it comes from a security archive, or is Raspberry Pi's kernel or its build of a fix by Debian."""
    boot: bool = False
    """Whether it takes effect only at a boot: a kernel, or firmware."""


@frozen_dataclass
class PendingUpdates:
    packages: tuple[Package, ...] = ()
    held_back: tuple[str, ...] = ()
    """Packages that are on hold, or whose update would remove another one."""
    reboot: str = ""
    """Why the node needs a reboot now; empty if it does not."""
    interrupted: bool = False
    """Whether an earlier update did not finish."""
    on_our_standby: bool = False
    """Whether an earlier update left it on standby."""
    stale_lists: str = ""
    """Why not all package lists could be refreshed."""

    @property
    def new_release(self) -> bool:
        """Whether the updates would lead to the next release of the distribution, as the source `stable` does one day.

        The version of base-files begins with a number that changes with each release.
        """

        def release_number(version: str) -> str:
            return version.replace("ubuntu", ".").replace("+", ".").partition(".")[0]

        return any(
            package.name == "base-files" and release_number(package.old) != release_number(package.new)
            for package in self.packages
        )


def list_updates(node: Node, who: str) -> PendingUpdates:
    """Refresh the package lists first, as apt's own timer does each day."""
    with _lock_packages(node, who) as context:
        discard_damaged_lists(context)
        try:
            _run_apt_get(context, "--error-on=any", "update")
        except Failure as failure:
            return replace(_list_pending_updates(context), stale_lists=str(failure))
        return _list_pending_updates(context)


def download_updates(node: Node, who: str) -> PendingUpdates:
    """Remove old kernels first if space is short. Raises Failure if there is no room to install the updates.

    apt checks the room for its downloads only. dpkg would fail halfway, and could leave a node that does not boot.
    """
    with _lock_packages(node, who) as context:
        if _describe_space_shortage(context):
            _purge_old_kernels(context)
        _run_apt_get(context, "--download-only", *UPGRADE)
        if shortage := _describe_space_shortage(context):
            raise Failure(f"{shortage}. Free up space there, then run this again")
        sync_system(context)
        return _list_pending_updates(context)


def install_updates(node: Node, who: str) -> PendingUpdates:
    """Repair an interrupted dpkg first. A new kernel or firmware marks the node as needing a reboot."""
    with _lock_packages(node, who) as context:
        repair_dpkg(context)
        if any(package.boot for package in _list_pending_updates(context).packages):
            node.locate(REBOOT_REQUIRED).touch()
        _run_apt_get(context, KEEP_NO_ARCHIVES, *UPGRADE)
        sync_system(context)
        return _list_pending_updates(context)


def remove_old_kernels(node: Node, who: str) -> None:
    with _lock_packages(node, who) as context:
        _purge_old_kernels(context)
        sync_system(context)


@contextmanager
def _lock_packages(node: Node, who: str) -> Iterator[StepContext]:
    """Keep other controllers out, and wait until no other program uses dpkg."""
    with lock_node(node, who):
        context = StepContext(node)
        wait_for_lock(context)
        yield context


def _describe_space_shortage(context: StepContext) -> str:
    """Return a message that names the root or boot file system that is too full for the pending updates, or an empty string
    if they fit."""
    node = context.node
    growth = GROWTH.search("\n".join(_run_apt_get(context, "--print-uris", *UPGRADE)))
    needed_bytes = {"/": float(growth[1].replace(",", "")) * UNITS[growth[2]] if growth else 0.0}
    names = [package.name for package in _list_pending_updates(context).packages if package.boot]
    for folder in ("/boot", "/boot/firmware") if names else ():
        # Each new kernel gets an initramfs, and both may be written beside the old ones.
        kernels = sum(bool(re.match(r"linux-image-\d", name)) for name in names)
        mount_point = folder if os.path.ismount(node.locate(folder)) else "/"
        needed_bytes[mount_point] = needed_bytes.get(mount_point, 0.0) + max(1, kernels) * _measure_boot_files(node, folder)
    for mount_point, size in needed_bytes.items():
        if size > (free_bytes := shutil.disk_usage(node.locate(mount_point)).free):
            return f"{mount_point} has {free_bytes / 1e6:.0f} MB free, but the updates need {size / 1e6:.0f} MB"
    return ""


def _measure_boot_files(node: Node, folder: str) -> int:
    """Return the bytes of the largest kernel plus the largest initramfs in this folder."""
    files_by_kind = ([file for pattern in patterns for file in node.locate(folder).glob(pattern)] for patterns in BOOT_FILES)
    return sum(max((file.lstat().st_size for file in files), default=0) for files in files_by_kind)


def _purge_old_kernels(context: StepContext) -> None:
    """Purge the kernel packages that `apt-get autoremove` would remove; apt keeps the running kernel and one more. Other
    packages that it finds needless stay, since the owner may use them."""
    running_version = re.match(r"[\d.]*", context.node.read_if_possible("/proc/sys/kernel/osrelease"))
    matches = filter(None, map(KERNEL_PACKAGE.match, _run_apt_get(context, "--simulate", "autoremove")))
    if names := [match[1] for match in matches if running_version and match[2] != running_version[0]]:
        _run_apt_get(context, "purge", *names)


def _list_pending_updates(context: StepContext) -> PendingUpdates:
    node = context.node
    is_broken = DpkgRecords(context.node).is_broken
    lines = _run_apt_get(context, "--simulate", *(["--fix-broken"] if is_broken else []), *UPGRADE)
    packages = tuple(
        Package(name, old or "", new, _is_security_update(name, old, new, source), boot=bool(BOOT_PACKAGES.match(name)))
        for name, old, new, source in (match.groups() for match in map(INSTALL.match, lines) if match)
    )
    held_back = re.search(r"have been kept back:\n((?: .*\n)*)", "\n".join(lines))
    return PendingUpdates(
        packages=packages,
        held_back=tuple(held_back[1].split()) if held_back else (),
        reboot=_find_reason_to_reboot(node),
        interrupted=is_broken or node.locate(STANDBY_MARK).exists(),
        on_our_standby=node.locate(STANDBY_MARK).exists(),
    )


def _is_security_update(name: str, old_version: str | None, new_version: str, source: str) -> bool:
    """Return whether a package's update counts as a security update. Raspberry Pi's archive marks none, so its kernels
    count, and its rebuilds of Debian's fixes for OpenSSL, glibc and others.

    `source` is the archive that apt names; any with `-security` counts. From other archives, a new package, whose
    `old_version` is None, never counts.
    """
    if "-security" in source.lower():
        return True
    if not old_version or not REBUILT.search(new_version):
        return bool(old_version) and name == "raspberrypi-kernel"
    is_debians_fix = bool(re.search(r"deb\d+u", new_version)) and REBUILT.sub("", new_version) != REBUILT.sub(
        "", old_version
    )
    return is_debians_fix or name.startswith("linux-image-")


def _find_reason_to_reboot(node: Node) -> str:
    """Return why the node needs a reboot, or an empty string: a package asks for one, or processes still run replaced
    code."""
    if node.locate(REBOOT_REQUIRED).exists():
        return "a package requires it"
    processes = (f"/proc/{folder.name}" for folder in node.locate("/proc").glob("[0-9]*"))
    names = sorted(
        {
            node.read_if_possible(f"{process}/comm")
            for process in processes
            if REPLACED.search(node.read_if_possible(f"{process}/maps"))
        }
        - {""}
    )
    return f"outdated code is still running in {', '.join(names[:3])}{' and others' if names[3:] else ''}" if names else ""


def _run_apt_get(context: StepContext, *arguments: str) -> list[str]:
    """Run apt-get, report its progress, and return its lines of output. Raises Failure with apt's errors."""
    lines: list[str] = []

    def handle_line(line: str) -> None:
        lines.append(line)
        if line.startswith(("Get:", "Unpacking ", "Setting up ", "Removing ")):
            context.wait(line)

    try:
        return context.node.commands.run(*APT_GET, *arguments, emit=handle_line, most_s=INSTALL_TIMEOUT_S)
    except CommandFailed as failure:
        errors = [line for line in lines if line.startswith(("E:", "dpkg: error"))] or failure.lines
        command = shlex.join(argument for argument in arguments if not argument.startswith("-"))
        raise Failure(f"apt-get {command} failed: {'; '.join(errors[:3]) or failure}") from None
