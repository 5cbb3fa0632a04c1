"""Make this node's agent reload its configuration, inventory and keys, and print any errors.

If a file has an error, or a change needs a restart, the agent keeps its old settings. SIGHUP also reloads,
but prints nothing.
"""

from __future__ import annotations

import argparse

from picluster.agent.commands.agent_commands import add_run_dir, request_agent
from picluster.agent.requests import Reload


def add_arguments(parser: argparse.ArgumentParser) -> None:
    add_run_dir(parser)


def run(arguments: argparse.Namespace) -> int:
    request_agent(arguments, **Reload())
    print("reloaded")
    return 0
