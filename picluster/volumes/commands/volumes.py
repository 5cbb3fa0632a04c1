"""Show and manage replicated service data: which copy of a volume is in use, and how old the others are.

    picluster volumes                           show the copies on all nodes
    picluster volumes check pages --node pi2    check pi2's copy of the volume named pages for corruption

Each subcommand acts on one node's copy. Run it there as root, or choose the node with --node.
See docs/guides/volumes.md.

The exit code is 0 on success, and 1 if the command was refused or the copy is damaged.
"""

from __future__ import annotations

import json
import os
from collections.abc import Iterator, Mapping
from functools import partial
from pathlib import Path
from typing import Any

from picluster.core.conditions.volume_status import describe_lost, describe_sending
from picluster.core.console.command import Command, CommandGroup, Subcommand
from picluster.core.console.dialogue import show_message
from picluster.core.console.options import Completion, JsonOption, option, word
from picluster.core.measures import DAY_S
from picluster.core.portable.host import LINUX
from picluster.core.texts.amounts import format_duration
from picluster.inventory.commands.inventory_option import ENVIRONMENT, InventoryOption, list_inventories
from picluster.volumes.requests import CheckVolume, GetVolumes

ON_A_NODE = Path("/etc/picluster/agent.toml")
"""A file that exists only on nodes."""

SUCCESS_MESSAGES = {
    "discard": "the data here will be replaced with the other node's data",
    "move": "this node's data is now on its disk",
    "start-empty": "it is now empty. Start its services: picluster services restart NAME",
    "accept": "this node's copy is now the current one. Start its services: picluster services restart NAME",
}


class ListOptions(InventoryOption, JsonOption):
    node: str | None = option(
        "--node",
        completes=Completion.NODES,
        help="act on this node's copy (default: the node you are on; when listing from elsewhere, all nodes)",
    )


class CopyOptions(ListOptions):
    volume: str = word("NAME", if_missing="which volume?", help="the volume's name in the inventory")


def run_list(options: ListOptions) -> int:
    """Print the state of the copied volumes, of this node or over SSH of others, and return the exit code."""
    if is_for_other_nodes(options.inventory, options.node):
        from picluster.volumes.commands.over_ssh import run_on_nodes  # noqa: PLC0415  nodes need no SSH

        return run_on_nodes(options.inventory, options.node, "", "", as_json=options.json)
    from picluster.volumes.system.replicator_socket import ask_replicator  # noqa: PLC0415  only nodes can load it

    return print_volumes(ask_replicator(GetVolumes(), answer_s=10.0)["volumes"], as_json=options.json)


def run_action(action: str, options: CopyOptions) -> int:
    """Carry out a subcommand such as `accept` on one node's copy, locally or over SSH, and return the exit code.

    `action` is the subcommand's name. The outcome is printed.
    """
    if is_for_other_nodes(options.inventory, options.node):
        from picluster.volumes.commands.over_ssh import run_on_nodes  # noqa: PLC0415  nodes need no SSH

        return run_on_nodes(options.inventory, options.node, action, options.volume, as_json=options.json)
    from picluster.volumes.daemon.client import run_request  # noqa: PLC0415  only nodes can load it

    if action == "check":
        return check_local_copy(options.volume, as_json=options.json)
    code = run_request(action, options.volume)
    if code == 0 and action in SUCCESS_MESSAGES:
        show_message(f"{options.volume}: {SUCCESS_MESSAGES[action]}")
    return code


def is_for_other_nodes(inventory_path: Path | None, node: str | None) -> bool:
    """Return whether the command has to go to nodes over SSH, instead of to this machine's own replicator."""
    if inventory_path or node or not LINUX:
        return True
    return not ON_A_NODE.exists() and bool(os.environ.get(ENVIRONMENT) or list_inventories())


def check_local_copy(volume: str, *, as_json: bool) -> int:
    """Have the replicator read this node's whole copy, and print the damage. Return 1 if there is any, and otherwise 0."""
    from picluster.volumes.system.replicator_socket import ask_replicator  # noqa: PLC0415  as above

    show_message(f"{volume}: reading this node's copy …")
    damaged = ask_replicator(CheckVolume(volume), answer_s=7 * DAY_S)["damaged"]
    lines = [f"{volume}: damaged: {damage!a}" for damage in damaged] or [f"{volume}: no damage"]
    print(json.dumps({"volume": volume, "damaged": damaged}) if as_json else "\n".join(lines))
    return 1 if damaged else 0


def print_volumes(volumes: Mapping[str, Mapping[str, Any]], *, as_json: bool) -> int:
    """Print the states that the replicator has reported for its volumes, as text or JSON, and return the exit code 0."""
    if as_json:
        print(json.dumps(volumes, indent=2))
    else:
        print(
            "\n".join(line for name, volume in volumes.items() for line in describe_volume(name, volume))
            or "no copied volumes"
        )
    return 0


def describe_volume(name: str, volume: Mapping[str, Any]) -> Iterator[str]:
    """Yield the lines that `picluster volumes` prints for one volume: whether it is in use, and the state of its copies."""
    if volume.get("lost"):
        yield f"{name}: {describe_lost(name)}"
        return
    if "mirror" in volume:
        done_percent = volume["done_percent"]
        use_prefix = "in use here, " if volume["open"] else ""
        yield f"{name}: {use_prefix}{volume['mirror']}{'' if done_percent is None else f', {done_percent:.0f} %'}"
        return
    if not volume["open"]:
        age_s = volume["copied_s"]
        copy_text = "no copy confirmed since startup" if age_s is None else f"a copy from {format_duration(age_s)} ago"
        yield f"{name}: {copy_text}"
        return
    yield f"{name}: in use here"
    for node, age_s in volume["copies_s"].items():
        stale_suffix = "" if node in volume["current"] else ", too old to take over"
        yield f"  {node} has a copy from {format_duration(age_s)} ago{stale_suffix}"
    for node, problem in volume.get("problems", {}).items():
        yield f"  {node} is not receiving copies: {problem}"
    for node, sending in volume["sending"].items():
        yield f"  {node} is catching up: {describe_sending(sending)}"


def _build_action(name: str, summary: str, details: str) -> Subcommand:
    """Return the subcommand that carries out the action `name` on one node's copy.

    `summary` is its line of help, and `details` follows that in the subcommand's own help.
    """
    return Subcommand(name, summary, Command(CopyOptions, partial(run_action, name)), details)


COMMAND = CommandGroup(
    Subcommand(
        "",
        "show the copies on all nodes; on a node, as root, show only that node's",
        Command(ListOptions, run_list, only_looks=True),
        "    picluster volumes --node pi2    show only the copies on pi2",
    ),
    _build_action(
        "accept",
        "use a node's older copy if the node with the newest data is permanently lost",
        "The chosen node must hold the service's address. The service continues without the newer changes.\n\n"
        "    picluster volumes accept pages --node pi2    use pi2's older copy",
    ),
    _build_action(
        "check",
        "read a node's whole copy now to check it for corruption",
        "This also happens weekly. A mirror is checked on the node where it is in use.\n\n"
        "    picluster volumes check pages --node pi2    report any corruption in pi2's copy",
    ),
    _build_action(
        "discard",
        "discard a node's data, so that another node's data can replace it",
        "Use this if an outdated copy leaves no room for a new one. The node has no copy until the new one arrives.\n"
        "For a mirror, first accept the other node's older copy, then run this to overwrite the newer data.\n\n"
        "    picluster volumes discard pages --node pi1    let the other copy replace pi1's",
    ),
    _build_action(
        "move",
        "move a node's copy from its card to the disk specified in the inventory",
        "Stop the service first, or move it to another node. A mirror cannot be moved.\n\n"
        "    picluster volumes move pages --node pi1    move pi1's copy to its SSD",
    ),
    _build_action(
        "start-empty",
        "create an empty volume if no node has a copy and you are not restoring a backup",
        "This is refused while any node may still have the data.\n\n"
        "    picluster volumes start-empty pages --node pi1    give pi1 an empty volume",
    ),
    _build_action(
        "open",
        "mount a node's copy at the volume's path",
        "Services do this automatically when they start. The node needs a current copy and the service's lease.\n\n"
        "    picluster volumes open pages --node pi1    start using pi1's copy",
    ),
    _build_action(
        "close",
        "unmount a node's copy from the volume's path",
        "Services do this automatically when they stop. The command does not check whether a service is still running.\n\n"
        "    picluster volumes close pages --node pi1    stop using pi1's copy",
    ),
)
