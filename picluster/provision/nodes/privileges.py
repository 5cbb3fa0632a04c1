"""Runs a command on a node with as few rights as possible: as the login user if that is enough, otherwise as root by sudo.

`picluster up` puts the login into two groups, that of the agent and that of the journal. So commands that only read, or
send the agent a request, need no sudo password. On nodes of 0.1.0, or if the groups were changed, root runs them.
"""

from __future__ import annotations

from collections.abc import Callable

from picluster.provision.nodes.shell import Shell

__all__ = ["COMMANDS_AGENT", "READS_JOURNAL", "run_with_rights"]

COMMANDS_AGENT = "test -w /run/picluster/agent.sock"
READS_JOURNAL = "id -nG | grep -qwE 'systemd-journal|adm|root' && id -nG | grep -qwE 'picluster|root'"
"""The agent's group may read the history on the disk."""
NOT_ENOUGH = 77
"""The exit code if the rights are not enough (sysexits.h: EX_NOPERM); no command here uses it."""


def run_with_rights(
    shell: Shell, command: str, tell: Callable[[str], None], enough: str, *, timeout_s: float | None = None
) -> int:
    """Run a shell line; `enough` is one that succeeds if the login user may run it. Returns and raises as `Shell.run`.

    The user's login shell runs both, so they have to work in bash, zsh and fish.
    """
    code = shell.run(f"{enough} || exit {NOT_ENOUGH}; {command}", tell, timeout_s=timeout_s)
    return shell.run(command, tell, root=True, timeout_s=timeout_s) if code == NOT_ENOUGH else code
