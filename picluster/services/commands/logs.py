"""Show the log of an app or service, or those of the agents.

    picluster logs immich       an app or service, from the node that runs it
    picluster logs              the agents of all nodes; name nodes for only these

For other entries of the journals: `picluster run --root -- journalctl …`.
"""

from __future__ import annotations

import argparse

from picluster.inventory.apps import services_named
from picluster.monitoring.commands import logs as agent_logs
from picluster.provision.commands.chosen_nodes import opened
from picluster.services.commands.services import show_logs

add_arguments = agent_logs.add_arguments


def run(arguments: argparse.Namespace) -> int:
    _, inventory = opened(arguments)
    name = arguments.nodes[0] if len(arguments.nodes) == 1 else ""
    if name and inventory.node(name) is None and services_named(inventory, name):
        return show_logs(argparse.Namespace(**vars(arguments), service=name))
    return agent_logs.run(arguments)
