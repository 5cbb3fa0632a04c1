"""The waits in the units of the reverse proxy, its backends and the VPN. Each returns an exit code."""

from __future__ import annotations

import os
import time
from collections.abc import Callable

from picluster.core.portable.processes import capture
from picluster.runtime.system.notes import complain, forget_refusal, note_path, note_refusal, write_text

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


def await_access_rules(service: str, confirmation: str, sleep: Sleep = time.sleep) -> int:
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
