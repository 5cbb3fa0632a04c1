"""All verbs, in the order and the groups of the help."""

from __future__ import annotations

from collections.abc import Mapping

from picluster import features
from picluster.cli.feature_verbs import Verbs

__all__ = ["ANOTHER_WORD", "GROUPS", "VERBS", "module_of"]

OWN_VERBS = {
    "demo": "run virtual Pis on this machine: pull a plug, and watch the address move",
    "lab": "run virtual Pis that boot, and stay up between commands (root)",
    "new": "create a cluster: its inventory and its secrets",
    "check": "check an inventory and summarise it",
    "discover": "list all Pis on this network, each with the next command",
    "image": "download system images and write SD cards",
    "up": "set up all nodes as the inventory says; shows the plan first",
    "status": "show a running cluster's state; exit code 0 healthy, 1 degraded, 2 down",
    "services": "add services, show where they run and which node would take over; stop, start, restart, logs",
    "volumes": "show the volumes on this node and the age of their copies",
    "watch": "show the live dashboard of a running cluster",
    "events": "show the events of all agents, sorted by time",
    "availability": "show the availability of the floating addresses: outages, moves, holders",
    "doctor": "find problems on nodes and in the network, with their fixes",
    "logs": "show the agents' logs, of all nodes or some",
    "move": "move a floating address to another node",
    "standby": "let a node hold no address, but keep voting",
    "active": "end a node's standby",
    "maintenance": "leave services alone while you work on nodes",
    "run": "run a command on all nodes in parallel",
    "ssh": "log in to a node",
    "reboot": "reboot nodes, together or one at a time",
    "shutdown": "shut nodes down, so that you can unplug them",
    "power": "switch the power of nodes by plugs or PoE ports",
    "drill": "test failover by crashing a node, and measure the outage",
    "tune": "measure the shortest safe lease for your network",
    "upgrade": "upgrade picluster on the nodes, one at a time",
    "node": "add, remove or replace a node of a running cluster",
    "key": "create or rotate the cluster key",
    "forget-host": "forget a node's host key, after its card was flashed again",
    "reset": "uninstall picluster from a node",
    "inventory": "list the nodes of an inventory, also for Ansible",
    "agent": "run the daemon that holds floating addresses",
    "companion": "run the daemon for health checks, sensors, LEDs and HTTP",
    "executor": "run the daemon that starts and stops services with their addresses",
    "replicator": "run the daemon that copies the data of services to other nodes",
    "reload": "reload configuration, inventory and keys on this node",
    "docs": "show the manual",
    "completion": "print the completion script for a shell",
    "simulate": "test the failover rules under seeded faults",
}
"""The verbs with their help lines. `picluster.cli.VERB` has `add_arguments(parser)` and `run(arguments) -> int`."""
GROUPS = {
    "demo": "Try it without a Pi",
    "new": "Set up",
    "status": "Inspect",
    "move": "Operate",
    "upgrade": "Change the cluster",
    "agent": "On each node",
    "docs": "More",
}
"""The headings of the help, each before the first verb of its group."""
ANOTHER_WORD = {
    "deploy": "up",
    "install": "up",
    "apply": "up",
    "init": "new",
    "create": "new",
    "scan": "discover",
    "flash": "image",
    "list": "inventory",
    "ls": "inventory",
    "log": "logs",
    "journal": "events",
    "history": "events",
    "uptime": "availability",
    "top": "watch",
    "dashboard": "watch",
    "restart": "reboot",
    "poweroff": "shutdown",
    "halt": "shutdown",
    "exec": "run",
    "login": "ssh",
    "update": "upgrade",
    "add": "node",
    "remove": "node",
    "failover": "move",
    "validate": "check",
    "uninstall": "reset",
}
"""Names that other programs use for these verbs."""


def _all_verbs() -> tuple[Mapping[str, str], Mapping[str, str]]:
    """The help line and the package of each verb."""
    found, packages = list(OWN_VERBS.items()), dict.fromkeys(OWN_VERBS, "picluster.cli")
    for package, part in features.named_parts("verbs", Verbs):
        place = [verb for verb, _ in found].index(part.after) + 1
        found[place:place] = part.lines.items()
        packages |= dict.fromkeys(part.lines, package)
    return dict(found), packages


VERBS, PACKAGES = _all_verbs()


def module_of(verb: str) -> str:
    return f"{PACKAGES[verb]}.{verb.replace('-', '_')}"
