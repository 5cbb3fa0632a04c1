"""The single steps that units call as `picluster-step STEP ARGUMENT...`. Each returns an exit code."""

from __future__ import annotations

import os
import time
from collections.abc import Callable, Sequence
from contextlib import suppress

from picluster.core.portable.processes import capture, run
from picluster.core.unit_steps import UnitStep
from picluster.runtime.rules.admission import is_share_mount
from picluster.runtime.system import admission, card, logs, volumes
from picluster.runtime.system.network import inside, packet_rules
from picluster.runtime.system.notes import complain, forget_refusal, note_path, note_refusal, say, write_text


def _check_shares(*paths: str) -> int:
    """Check that the shares are mounted. Otherwise they would be empty folders on the card.

    Only the mount table counts, since a server with root_squash may not let root in. This hangs while a server is off.
    """
    for path in paths:
        with suppress(OSError):
            os.stat(f"{path}/.")  # this mounts a share that is mounted on demand
        with suppress(OSError):
            os.statvfs(path)  # unlike a file's attributes, this is never answered from a cache
        command = ["findmnt", "--noheadings", "--raw", "--output=FSTYPE,TARGET", "--target", path]
        mounts = capture(command, None).output.splitlines() if os.path.isdir(path) else []
        if not mounts or not is_share_mount(mounts[-1]):
            say(f"{path} is missing, or not on a mounted share or disk. Mount it on this node, in /etc/fstab")
            return 1
    return 0


DRAINING = "/run/picluster-drain"
Sleep = Callable[[float], None]


def drain(service: str, *ports: str, sleep: Sleep = time.sleep) -> int:
    """Have the proxy send no more requests, and wait up to ten seconds for the open connections (man 8 ss)."""
    write_text(f"{DRAINING}/{service}", "")
    sleep(1.5)  # each HAProxy asks twice a second
    for _ in range(20):
        if not capture(
            ["ss", "-Htn", "state", "established", " or ".join(f"sport = :{port}" for port in ports)], None
        ).output:
            break
        sleep(0.5)
    return 0


def _await_access_rules(service: str, confirmation: str, sleep: Sleep = time.sleep) -> int:
    """Wait for the file which says that the service's access rules are current. After a failure, systemd tries again."""
    turn = 0
    while not os.path.exists(confirmation):
        if (turn := turn + 1) > 70:
            complain("it is not known whether its access rules are current. See picluster status")
            note_refusal(service, "guards-unconfirmed")
            return 1
        sleep(0.1 if turn <= 60 and not os.path.exists(note_path(f"{service}.start")) else 0.5)
    forget_refusal(service)
    return 0


def await_handover(sleep: Sleep = time.sleep) -> int:
    """In a shutdown, wait for the agent, which ends when it has handed its addresses over."""
    if capture(["systemctl", "is-system-running"], None).output.strip() == "stopping":
        for _ in range(200):
            state = capture(["systemctl", "show", "--property=ActiveState", "picluster.service"], None).output.strip()
            if not state.endswith(("=active", "=deactivating")):
                break
            sleep(0.1)
    return 0


def _make_folders(owner: str, *paths: str) -> int:
    """Create the runtime folders of a rehearsal's copy."""
    run("mkdir", "-p", *paths)
    run("chown", owner, *paths)
    return 0


STEPS: dict[UnitStep, Callable[..., int]] = {
    UnitStep.CHECK_PERMIT: admission.check_permit,
    UnitStep.CHECK_ORDERS: admission.check_orders,
    UnitStep.CHECK_MARKERS: admission.check_markers,
    UnitStep.CHECK_FOLDERS: volumes.check_folders,
    UnitStep.CHECK_SHARES: _check_shares,
    UnitStep.PREPARE_UPDATE: admission.prepare_update,
    UnitStep.MAKE_FOLDERS: _make_folders,
    UnitStep.PREPARE_FIREWALL: packet_rules.prepare_firewall,
    UnitStep.RELOAD_NETWORK: inside.reload_network,
    UnitStep.REQUIRE_VERIFICATION: card.require_verification,
    UnitStep.TRIM_LOGS: logs.trim_logs,
    UnitStep.DRAIN: drain,
    UnitStep.AWAIT_ACCESS_RULES: _await_access_rules,
    UnitStep.AWAIT_HANDOVER: await_handover,
}


def run_step(step: UnitStep, arguments: Sequence[str]) -> int:
    return STEPS[step](*arguments)
