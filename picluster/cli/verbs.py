"""All verbs, in the order and the groups of the help, and the lists of them that `picluster help` prints."""

from __future__ import annotations

from collections.abc import Mapping
from itertools import islice

from picluster.core.texts.layout import format_table

VERBS = {
    "demo": "run virtual Pis: unplug one and watch another take over",
    "lab": "boot virtual Pis that stay up between commands (needs root)",
    "new": "create a cluster: its inventory and its secrets",
    "check": "check an inventory and summarise it",
    "discover": "list the Pis on this network and the next step for each",
    "image": "download system images and write SD cards",
    "up": "apply the inventory to all nodes; shows the plan first",
    "notify": "get a message on your phone when something fails",
    "services": "add, update and remove Compose apps, containers and services",
    "edit": "edit a file in a service's volume, on the node that has it",
    "volumes": "show the volumes and the age of their copies",
    "certificates": "list your sites' certificates; export the root certificate",
    "vpn": "list, add or remove the devices that may connect from outside",
    "backup": "back up service data, or list the backups",
    "restore": "restore a service's data from a backup",
    "recover": "recover the cluster after losing Pis, cards or your computer",
    "rehearse": "test a backup (`services rehearse` tests a failover)",
    "status": "show the state; exit code 0 healthy, 1 degraded, 2 down",
    "watch": "show the live dashboard of a running cluster",
    "events": "show events from all agents, sorted by time",
    "availability": "show the outages, moves and holders of the floating addresses",
    "doctor": "diagnose node and network problems and suggest fixes",
    "logs": "show the logs of an app, a service or the agents",
    "lights": "explain the status LEDs, or show each board's LEDs",
    "identify": "make a board's LEDs blink so that you can find it",
    "move": "move a floating address to another node",
    "standby": "move addresses off a node; it keeps voting",
    "active": "end a node's standby",
    "maintenance": "leave services alone while you work on nodes",
    "run": "run a command on all nodes in parallel",
    "spread": "process many files in parallel across all nodes",
    "ssh": "log in to a node",
    "reboot": "reboot nodes, together or one at a time",
    "shutdown": "shut down nodes so that you can unplug them",
    "power": "turn nodes on and off with a smart plug or PoE",
    "drill": "crash a node to test failover and measure the outage",
    "tune": "measure the shortest safe lease for your network",
    "upgrade": "upgrade picluster on the nodes, one at a time",
    "system-update": "install Debian's updates on the nodes, one at a time",
    "nightly": "let the Pis install updates and test backups every night",
    "node": "add, remove or replace a node of a running cluster",
    "float": "let your old Docker machine's address float, or give it back",
    "key": "create or rotate the cluster key",
    "forget-host": "forget a node's host key after reflashing its card",
    "reset": "uninstall picluster from a node",
    "inventory": "list the inventory's nodes, or export to Ansible",
    "docs": "show the manual",
    "completion": "print the completion script for a shell",
    "simulate": "test the failover rules under seeded faults",
    "agent": "run the daemon that holds floating addresses",
    "companion": "run the daemon for health checks, sensors, LEDs and HTTP",
    "executor": "run the daemon that starts and stops services",
    "replicator": "run the daemon that copies service data to other nodes",
    "notifier": "run the daemon that sends notifications",
    "reload": "reload configuration, inventory and keys on this node",
}
"""The verbs with their help lines."""
COMPOSE_WORDS = {
    "ps": "list your apps and where they run",
    "start": "start an app that was stopped",
    "stop": "stop an app and keep it stopped",
    "restart": "restart an app",
    "exec": "run a command or a shell in an app's container",
    "cp": "copy files to or from an app's container",
    "update": "look for newer images of your apps; `up` installs them",
    "rollback": "undo an app's last update, with or without data",
}
"""Parts of `services` that work without that word, with their help lines."""
EVERYDAY = {
    "Set up": {
        "demo": "try it on virtual Pis: pull a plug and watch",
        "new, image": "create a cluster; write its SD cards",
        "services": "add and remove containers and Compose apps",
        "up": "set up the Pis, or apply your changes; asks first",
        "notify, drill": "get alerts on your phone; crash a Pi as a test",
    },
    "Every day": {
        "status, watch": "show the cluster's health; open the live dashboard",
        "ps, logs": "list your apps; show the log of an app or a Pi",
        "stop, start, restart": "stop an app, start it again, or both",
        "exec, cp": "run a command in a container; copy files in or out",
        "update, rollback": "look for newer images; undo an app's last update",
        "system-update": "install Debian's updates; `nightly` does it for you",
        "backup, restore": "back up or restore your apps' data",
    },
    "When something is wrong": {
        "doctor": "find problems and fixes; --report for a bug report",
        "node": "replace, add or remove a Pi",
        "recover": "recover after losing Pis or this computer",
    },
}
"""The sections of `picluster --help`, which has to fit one screen."""
PACKAGES = {
    "agent": ("agent", "companion", "reload"),
    "backup": ("backup", "restore", "rehearse"),
    "cards": ("image",),
    "controller": (
        *("new", "up", "upgrade", "node", "key", "reset", "inventory", "tune", "move", "standby", "active"),
        *("vpn", "recover", "services", "float"),
    ),
    "dashboard": ("status",),
    "discovery": ("discover",),
    "inventory": ("check",),
    "jobs": ("spread",),
    "lab": ("demo", "lab", "simulate"),
    "lights": ("lights", "identify"),
    "monitoring": ("doctor", "events", "availability"),
    "nightly": ("nightly",),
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
    "docs": "More",
    "agent": "On each node",
}
"""The headings of the help, each before the first verb of its group."""
VERB_SYNONYMS = {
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
    **dict.fromkeys(("kill", "pause"), "stop"),
    "down": "stop or picluster up --force-recreate",
    "recreate": "up --force-recreate",
    **dict.fromkeys(("unpause", "resume"), "start"),
    **dict.fromkeys(("pull", "images"), "update"),
    **dict.fromkeys(("attach", "shell", "sh", "bash"), "exec"),
    **dict.fromkeys(("port", "inspect", "apps", "compose", "docker"), "ps"),
    **dict.fromkeys(("build", "push"), "up"),
    **dict.fromkeys(("scale", "wait"), "docs compose"),
    "config": "check --expand",
    "stats": "watch",
    "failover": "move",
    "validate": "check",
    "uninstall": "reset",
    "alerts": "notify",
    "notifications": "notify",
}
"""Names that other programs use for these verbs."""
USAGE = "usage: picluster COMMAND …   (picluster COMMAND --help)"
PURPOSE = "picluster keeps your Docker Compose apps running when a Raspberry Pi dies."


def module_of(verb: str) -> str:
    """Return the name of the module that has the verb's `COMMAND`."""
    package = next((f"{name}.commands" for name, verbs in PACKAGES.items() if verb in verbs), "cli")
    return f"picluster.{package}.{verb.replace('-', '_')}"


def format_sections(sections: Mapping[str, Mapping[str, str]]) -> list[str]:
    """Return a paragraph for each heading, with a line for each of its commands and what that does."""
    rows = iter(format_table((row for commands in sections.values() for row in commands.items()), indent="  "))
    return ["\n".join([f"{heading}:", *islice(rows, len(commands))]) for heading, commands in sections.items()]


def format_short_help() -> str:
    """Return the short help with the everyday verbs, which fits a terminal of 80 columns and 24 lines.

    A pipe gets all verbs instead, since scripts read them from there.
    """
    further_help = "All commands: picluster help all      The manual: picluster docs"
    return "\n".join([USAGE, PURPOSE, "", *format_sections(EVERYDAY), "", further_help])


def format_all_verbs() -> str:
    """Return the help that lists every verb with its summary, in groups."""
    sections: dict[str, dict[str, str]] = {}
    heading = ""
    for verb, text in VERBS.items():
        if verb == "services":
            sections["Every day (short for `picluster services COMMAND`)"] = COMPOSE_WORDS
        heading = GROUPS.get(verb, heading)
        sections.setdefault(heading, {})[verb] = text
    return "\n\n".join([USAGE, *format_sections(sections)])
