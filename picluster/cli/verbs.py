"""All verbs, in the order and the groups of the help."""

from __future__ import annotations

from collections.abc import Mapping

VERBS = {
    "demo": "run virtual Pis on this machine: pull a plug, and watch the address move",
    "lab": "run virtual Pis that boot, and stay up between commands (root)",
    "new": "create a cluster: its inventory and its secrets",
    "check": "check an inventory and summarise it",
    "discover": "list all Pis on this network, each with the next command",
    "image": "download system images and write SD cards",
    "up": "set up all nodes as the inventory says; shows the plan first",
    "notify": "get a message on your phone when something fails",
    "services": "add, list, update and remove containers, Compose apps and other services",
    "edit": "edit a file in a service's volume, on whichever node has the data",
    "volumes": "show the volumes and the age of their copies",
    "certificates": "list the certificates of your sites; write the root certificate for phones",
    "vpn": "list, add or remove the devices that may connect from outside",
    "backup": "back up the data of services, and list the versions",
    "restore": "restore a service's data from a backup",
    "recover": "bring the cluster back after Pis, cards or this computer were lost",
    "rehearse": "test a restore without touching the running service",
    "status": "show a running cluster's state; exit code 0 healthy, 1 degraded, 2 down",
    "watch": "show the live dashboard of a running cluster",
    "events": "show the events of all agents, sorted by time",
    "availability": "show the availability of the floating addresses: outages, moves, holders",
    "doctor": "find problems on nodes and in the network, with their fixes",
    "logs": "show the log of an app or service, or those of the agents",
    "lights": "explain the status LEDs, or show how each board is lit",
    "identify": "make a board's LEDs blink so that you can find it",
    "move": "move a floating address to another node",
    "standby": "let a node hold no address, but keep voting",
    "active": "end a node's standby",
    "maintenance": "leave services alone while you work on nodes",
    "run": "run a command on all nodes in parallel",
    "spread": "run a command for many files on the cores of all nodes",
    "ssh": "log in to a node",
    "reboot": "reboot nodes, together or one at a time",
    "shutdown": "shut nodes down, so that you can unplug them",
    "power": "switch the power of nodes by plugs or PoE ports",
    "drill": "test failover by crashing a node, and measure the outage",
    "tune": "measure the shortest safe lease for your network",
    "upgrade": "upgrade picluster on the nodes, one at a time",
    "system-update": "install Debian's updates on the nodes, one at a time",
    "node": "add, remove or replace a node of a running cluster",
    "key": "create or rotate the cluster key",
    "forget-host": "forget a node's host key, after its card was flashed again",
    "reset": "uninstall picluster from a node",
    "inventory": "list the nodes of an inventory, also for Ansible",
    "agent": "run the daemon that holds floating addresses",
    "companion": "run the daemon for health checks, sensors, LEDs and HTTP",
    "executor": "run the daemon that starts and stops services with their addresses",
    "replicator": "run the daemon that copies the data of services to other nodes",
    "notifier": "run the daemon that sends notifications",
    "reload": "reload configuration, inventory and keys on this node",
    "docs": "show the manual",
    "completion": "print the completion script for a shell",
    "simulate": "test the failover rules under seeded faults",
}
"""The verbs with their help lines."""
COMPOSE_WORDS = ("ps", "start", "stop", "restart", "exec", "update", "rollback")
"""Parts of `services` that work without that word."""
EVERYDAY = {
    "demo": "try it on virtual Pis: pull a plug, and watch",
    "new": "create a cluster",
    "image": "write an SD card",
    "services": "add, update and remove containers and Compose apps",
    "up": "set up the Pis, or apply your changes; shows the plan first",
    "notify": "get a message on your phone when something fails",
    "drill": "crash a Pi on purpose, and measure the outage",
    "status": "show whether all is well; `watch` is the live dashboard",
    "logs": "show the log of an app or a Pi",
    "doctor": "find problems and their fixes; --report for a bug report",
    "backup": "back up the data of your apps",
    "restore": "restore an app's data from a backup",
    "recover": "get everything back after Pis or this computer were lost",
    "system-update": "install Debian's updates, one Pi at a time",
    "node": "add, remove or replace a Pi",
}
"""The verbs of `picluster --help`, which has to fit one screen."""
PACKAGES = {
    "agent": ("agent", "companion", "reload"),
    "backup": ("backup", "restore", "rehearse"),
    "cards": ("image",),
    "controller": (
        *("new", "up", "upgrade", "node", "key", "reset", "inventory", "tune", "move", "standby", "active"),
        *("vpn", "recover", "services"),
    ),
    "dashboard": ("status", "watch"),
    "discovery": ("discover",),
    "inventory": ("check",),
    "jobs": ("spread",),
    "lab": ("demo", "lab", "simulate"),
    "lights": ("lights", "identify"),
    "monitoring": ("doctor", "events", "availability"),
    "notifications": ("notify", "notifier"),
    "power": ("power", "reboot", "shutdown", "drill", "system-update"),
    "provision": ("run", "ssh", "forget-host"),
    "services": ("logs", "edit", "maintenance", "executor"),
    "sites": ("certificates",),
    "volumes": ("volumes", "replicator"),
}
"""The verbs in `picluster.PACKAGE.commands`; the others are in `picluster.cli`."""
GROUPS = {
    "demo": "Try it without a Pi",
    "new": "Set up",
    "services": "Apps and their data",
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
    "poweroff": "shutdown",
    "halt": "shutdown",
    "login": "ssh",
    "apt": "system-update",
    "add": "services add or picluster node add",
    **dict.fromkeys(("remove", "rm"), "services remove"),
    **dict.fromkeys(("down", "kill", "pause"), "stop"),
    **dict.fromkeys(("unpause", "resume"), "start"),
    **dict.fromkeys(("pull", "images"), "update"),
    **dict.fromkeys(("attach", "shell", "sh", "bash"), "exec"),
    **dict.fromkeys(("port", "inspect", "apps", "compose", "docker"), "ps"),
    **dict.fromkeys(("build", "push", "scale", "wait"), "docs compose"),
    "config": "check --expand",
    "cp": "services copy or picluster edit",
    "stats": "watch",
    "failover": "move",
    "validate": "check",
    "uninstall": "reset",
    "alerts": "notify",
    "notifications": "notify",
}
"""Names that other programs use for these verbs."""


def only_looks(verb: str, arguments: Mapping[str, object]) -> bool:
    """Whether the command installs no inventory, so that a mistake in that must not stop it."""
    if verb == "services" and arguments.get("do") in COMPOSE_WORDS:
        return True
    if verb in ("services", "notify", "vpn", "volumes"):
        return arguments.get("do") in (None, "logs", "show")
    looking = ("status", "watch", "logs", "events", "availability", "discover", "ssh", "doctor")
    return verb in looking or (verb, True) in (("backup", arguments.get("list")), ("drill", arguments.get("history")))


def module_of(verb: str) -> str:
    """The verb's module, which has `add_arguments(parser)` and `run(arguments) -> int`."""
    package = next((f"{name}.commands" for name, verbs in PACKAGES.items() if verb in verbs), "cli")
    return f"picluster.{package}.{verb.replace('-', '_')}"
