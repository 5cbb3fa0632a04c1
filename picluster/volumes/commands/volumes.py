"""Show the copied data of services: which copy is in use, and how old the others are.

    picluster volumes               all nodes; on a node, as root: that node

These act on one node's copy. Run them there as root, or name it with --node:

    picluster volumes accept data   use this node's older copy, if the node with the newest data is lost for good
    picluster volumes check data    read all of this node's copy now, to find damage; this happens weekly anyway
    picluster volumes discard data  delete this node's data, after older data was accepted on another node
    picluster volumes move data     bring this node's data from its card to the disk that the inventory names
    picluster volumes start-empty data   begin without data, if no node has a copy and you restore no backup

The units of services open their volumes when they start, and close them when they have stopped (docs/guides/services.md).

Exit code 0: done; 1: the volume cannot be opened here, with the reason, or is damaged.
"""

from __future__ import annotations

import argparse
import json
import os
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

from picluster.core.console.dialogue import show_message
from picluster.core.portable.host import LINUX
from picluster.core.texts.amounts import duration
from picluster.core.texts.copies import describe_lost, describe_sending
from picluster.core.units import DAY_S
from picluster.errors import PiclusterError
from picluster.inventory.commands.inventory_option import ENVIRONMENT, add_inventory_option, inventories
from picluster.volumes.requests import CheckVolume, GetVolumes

ON_A_NODE = Path("/etc/picluster/agent.toml")


def add_arguments(parser: argparse.ArgumentParser) -> None:
    actions = ("open", "close", "accept", "check", "start-empty", "discard", "move")
    parser.add_argument("do", nargs="?", choices=actions, help="what to do (default: show all)")
    parser.add_argument("volume", nargs="?", help="its name in the inventory")
    add_inventory_option(parser)
    parser.add_argument("--node", help="the node whose copy is meant")
    parser.add_argument("--json", action="store_true", help="print everything as JSON")


def run(arguments: argparse.Namespace) -> int:
    if is_for_other_nodes(arguments):
        from picluster.volumes.commands.over_ssh import run_on_nodes  # noqa: PLC0415  nodes need no SSH

        return run_on_nodes(arguments)
    from picluster.volumes.daemon.client import run_request  # noqa: PLC0415  only nodes can load it
    from picluster.volumes.system.replicator_socket import ask_replicator  # noqa: PLC0415  as above

    if arguments.do is None:
        return show(ask_replicator(GetVolumes(), answer_s=10.0)["volumes"], as_json=arguments.json)
    if arguments.volume is None:
        raise PiclusterError(f"which volume? Name one: picluster volumes {arguments.do} NAME")
    if arguments.do == "check":
        return check(arguments.volume, as_json=arguments.json)
    code = run_request(arguments.do, arguments.volume)
    if code != 0:
        return code
    if arguments.do == "discard":
        show_message(f"{arguments.volume}: the data here is replaced by that of the other node")
    if arguments.do == "move":
        show_message(f"{arguments.volume}: the data of this node is on its disk now")
    if arguments.do == "start-empty":
        show_message(f"{arguments.volume}: it is empty now. Start its services: picluster services restart NAME")
    if arguments.do == "accept":
        show_message(f"{arguments.volume}: this node's copy counts now. Start its services: picluster services restart NAME")
    return 0


def is_for_other_nodes(arguments: argparse.Namespace) -> bool:
    if arguments.inventory or arguments.node or not LINUX:
        return True
    return not ON_A_NODE.exists() and bool(os.environ.get(ENVIRONMENT) or inventories())


def check(volume: str, *, as_json: bool) -> int:
    from picluster.volumes.system.replicator_socket import ask_replicator  # noqa: PLC0415  as above

    show_message(f"{volume}: reading the copy of this node …")
    damaged = ask_replicator(CheckVolume(volume), answer_s=7 * DAY_S)["damaged"]
    lines = [f"{volume}: damaged: {what!a}" for what in damaged] or [f"{volume}: no damage"]
    print(json.dumps({"volume": volume, "damaged": damaged}) if as_json else "\n".join(lines))
    return 1 if damaged else 0


def show(volumes: Mapping[str, Mapping[str, Any]], *, as_json: bool) -> int:
    if as_json:
        print(json.dumps(volumes, indent=2))
    else:
        print("\n".join(line for name, volume in volumes.items() for line in lines_of(name, volume)) or "no copied volumes")
    return 0


def lines_of(name: str, volume: Mapping[str, Any]) -> Iterator[str]:
    if volume.get("lost"):
        yield f"{name}: {describe_lost(name)}"
        return
    if "mirror" in volume:
        done = volume["done_percent"]
        use = "in use here, " if volume["open"] else ""
        yield f"{name}: {use}{volume['mirror']}{'' if done is None else f', {done:.0f} %'}"
        return
    if not volume["open"]:
        age_s = volume["copied_s"]
        yield f"{name}: {'no copy was confirmed since the start' if age_s is None else f'a copy of {duration(age_s)} ago'}"
        return
    yield f"{name}: in use here"
    for node, age_s in volume["copies_s"].items():
        old = "" if node in volume["current"] else ", too old to take over"
        yield f"  {node} has a copy of {duration(age_s)} ago{old}"
    for node, problem in volume.get("problems", {}).items():
        yield f"  {node} gets no copy: {problem}"
    for node, sending in volume["sending"].items():
        yield f"  {node} gets what it lacks: {describe_sending(sending)}"
