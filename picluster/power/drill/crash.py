"""The requests that crash a node in a drill.

The kernel reboots at once by its `b` key (Documentation/admin-guide/sysrq.rst): no service is stopped, nothing is
unmounted, and no peer is notified. Root may write to /proc/sysrq-trigger whatever kernel.sysrq is set to, which limits
keyboards only. A kernel without these keys reboots by the system call, which at least shuts drivers down (man 2 reboot).
Before either, written files are synced to the card, since the drill does not test file systems.
"""

from __future__ import annotations

import shlex
from collections.abc import Sequence

from picluster.errors import ProvisionError
from picluster.provision.nodes.privileges import Rights
from picluster.provision.nodes.requests import CommandRequest, Reply

SYNC = "timeout 10 sync"
CUT_DELAY_S = 0.3


def build_crash_command(trigger: str, reboot: Sequence[str]) -> str:
    """Return a shell command that crashes a node by writing `b` to the trigger, or runs `reboot` if that fails.

    It outlives the connection, which is closed before the node reboots: so the controller does not wait on a dead one."""
    script = f'sleep {CUT_DELAY_S}; test -e "$0" && echo b >"$0" || "$@"'
    return f"{SYNC}; setsid --fork sh -c {shlex.quote(script)} {shlex.join([trigger, *reboot])} </dev/null >/dev/null 2>&1"


CUT = build_crash_command("/proc/sysrq-trigger", ("systemctl", "reboot", "--force", "--force"))
CUT_S = 30.0


class SyncFiles(CommandRequest[int]):
    """Write all files to the card. The answer is the exit code, since a slow card is no reason to end a drill."""

    rights = Rights.ROOT
    timeout_s = CUT_S

    def command(self) -> str:
        return SYNC

    def read(self, reply: Reply) -> int:
        return reply.code


class CrashNode(CommandRequest[None]):
    """Have the kernel reboot in a moment, without stopping anything."""

    rights = Rights.ROOT
    timeout_s = CUT_S
    node: str

    def command(self) -> str:
        return CUT

    def read(self, reply: Reply) -> None:
        if reply.code:
            raise ProvisionError(f"could not crash {self.node}: {' '.join(reply.lines) or reply.problem}")
