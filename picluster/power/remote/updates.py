"""Lists, downloads and installs the updates of the distribution's packages.

`apt-get upgrade --with-new-pkgs` installs what an update needs, such as a new kernel, and never removes a package. What it
adds belongs to the system, so the manifest does not record it. Only old kernels are removed, since nothing else would.
"""

from __future__ import annotations

import os
import re
import shlex
import shutil
from typing import Any

from picluster.provision.remote.commands import CommandFailed
from picluster.provision.remote.failure import Failure
from picluster.provision.remote.lock import lock_node
from picluster.provision.remote.marks import STANDBY_MARK
from picluster.provision.remote.node import Node
from picluster.provision.remote.protocol import ControllerChannel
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


def serve(channel: ControllerChannel, node: Node, request: dict[str, Any]) -> None:
    """Handle the request `updates`, whose `action` is to `list`, `download` or `install` package updates, or to `clean` old
    kernels away. The answer has the updates that are pending afterwards."""
    with lock_node(node, request.get("who", "")):
        context = StepContext(node)
        if request["action"] == "list":
            channel.send("updates", updates=list_updates(context))
        else:
            wait_for_lock(context)
            {"download": _download_updates, "clean": _remove_old_kernels, "install": _install_updates}[request["action"]](
                context
            )
            sync_system(context)
            channel.send("updates", updates=_list_pending_updates(context))


def list_updates(context: StepContext) -> dict[str, Any]:
    """Refresh the package lists, as apt's own timer does each day, and return the pending updates. If the refresh fails,
    `stale_lists` has the reason."""
    wait_for_lock(context)
    discard_damaged_lists(context)
    try:
        _run_apt_get(context, "--error-on=any", "update")
    except Failure as failure:
        return {**_list_pending_updates(context), "stale_lists": str(failure)}
    return _list_pending_updates(context)


def _download_updates(context: StepContext) -> None:
    """Download the pending updates, after removing old kernels if space is short. Raises Failure if there is no room to
    install them.

    apt checks the room for its downloads only. dpkg would fail halfway, and could leave a node that does not boot.
    """
    if _describe_space_shortage(context):
        _remove_old_kernels(context)
    _run_apt_get(context, "--download-only", *UPGRADE)
    if shortage := _describe_space_shortage(context):
        raise Failure(f"{shortage}. Free up space there, then run this again")


def _describe_space_shortage(context: StepContext) -> str:
    """Return a message that names the root or boot file system that is too full for the pending updates, or an empty string
    if they fit."""
    node = context.node
    growth = GROWTH.search("\n".join(_run_apt_get(context, "--print-uris", *UPGRADE)))
    needed_bytes = {"/": float(growth[1].replace(",", "")) * UNITS[growth[2]] if growth else 0.0}
    names = [package["name"] for package in _list_pending_updates(context)["packages"] if package["boot"]]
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


def _remove_old_kernels(context: StepContext) -> None:
    """Purge the kernel packages that `apt-get autoremove` would remove; apt keeps the running kernel and one more. Other
    packages that it finds needless stay, since the owner may use them."""
    running_version = re.match(r"[\d.]*", context.node.read_if_possible("/proc/sys/kernel/osrelease"))
    matches = filter(None, map(KERNEL_PACKAGE.match, _run_apt_get(context, "--simulate", "autoremove")))
    if names := [match[1] for match in matches if running_version and match[2] != running_version[0]]:
        _run_apt_get(context, "purge", *names)


def _install_updates(context: StepContext) -> None:
    """Repair an interrupted dpkg, and install all pending updates. A new kernel or firmware marks the node as needing a
    reboot."""
    repair_dpkg(context)
    if any(package["boot"] for package in _list_pending_updates(context)["packages"]):
        context.node.locate(REBOOT_REQUIRED).touch()
    _run_apt_get(context, KEEP_NO_ARCHIVES, *UPGRADE)


def _list_pending_updates(context: StepContext) -> dict[str, Any]:
    """Simulate an upgrade, and return the pending and held-back packages, whether an earlier update was interrupted, and any
    reason to reboot."""
    node = context.node
    is_broken = DpkgRecords(context.node).is_broken
    lines = _run_apt_get(context, "--simulate", *(["--fix-broken"] if is_broken else []), *UPGRADE)
    packages = [
        {"name": name, "old": old or "", "new": new, "security": _is_security_update(name, old, new, source)}
        | {"boot": bool(BOOT_PACKAGES.match(name))}
        for name, old, new, source in (match.groups() for match in map(INSTALL.match, lines) if match)
    ]
    held_back = re.search(r"have been kept back:\n((?: .*\n)*)", "\n".join(lines))
    return {
        "packages": packages,
        "held_back": held_back[1].split() if held_back else [],
        "interrupted": is_broken or node.locate(STANDBY_MARK).exists(),
        "on_our_standby": node.locate(STANDBY_MARK).exists(),
        "reboot": _find_reason_to_reboot(node),
        "stale_lists": "",
    }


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
        """Keep a line of apt's output, and report it to the controller if it shows progress."""
        lines.append(line)
        if line.startswith(("Get:", "Unpacking ", "Setting up ", "Removing ")):
            context.wait(line)

    try:
        return context.node.commands.run(*APT_GET, *arguments, emit=handle_line, most_s=INSTALL_TIMEOUT_S)
    except CommandFailed as failure:
        errors = [line for line in lines if line.startswith(("E:", "dpkg: error"))] or failure.lines
        command = shlex.join(argument for argument in arguments if not argument.startswith("-"))
        raise Failure(f"apt-get {command} failed: {'; '.join(errors[:3]) or failure}") from None
