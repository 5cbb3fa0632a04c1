"""Gives the kernel this node's packet rules, all in one transaction. Each start of a container calls this.

The rules tell by the slices of services whose socket a packet belongs to. nft turns the path of a control group into its
number when it loads a rule. So the group has to exist by then, and a new group with the same path needs another load.
"""

from __future__ import annotations

import fcntl
import os
from collections.abc import Iterable, Iterator
from contextlib import contextmanager, suppress

from picluster.runtime.rules.rule_file import NODE_ADDRESSES, RULES
from picluster.runtime.rules.rule_selection import Circumstances, have_settings_changed, list_settings, select_commands
from picluster.runtime.system.firewall.files import list_folder, read_note, read_text, write_text

ROOT = "/sys/fs/cgroup"
"""The paths in nft's rules start here."""
MOUNTS = ("", "unified/")
"""Where version 2 is: alone, or beside version 1."""
PARENT = "picluster.slice"


def _find_slices() -> dict[str, str] | None:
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
    if (present := _find_slices()) is None:
        return []
    return sorted({line.split(" ")[1] for line in rule_lines if line.startswith("slice picluster-")} - present.keys())


STATE = "/run/picluster-firewall"
"""It has the `loaded` commands, and for a container the rules for its private `ports.NAME` and the result of a
`reload.NAME`."""
MARKS = "/var/lib/picluster-orders/service-orders"
LINKS_STATE = "/run/picluster-links"
SOURCE_SUFFIX = ".on-node"
UNITS = "/run/systemd/units"
INVOCATION = "invocation:container-"
"""systemd has this link while a container's unit is up. A unit that was killed has left its notes behind."""
INTERFACES = "/sys/class/net"


def load_rules() -> None:
    """Load the rules if they have changed since the last time. Otherwise no program is started. Raises OSError."""
    update_rules(is_forced=False)


def update_rules(*, is_forced: bool) -> list[str]:
    """Return the commands that are loaded afterwards. `is_forced` also replaces rules that seem to be there."""
    with hold_lock("load.lock"):
        text = read_note(f"{STATE}/loaded")
        loaded = text.split("\n") if text else []
        # systemd misses a change of the marks while this runs.
        while (wanted := _list_wanted_commands()) != loaded or is_forced:
            _apply(loaded, wanted, is_forced=is_forced)
            write_text(f"{STATE}/loaded", "\n".join(wanted) + "\n")
            loaded = wanted
            is_forced = False
    return loaded


def make_state_folder() -> None:
    if not os.path.isdir(STATE):
        os.makedirs(STATE, 0o755, exist_ok=True)
        os.chmod(STATE, 0o755)  # noqa: S103  regardless of the umask


@contextmanager
def hold_lock(name: str) -> Iterator[None]:
    """Wait for the lock on this file in the state folder."""
    make_state_folder()
    descriptor = os.open(f"{STATE}/{name}", os.O_WRONLY | os.O_CREAT, 0o644)
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX)
        yield
    finally:
        os.close(descriptor)


def _list_wanted_commands() -> list[str]:
    links = (name for name in list_folder(UNITS) if name.startswith(INVOCATION) and name.endswith(".service"))
    running = [link.removeprefix(INVOCATION).removesuffix(".service") for link in links]
    notes = set(os.listdir(STATE))
    linked = set(list_folder(LINKS_STATE))
    circumstances = Circumstances(
        marks=read_note(MARKS).split("\n"),
        sources={
            name: read_note(f"{LINKS_STATE}/{name}{SOURCE_SUFFIX}").partition("\n")[0]
            for name in running
            if name + SOURCE_SUFFIX in linked
        },
        interfaces=list_folder(INTERFACES),
        is_cut_off=any(
            read_note(f"{STATE}/reload.{name}").endswith(" failed") for name in running if f"reload.{name}" in notes
        ),
        slices=_find_slices(),
        heard=read_note(NODE_ADDRESSES).split("\n"),
    )
    files = [RULES, *(f"{STATE}/ports.{name}" for name in running if f"ports.{name}" in notes)]
    lines = "\n".join(map(read_text, files)).split("\n")
    return [command for command in select_commands(lines, circumstances) if command]


def _apply(loaded: list[str], wanted: list[str], *, is_forced: bool) -> None:
    # Most loads start no program, and need not wait for this import.
    from picluster.runtime.system.firewall.kernel_rules import pass_forward_filters, replace_rules, reserve_ports  # noqa: PLC0415

    replace_rules(wanted)
    if is_forced or have_settings_changed(loaded, wanted):
        pass_forward_filters(list_settings(loaded, "forward"), list_settings(wanted, "forward"))
        reserve_ports(list_settings(wanted, "reserve"), f"{STATE}/reserved")
