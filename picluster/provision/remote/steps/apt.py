"""Installs and removes the distribution's packages, with apt-get and dpkg.

A fresh node installs updates as soon as it has a network, so dpkg's lock is often held: this waits, and reports the holder.
An interrupted dpkg is repaired first. Package lists are updated if they are missing, more than a day old, or lack a package.

Only apt knows which packages it adds: before dpkg unpacks them, apt passes their list to a command (DPkg::Pre-Install-Pkgs,
man 5 apt.conf), which syncs it to a file. It is read into the manifest afterwards, or by the next run after an interruption.
`remove_packages` removes only these. It uses dpkg, which, other than apt, keeps a package that others need and removes the
rest.
"""

from __future__ import annotations

import re
import time
from collections.abc import Collection, Sequence
from typing import Any

from picluster.provision.remote.commands import CommandFailed
from picluster.provision.remote.failure import Failure
from picluster.provision.remote.manifest import Entry, private
from picluster.provision.remote.step_context import Work
from picluster.provision.remote.steps.dpkg import Packages, holder_of_lock
from picluster.provision.remote.steps.system import stamp

LOCKED_S = 600.0
LOOKING_S = 0.5
"""Between two checks of a lock."""
INSTALLING_S = 3_600.0
DAY_S = 86_400.0
INCOMING = "incoming"
LISTS = ("/var/lib/apt/lists", "/var/lib/apt/lists/partial", "/var/cache/apt/pkgcache.bin")
"""Files that change when lists are updated."""
UNKNOWN = re.compile(r"Unable to locate package (\S+)|Package '?([^\s']+)'? has no installation candidate")
NO_SUCH_PACKAGES = "no-such-packages"
"""The stamp with their names, separated by blanks."""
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


def install(work: Work, step: dict[str, Any]) -> bool:
    """The step `packages`. Raises Failure with apt's message. An unknown package is skipped and recorded in a stamp if it is
    `wished`."""
    names = [str(name) for name in step["names"]]
    wished = {str(name) for name in step.get("wished", ())}
    collect(work)
    now = Packages(work.node)
    if not _missing(now, names) and not now.broken:
        return False
    wait_for_lock(work)
    repair(work)
    missing = _missing(Packages(work.node), names)
    unknown: set[str] = set()
    try:
        if missing:
            unknown = _get_known(work, missing, wished)
    finally:
        collect(work)
    if wished:
        _remember_unknown(work, unknown, wished)
    missing = [name for name in _missing(Packages(work.node), names) if name not in unknown]
    if missing:
        raise Failure(f"apt-get reported success, but {', '.join(missing)} is not installed")
    return True


def collect(work: Work) -> None:
    """Read apt's list of new packages into the manifest, also that of an interrupted run."""
    told = work.node.state(INCOMING)
    if told.exists():
        lines = [line.split(" ") for line in told.read_text(encoding="utf-8", errors="replace").splitlines()]
        new = dict.fromkeys(fields[0] for fields in lines if fields[1:3] == ["-", "<"])
        work.manifest.add(*({"kind": "package", "name": name} for name in new))
        told.unlink()


def remove_packages(work: Work, entries: Sequence[Entry]) -> bool:
    """Purge installed packages; one that others need stays, which is reported."""
    there = _known(work, entries)
    if not there:
        return False
    wait_for_lock(work)
    failure = None
    try:
        work.node.commands.run("dpkg", "--purge", *there, emit=work.emit, most_s=INSTALLING_S)
    except CommandFailed as failed:
        failure = failed
    now = Packages(work.node)
    left = [name for name in there if name in now.known]
    if failure is not None and (not left or any(name not in now.installed for name in left)):
        raise failure
    for name in left:
        work.emit(f"the package {name} stays: others need it")
    return len(left) < len(there)


def _known(work: Work, entries: Sequence[Entry]) -> list[str]:
    known = Packages(work.node).known
    return [entry["name"] for entry in entries if entry["name"] in known]


def _missing(now: Packages, names: Collection[str]) -> list[str]:
    return [name for name in names if name not in now.installed]


def wait_for_lock(work: Work) -> None:
    """Raises Failure after a timeout, or if the controller has disconnected."""
    deadline = time.monotonic() + LOCKED_S
    told = ""
    while True:
        holder = holder_of_lock(work.node)
        if not holder:
            return
        if time.monotonic() > deadline:
            raise Failure(f"{holder} has held dpkg's lock for {LOCKED_S:.0f} s; check what it does, then run this again")
        if work.gone():
            raise Failure("the connection ended while waiting for dpkg's lock")
        if holder != told:
            work.wait(f"{holder} has dpkg's lock")
            told = holder
        time.sleep(LOOKING_S)


def repair(work: Work) -> None:
    """Complete an interrupted dpkg."""
    if not Packages(work.node).broken:
        return
    try:
        work.node.commands.run("dpkg", "--force-confold", "--configure", "-a", emit=work.emit, most_s=INSTALLING_S)
    except CommandFailed as failure:
        work.emit(f"{failure}; trying apt-get")
    if Packages(work.node).broken:
        _apt_get(work, "--fix-broken", "install")


def _get_known(work: Work, names: Sequence[str], wished: Collection[str]) -> set[str]:
    """Install all known packages; returns the unknown ones that are wished."""
    try:
        _get(work, names)
    except CommandFailed as failure:
        found = [match[1] or match[2] for line in failure.lines if (match := UNKNOWN.search(line))]
        unknown = {name for name in names if name in found}
        if not unknown:
            raise
        if needed := sorted(unknown.difference(wished)):
            raise Failure(f"{', '.join(needed)}: no such package; check the node's package sources") from None
        rest = [name for name in names if name not in unknown]
        return unknown | (_get_known(work, rest, wished) if rest else set())
    return set()


def _remember_unknown(work: Work, unknown: Collection[str], tried: Collection[str]) -> None:
    """Update the record for the packages that were tried."""
    place = work.node.state(f"stamps/{NO_SUCH_PACKAGES}")
    before = place.read_text(encoding="utf-8").split() if place.is_file() else []
    names = sorted({*(name for name in before if name not in tried), *unknown})
    if names != before:
        stamp(work, {"name": NO_SUCH_PACKAGES, "value": " ".join(names)})


def _get(work: Work, names: Sequence[str]) -> None:
    fetched = _lists_are_old(work)
    if fetched:
        _update(work)
    try:
        _apt_get(work, "install", *names)
    except CommandFailed as failure:
        if fetched or not any(sign in line for sign in STALE for line in failure.lines):
            raise
        _update(work)
        _apt_get(work, "install", *names)


def _update(work: Work) -> None:
    """One unreachable source is no failure: the packages may be in another."""
    try:
        _apt_get(work, "update")
    except CommandFailed as failure:
        work.emit(str(failure))


def _apt_get(work: Work, *words: str) -> None:
    incoming = private(work.node, "") / INCOMING
    recording = (
        f"--option=DPkg::Pre-Install-Pkgs::=dd of={incoming} oflag=append conv=notrunc,fsync status=none",
        "--option=DPkg::Tools::Options::dd::Version=2",
    )
    work.node.commands.run(*APT_GET, KEEP_NO_ARCHIVES, *recording, *words, emit=work.emit, most_s=INSTALLING_S)


def _lists_are_old(work: Work) -> bool:
    """Also true if they are missing. With a clock that is behind they seem new; then apt reports what it lacks."""
    lists = work.node.at(LISTS[0])
    if not any(True for _ in lists.glob("*_Packages*")) and not any(True for _ in lists.glob("*_InRelease")):
        return True
    found = [work.node.at(path) for path in LISTS]
    newest = max((path.stat().st_mtime for path in found if path.exists()), default=0.0)
    return time.time() - newest > DAY_S
