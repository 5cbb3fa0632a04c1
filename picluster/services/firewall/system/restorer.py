"""Loads picluster's rules in any case, and also those of Podman and of services if these are gone.

Podman writes its rules again for each container that lacks them. While that fails, the decoy does not answer. The decoy is
an empty network that stands in for a container, behind the same rules. Its kernel answers each probe with a reset.
"""

from __future__ import annotations

import os
import sys
import threading
import time
from contextlib import suppress
from pathlib import Path

from picluster.core.portable.processes import run, run_interactively, try_program
from picluster.runtime.rules.rule_file import DECOY_ADDRESS, RULES
from picluster.runtime.rules.rule_selection import list_settings
from picluster.runtime.system.firewall.files import read_note, write_text
from picluster.runtime.system.firewall.loader import (
    MARKS,
    STATE,
    hold_lock,
    list_missing_slices,
    load_rules,
    make_state_folder,
    update_rules,
)
from picluster.services.firewall.lost_rules import (
    CONTAINER_FORMAT,
    FAILED,
    UNKNOWN,
    Container,
    confine_flush,
    has_podman_rules,
    lacks_table,
    needs_reload,
    parse_containers,
)

CONTAINER_MARK = Path("/run/picluster-container")
STEP = "/usr/local/libexec/picluster-step"
PODMAN_TIMEOUT_S = 60
LIMIT_TIME = ("timeout", "--kill-after=5", str(PODMAN_TIMEOUT_S))
"""This asks the whole process group to end before it kills, and does so even if this program has ended."""
TIMED_OUT = 124


def _restore_podman_rules() -> None:
    containers = _list_containers()
    rules = _list_rules() if containers else ""
    for container in containers:
        # A container that still runs now was neither starting nor stopping while the rules were listed.
        note = f"{STATE}/reload.{container.name}"
        if _is_running(container) and needs_reload(container, read_note(note), rules):
            print(f"restoring Podman's rules for {container.name}")
            Path(note).unlink(missing_ok=True)
            if result := _reload(container):
                write_text(note, f"{container.pid} {result}\n")


def _reload(container: Container) -> str:
    """Return the result to note, or "" if there is none."""
    if run_interactively((*LIMIT_TIME, STEP, "reload-network", container.name, container.pid)):
        return FAILED if _is_running(container) else ""
    if has_podman_rules(container, _list_rules()):
        return ""
    was_flushed_again = try_program("nft", "list", "chain", "inet", "picluster_containers", "to_containers").code
    return "" if was_flushed_again else UNKNOWN


def _list_containers() -> list[Container]:
    marks = sorted(CONTAINER_MARK.parent.glob(f"{CONTAINER_MARK.name}.*"))
    if not (names := [mark.name.partition(".")[2] for mark in marks if mark.exists()]):
        return []
    # It fails for a container that is not there yet or any more, and still prints the others.
    result = try_program(*LIMIT_TIME, "podman", "container", "inspect", f"--format={CONTAINER_FORMAT}", *names)
    if result.code == TIMED_OUT:
        print(f"Podman did not answer within {PODMAN_TIMEOUT_S} s, so its rules were not checked", file=sys.stderr)
    return parse_containers(result.output)


def _list_rules() -> str:
    return try_program("nft", "list", "table", "inet", "netavark").output + try_program("iptables-save", "-t", "nat").output


def _is_running(container: Container) -> bool:
    return os.path.exists(f"/proc/{container.pid}/ns/net")


NAMESPACE = "picluster-decoy"
INTERFACE = Path("/sys/class/net/podman-decoy")
MAC = "02:70:0a:58:7f:fe"
INNER_COMMANDS = f"""link set eth0 arp off up
address replace {DECOY_ADDRESS}/32 dev eth0
route replace default dev eth0
"""


def _make_decoy() -> None:
    name = INTERFACE.name
    if not INTERFACE.exists():
        # Docker closes the ways through its machine only if it is the one that turns forwarding on.
        while " start " in try_program("systemctl", "list-jobs", "--no-legend", "docker.service").output:
            time.sleep(1)
        try_program("ip", "netns", "delete", NAMESPACE)
        run("ip", "netns", "add", NAMESPACE)
        peer = ("peer", "eth0", "address", MAC, "netns", NAMESPACE)
        run("ip", "link", "add", name, "address", MAC, "arp", "off", "type", "veth", *peer)
    try_program("ip", "link", "set", name, "addrgenmode", "none")  # the kernel may lack IPv6
    run("ip", "link", "set", name, "up")
    run("ip", "route", "replace", DECOY_ADDRESS, "dev", name)
    run("ip", "-netns", NAMESPACE, "-batch", "-", text=INNER_COMMANDS)
    write_text("/proc/sys/net/ipv4/ip_forward", "1\n")


def _remove_decoy() -> None:
    if INTERFACE.exists():
        run("ip", "link", "delete", INTERFACE.name)
        try_program("ip", "netns", "delete", NAMESPACE)


REQUEST = "/run/picluster/mend-firewall"
RESTORED = f"{STATE}/restored"
POLL_S = 0.2
SLICES_TIMEOUT_S = 10


class _ContainerPart(threading.Thread):
    """The part that waits for Podman and Docker."""

    error: Exception | None = None

    def run(self) -> None:
        try:
            with hold_lock("restore.lock"):
                _restore_podman_rules()
                if any(line.startswith("connected ") for line in read_note(RULES).split("\n")):
                    _make_decoy()
                else:
                    _remove_decoy()
        except Exception as error:
            self.error = error


def restore_rules() -> None:
    """Raises OSError."""
    make_state_folder()
    _start_slices()
    _restore_own_rules()
    part = _ContainerPart(daemon=True)
    part.start()
    # systemd starts no other run until this one has ended.
    while part.is_alive():
        part.join(POLL_S)
        if part.is_alive() and any(map(_has_changed, (REQUEST, MARKS))):
            _restore_own_rules()
    load_rules()
    if part.error:
        raise part.error


def _start_slices() -> None:
    """Otherwise the first start of each service, which may be a takeover, would have to load the rules again."""
    if missing := list_missing_slices(read_note(RULES).split("\n")):
        try_program("timeout", str(SLICES_TIMEOUT_S), "systemctl", "start", "--job-mode=fail", "--", *missing)


def _has_changed(path: str) -> bool:
    with suppress(OSError):
        return Path(path).lstat().st_mtime_ns > Path(RESTORED).stat().st_mtime_ns
    return False


def _restore_own_rules() -> None:
    write_text(RESTORED, "")
    for setting in list_settings(update_rules(is_forced=True), "file"):
        unit, _, path = setting.partition(" ")
        _restore_service_file(unit, path)


def _restore_service_file(unit: str, path: str) -> None:
    """Load a file that a running service has loaded at its start, if one of its tables is gone."""
    text = read_note(path)
    if not lacks_table(text, run("nft", "list", "tables")):
        return
    if try_program("systemctl", "is-active", "--quiet", "--", unit).code:
        return
    print(f"loading {path} again")
    confined = confine_flush(f"{text}\n")
    sys.stderr.write(try_program("nft", "-f", path if confined is None else "/dev/stdin", text=confined).errors)
    update_rules(is_forced=True)  # the file may have removed picluster's tables in another way
