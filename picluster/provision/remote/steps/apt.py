"""Installs and removes the distribution's packages, with apt-get and dpkg.

A fresh node installs updates as soon as it has a network, so dpkg's lock is often held: this waits, and reports the holder.
An interrupted dpkg is repaired first. Package lists are updated if they are missing, damaged, over a day old, or lack a
package.

Only apt knows which packages it adds: before dpkg unpacks them, apt passes their list to a command (DPkg::Pre-Install-Pkgs,
man 5 apt.conf), which syncs it to a file. It is read into the manifest afterwards, or by the next run after an interruption.
`remove_packages` removes only these. It uses dpkg, which, other than apt, keeps a package that others need and removes the
rest.
"""

from __future__ import annotations

import re
import time
from collections.abc import Collection, Sequence

from picluster.core.frozen import frozen_dataclass
from picluster.provision.remote.card.damage import is_blank
from picluster.provision.remote.commands import CommandFailed
from picluster.provision.remote.failure import Failure
from picluster.provision.remote.manifest import Entry, ensure_state_directory
from picluster.provision.remote.step_context import StepContext
from picluster.provision.remote.steps.dpkg import DpkgRecords, describe_dpkg_lock_holder, list_packages_to_reinstall
from picluster.provision.remote.steps.system import WriteStamp
from picluster.provision.steps import Step

LOCK_TIMEOUT_S = 600.0
LOCK_POLL_S = 0.5
"""The seconds between two checks of dpkg's lock."""
INSTALL_TIMEOUT_S = 3_600.0
DAY_S = 86_400.0
INCOMING = "incoming"
SYSTEM_FOLDERS = ("/", "/var", "/boot", "/boot/firmware")
LISTS = ("/var/lib/apt/lists", "/var/lib/apt/lists/partial", "/var/cache/apt/pkgcache.bin")
"""Files that change when lists are updated."""
UNKNOWN = re.compile(r"Unable to locate package (\S+)|Package '?([^\s']+)'? has no installation candidate")
NO_SUCH_PACKAGES = "no-such-packages"
"""The stamp with the names of the packages that apt did not know, separated by spaces."""
STALE = ("Unable to locate", "no installation candidate", "404", "Failed to fetch", "Unable to fetch")
"""Messages of apt after which updated lists may help."""
OPTIONS = (
    "Dpkg::Use-Pty=0",
    "Dpkg::Options::=--force-confdef",
    "Dpkg::Options::=--force-confold",
    # Another program may take the lock between the check and apt's start.
    "DPkg::Lock::Timeout=60",
    "Acquire::Retries=2",
    "Acquire::http::Timeout=30",
    "Acquire::https::Timeout=30",
)
KEEP_NO_ARCHIVES = "--option=APT::Keep-Downloaded-Packages=false"
APT_GET = ("apt-get", "--yes", "--quiet", "--no-install-recommends", *(f"--option={option}" for option in OPTIONS))


@frozen_dataclass
class InstallPackages(Step):
    """Install the distribution's missing packages, after repairing an interrupted dpkg. Fails with apt's message."""

    names: tuple[str, ...]
    wished: tuple[str, ...] = ()
    """Packages that are skipped, and recorded in a stamp, if they do not exist."""

    def apply(self, context: StepContext) -> bool:
        optional = set(self.wished)
        record_new_packages(context)
        packages = DpkgRecords(context.node)
        if not _select_missing_packages(packages, self.names) and not packages.is_broken:
            return False
        wait_for_lock(context)
        repair_dpkg(context)
        missing = _select_missing_packages(DpkgRecords(context.node), self.names)
        unknown: set[str] = set()
        try:
            if missing:
                unknown = _install_available(context, missing, optional)
        finally:
            record_new_packages(context)
        if optional:
            _record_unknown_packages(context, unknown, optional)
        missing = [name for name in _select_missing_packages(DpkgRecords(context.node), self.names) if name not in unknown]
        if missing:
            raise Failure(f"apt-get reported success, but {', '.join(missing)} is not installed")
        sync_system(context)
        return True


def sync_system(context: StepContext) -> None:
    """Write the system's file systems to the card. dpkg syncs the packages' files, but not what their scripts write, such as
    an initramfs. A plain `sync` would also wait for every volume and share."""
    folders = [folder for folder in map(context.node.locate, SYSTEM_FOLDERS) if folder.exists()]
    context.node.commands.run("sync", "--file-system", *map(str, folders), most_s=INSTALL_TIMEOUT_S)


def record_new_packages(context: StepContext) -> None:
    """Move apt's list of newly installed packages into the manifest, also the list of an interrupted run."""
    list_file = context.node.state_path(INCOMING)
    if list_file.exists():
        lines = [line.split(" ") for line in list_file.read_text(encoding="utf-8", errors="replace").splitlines()]
        names = dict.fromkeys(fields[0] for fields in lines if fields[1:3] == ["-", "<"])
        context.manifest.add(*({"kind": "package", "name": name} for name in names))
        list_file.unlink()


def remove_packages(context: StepContext, entries: Sequence[Entry]) -> bool:
    """Purge the packages of these manifest entries, and return whether any was removed. One that others need stays, which is
    reported."""
    present_names = _select_present_packages(context, entries)
    if not present_names:
        return False
    wait_for_lock(context)
    failure = None
    try:
        context.node.commands.run("dpkg", "--purge", *present_names, emit=context.emit, most_s=INSTALL_TIMEOUT_S)
    except CommandFailed as error:
        failure = error
    packages = DpkgRecords(context.node)
    remaining_names = [name for name in present_names if name in packages.present_names]
    if failure is not None and (not remaining_names or any(name not in packages.installed for name in remaining_names)):
        raise failure
    for name in remaining_names:
        context.emit(f"keeping the package {name}: other packages need it")
    sync_system(context)
    return len(remaining_names) < len(present_names)


def _select_present_packages(context: StepContext, entries: Sequence[Entry]) -> list[str]:
    """Return the names of those entries' packages that still have files on the node."""
    present_names = DpkgRecords(context.node).present_names
    return [entry["name"] for entry in entries if entry["name"] in present_names]


def _select_missing_packages(packages: DpkgRecords, names: Collection[str]) -> list[str]:
    return [name for name in names if name not in packages.installed]


def wait_for_lock(context: StepContext) -> None:
    """Wait until no program holds a lock of dpkg or apt, and report the holder meanwhile. Raises Failure after a timeout, or
    if the controller has disconnected."""
    deadline = time.monotonic() + LOCK_TIMEOUT_S
    reported_holder = ""
    while True:
        holder = describe_dpkg_lock_holder(context.node)
        if not holder:
            return
        if time.monotonic() > deadline:
            raise Failure(
                f"{holder} has held dpkg's lock for {LOCK_TIMEOUT_S:.0f} s; check what it is doing, then run this again"
            )
        if context.node.controller.is_disconnected():
            raise Failure("the connection ended while waiting for dpkg's lock")
        if holder != reported_holder:
            context.wait(f"{holder} holds dpkg's lock")
            reported_holder = holder
        time.sleep(LOCK_POLL_S)


def repair_dpkg(context: StepContext) -> None:
    """Complete an interrupted run of dpkg, if there was one.

    dpkg alone can succeed and leave dependencies unmet, such as a new library beside the old version of its program. Neither
    it nor `apt-get --fix-broken` unpacks a package again whose unpacking was interrupted.
    """
    if not DpkgRecords(context.node).is_broken:
        return
    try:
        context.node.commands.run(
            "dpkg", "--force-confold", "--configure", "-a", emit=context.emit, most_s=INSTALL_TIMEOUT_S
        )
    except CommandFailed as failure:
        context.emit(f"{failure}; trying apt-get")
    _update_lists_if_needed(context)
    if names := list_packages_to_reinstall(context.node):
        # When apt-get is given names, it fixes no other package's dependencies, so those packages are named too.
        plan = context.node.commands.run(*APT_GET, "--simulate", "--fix-broken", "install")
        names += [line.split()[1] for line in plan if line.startswith("Inst ")]
        _run_apt_get(context, "--reinstall", "install", *names)
    may_remove = DpkgRecords(context.node).is_broken  # the interrupted run may have been a removal
    _run_apt_get(context, "--fix-broken", *([] if may_remove else ["--no-remove"]), "install")


def discard_damaged_lists(context: StepContext) -> bool:
    """Delete the package lists that a power cut has emptied or filled with zeros, and return whether there were any.

    apt does not sync its lists, and `apt-get update` keeps a damaged one until the server has a newer one.
    """
    damaged = [file for file in context.node.locate(LISTS[0]).glob("*_*") if file.is_file() and is_blank(file)]
    for file in damaged:
        file.unlink()
    return bool(damaged)


def _install_available(context: StepContext, names: Sequence[str], optional: Collection[str]) -> set[str]:
    """Install the packages that apt knows, and return the optional ones that it does not know. Raises Failure if a required
    one is unknown."""
    try:
        _install_with_fresh_lists(context, names)
    except CommandFailed as failure:
        reported_names = [match[1] or match[2] for line in failure.lines if (match := UNKNOWN.search(line))]
        unknown = {name for name in names if name in reported_names}
        if not unknown:
            raise
        if required := sorted(unknown.difference(optional)):
            raise Failure(f"{', '.join(required)}: no such package; check the node's package sources") from None
        remaining_names = [name for name in names if name not in unknown]
        return unknown | (_install_available(context, remaining_names, optional) if remaining_names else set())
    return set()


def _record_unknown_packages(context: StepContext, unknown: Collection[str], tried: Collection[str]) -> None:
    """Update the stamp that lists the packages that apt does not know: of those that were `tried`, only the `unknown` ones
    are listed."""
    stamp_file = context.node.state_path(f"stamps/{NO_SUCH_PACKAGES}")
    before = stamp_file.read_text(encoding="utf-8").split() if stamp_file.is_file() else []
    names = sorted({*(name for name in before if name not in tried), *unknown})
    if names != before:
        WriteStamp(NO_SUCH_PACKAGES, " ".join(names)).apply(context)


def _install_with_fresh_lists(context: StepContext, names: Sequence[str]) -> None:
    """Install packages with apt-get. The package lists are updated first if they are damaged or old, or for a second
    attempt if apt's error suggests it."""
    updates_first = _update_lists_if_needed(context)
    try:
        _run_apt_get(context, "install", *names)
    except CommandFailed as failure:
        if updates_first or not any(message in line for message in STALE for line in failure.lines):
            raise
        _update_package_lists(context)
        _run_apt_get(context, "install", *names)


def _update_lists_if_needed(context: StepContext) -> bool:
    """Update the package lists if they are damaged or old, and return whether they were."""
    is_needed = discard_damaged_lists(context) or _are_lists_old(context)
    if is_needed:
        _update_package_lists(context)
    return is_needed


def _update_package_lists(context: StepContext) -> None:
    """Run `apt-get update`. A failure is only reported, since the packages may be in another source than the unreachable
    one."""
    try:
        _run_apt_get(context, "update")
    except CommandFailed as failure:
        context.emit(str(failure))


def _run_apt_get(context: StepContext, *arguments: str) -> None:
    """Run apt-get with a hook that lists the packages that it installs, for the manifest. Raises CommandFailed."""
    incoming = ensure_state_directory(context.node, "") / INCOMING
    recording = (
        f"--option=DPkg::Pre-Install-Pkgs::=dd of={incoming} oflag=append conv=notrunc,fsync status=none",
        "--option=DPkg::Tools::Options::dd::Version=2",
    )
    context.node.commands.run(
        *APT_GET, KEEP_NO_ARCHIVES, *recording, *arguments, emit=context.emit, most_s=INSTALL_TIMEOUT_S
    )


def _are_lists_old(context: StepContext) -> bool:
    """Return whether apt's package lists are missing or more than a day old. With a clock that is behind they seem new; then
    apt reports what it lacks."""
    lists = context.node.locate(LISTS[0])
    if not any(True for _ in lists.glob("*_Packages*")) and not any(True for _ in lists.glob("*_InRelease")):
        return True
    paths = [context.node.locate(path) for path in LISTS]
    newest = max((path.stat().st_mtime for path in paths if path.exists()), default=0.0)
    return time.time() - newest > DAY_S
