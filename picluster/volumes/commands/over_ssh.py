"""`picluster volumes` on the controller: runs the same verb on the nodes."""

from __future__ import annotations

import argparse
import json
import shlex

from picluster.core.console.dialogue import show_message
from picluster.errors import PiclusterError
from picluster.provision.commands.chosen_nodes import chosen, opened
from picluster.provision.commands.console import Prefixed
from picluster.provision.commands.run import Kept
from picluster.provision.commands.ssh_session import session
from picluster.provision.nodes.run_command import run_everywhere, worst

PROGRAM = "/opt/picluster/bin/picluster"


def run_on_nodes(arguments: argparse.Namespace) -> int:
    """With `--json` it prints the answer of each node, by its name."""
    path, inventory = opened(arguments)
    words = ["volumes", *filter(None, (arguments.do, arguments.volume))]
    if arguments.do and not arguments.node:
        raise PiclusterError(f"whose copy? Name its node: picluster {shlex.join(words)} --node NODE")
    copied = [volume for service in inventory.services for volume in service.volumes if volume.is_copied]
    names = [arguments.node] if arguments.node else [name for volume in copied for name in volume.nodes]
    if not names:
        print("{}" if arguments.json else "no copied volumes")
        return 0
    nodes, words = chosen(inventory, names), [*words, "--json"] if arguments.json else words
    output = Kept(nodes) if arguments.json else Prefixed(nodes)
    with session(path, inventory, output) as there:
        line = shlex.join([PROGRAM, *words])
        outcomes = run_everywhere(there.pool, nodes, line, root=True, question=() if arguments.do else words)
    if isinstance(output, Kept):
        answers = {}
        for name, outcome in outcomes.items():
            lines = output.lines.get(name, [])
            begin = next((number for number, line in enumerate(lines) if line.startswith("{")), len(lines))
            try:
                answers[name] = json.JSONDecoder().raw_decode("\n".join(lines[begin:]))[0]
            except ValueError:
                show_message(f"{name}: {outcome.failure or ' '.join(lines)}")
        print(json.dumps(answers, indent=2))
    return worst(outcomes.values())
