"""Has Podman write its rules again for each container that lacks them. While that fails, the decoy does not answer."""

from __future__ import annotations

import os
import sys
from pathlib import Path

from picluster.core.portable.processes import run_interactively, try_program
from picluster.runtime.system.firewall.files import read_note, write_text
from picluster.runtime.system.firewall.loader import STATE
from picluster.services.firewall.lost_rules import (
    CONTAINER_FORMAT,
    FAILED,
    UNKNOWN,
    Container,
    has_podman_rules,
    needs_reload,
    parse_containers,
)

CONTAINER_MARK = Path("/run/picluster-container")
STEP = "/usr/local/libexec/picluster-step"
PODMAN_TIMEOUT_S = 60
LIMIT_TIME = ("timeout", "--kill-after=5", str(PODMAN_TIMEOUT_S))
"""This asks the whole process group to end before it kills, and does so even if this program has ended."""
TIMED_OUT = 124


def restore_podman_rules() -> None:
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
