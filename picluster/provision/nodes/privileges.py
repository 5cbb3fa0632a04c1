"""A command runs on a node with as few rights as possible: as the login user if that is enough, otherwise as root by sudo.

`picluster up` puts the login into two groups, that of the agent and that of the journal. So commands that only read, or
send the agent a request, need no sudo password. If the groups were changed, root runs them.
What only root can read is asked through `INSPECT`, which sudo starts without a password.
"""

from __future__ import annotations

from enum import Enum

EXIT_NO_PERMISSION = 77
"""The exit code if the rights are not enough (sysexits.h: EX_NOPERM); no command here uses it."""
INSPECT = "/usr/local/libexec/picluster-inspect"
INSPECT_EXIT_OFFSET = 100
"""The number that `INSPECT` adds to its exit code, so that it cannot be mistaken for one of sudo."""


class Rights(Enum):
    """What a command needs. The value is a shell line that succeeds if the login user has that right."""

    LOGIN = "true"
    AGENT = "test -w /run/picluster/agent.sock"
    JOURNAL = "id -nG | grep -qwE 'systemd-journal|adm|root' && id -nG | grep -qwE 'picluster|root'"
    """The agent's group may read the history on the disk."""
    ROOT = "false"
