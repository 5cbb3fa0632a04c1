"""Make this node's agent reload its configuration, inventory and keys, and print any errors.

    picluster reload    apply the files in /etc/picluster without restarting the agent

If a file has an error, or a change needs a restart, the agent keeps its old settings. SIGHUP also reloads,
but prints nothing. See docs/reference/provisioning.md.
"""

from __future__ import annotations

from picluster.agent.commands.agent_access import RunDirOption, ask_local_agent
from picluster.agent.requests import Reload
from picluster.core.console.command import Command


def run(options: RunDirOption) -> int:
    """Tell the local agent to read its files again, and print a confirmation. Raises ControlError if it refuses."""
    ask_local_agent(options.run_dir, Reload())
    print("reloaded")
    return 0


COMMAND = Command(RunDirOption, run)
