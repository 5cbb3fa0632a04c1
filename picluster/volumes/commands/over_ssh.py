"""`picluster volumes` on the controller: runs the same verb on the nodes."""

from __future__ import annotations

import json
import shlex
from pathlib import Path

from picluster.core.console.dialogue import show_message
from picluster.errors import PiclusterError
from picluster.provision.commands.chosen_nodes import open_inventory, select_nodes
from picluster.provision.commands.console import PrefixedOutput, QuietWatcher
from picluster.provision.commands.ssh_session import open_session
from picluster.provision.nodes.calls import send_each
from picluster.provision.nodes.run_command import combine_exit_codes
from picluster.volumes.node_requests import RelayVolumesCommand


def run_on_nodes(inventory_path: Path | None, node: str | None, action: str, volume_name: str, *, as_json: bool) -> int:
    """Run `picluster volumes` over SSH on `node`, or on all nodes with a copied volume, and return the worst exit code.

    Without an action, the nodes list their volumes. Their answers are printed; with `as_json` as one object, by node name.
    Raises PiclusterError for an action without `node`. `volume_name` is the volume to which the action applies.
    """
    path, inventory = open_inventory(inventory_path)
    if action and not node:
        raise PiclusterError(f"specify which node's copy: picluster volumes {action} {shlex.quote(volume_name)} --node NODE")
    copied_volumes = [volume for service in inventory.services for volume in service.volumes if volume.is_copied]
    node_names = [node] if node else [name for volume in copied_volumes for name in volume.nodes]
    if not node_names:
        print("{}" if as_json else "no copied volumes")
        return 0
    nodes = select_nodes(inventory, node_names)
    with open_session(path, inventory, QuietWatcher(nodes) if as_json else PrefixedOutput(nodes)) as opened_session:
        outcomes = send_each(opened_session.pool, nodes, RelayVolumesCommand(action, volume_name, as_json))
    if as_json:
        results = {}
        for name, outcome in outcomes.items():
            if outcome.value and outcome.value.result is not None:
                results[name] = outcome.value.result
            else:
                show_message(f"{name}: {outcome.value.problem if outcome.value else outcome.failure}")
        print(json.dumps(results, indent=2))
    return combine_exit_codes(outcome.value.code if outcome.value else None for outcome in outcomes.values())
