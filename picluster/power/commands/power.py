"""Turn nodes on or off, using the smart plugs, PoE ports or rack outlets in the inventory.

    picluster power all status         show which nodes have power
    picluster power pi1 cycle          switch pi1 off and on again, if it hangs or was shut down
    picluster power pi1,pi2 off        cut power to both at once; unsaved data is lost
    picluster power pi1 on             turn pi1 on

It waits for the outlet to report its new state. It needs --force to switch off voters needed for quorum,
and a separate confirmation to switch off the machine you are on. For a clean shutdown, use `picluster shutdown`. See
docs/guides/power.md.

Exit code 0: all nodes succeeded; 1: only some; 2: none.
"""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from contextlib import nullcontext
from functools import partial
from pathlib import Path
from typing import Any

from picluster.agent.commands.own_machine import OwnMachineOption, confirm_own_machine
from picluster.core.console.command import Command
from picluster.core.console.dialogue import confirm, show_lines, show_message
from picluster.core.console.options import Completion, YesOption, flag, word
from picluster.core.model.inventory import Inventory, Node
from picluster.core.system.termination import interrupt_on_termination
from picluster.core.texts.layout import format_table
from picluster.errors import PiclusterError
from picluster.inventory.commands.inventory_option import InventoryOption
from picluster.power.commands.node_outlets import list_nodes_without_outlet, load_node_outlet, read_local_boot_id, warn
from picluster.power.outlets import (
    Outlet,
    SwitchTiming,
    cycle_outlet,
    list_nodes_on_same_outlets,
    run_on_outlets,
    switch_outlet,
)
from picluster.power.rolling_reboot import find_objection_to_power_cut
from picluster.provision.commands.chosen_nodes import open_inventory, select_nodes, split_names
from picluster.provision.commands.console import choose_watcher
from picluster.provision.commands.ssh_session import exit_code_of_outcomes, lock_cluster, open_session
from picluster.provision.nodes.pool import Outcome

ALL = "all"
ACTIONS = ("on", "off", "cycle", "status")
QUESTIONS = {"off": "Cut the power to {}?", "cycle": "Power-cycle {}?"}
"""The questions before power is cut."""


class PowerOptions(InventoryOption, YesOption, OwnMachineOption):
    nodes: tuple[str, ...] = word(
        "NODES", parse=split_names, completes=Completion.NODES, help=f"the target nodes, such as pi1,pi2, or {ALL}"
    )
    action: str = word("|".join(ACTIONS), choices=ACTIONS, help="turn the power on or off, cycle it, or show its state")
    force: bool = flag("--force", help="skip the checks, and cut the power even if quorum would be lost")
    dry_run: bool = flag("--dry-run", help="only show the outlets that would be switched, and their current state")
    json: bool = flag("--json", help="print the result as JSON (off and cycle need --yes)")


def run(options: PowerOptions) -> int:
    """Run `picluster power`: show or switch the outlets of nodes, with checks and a confirmation before power is cut."""
    path, inventory = open_inventory(options.inventory)
    nodes = select_switchable_nodes(inventory, options.nodes)
    outlets = {node.name: node_outlet for node in nodes if (node_outlet := load_node_outlet(path, node)) is not None}
    cuts_power = options.action in QUESTIONS
    show_outcomes = partial(print_outcomes, outlets, in_json=options.json)
    if cuts_power and options.json and not (options.yes or options.dry_run):
        raise PiclusterError(
            "cannot prompt with --json; add --yes to switch the power, or --dry-run to see the current state"
        )
    with lock_cluster(path, "power") if cuts_power and not options.dry_run else nullcontext():
        if cuts_power and not options.force:
            require_majority_without(path, inventory, nodes, as_json=options.json)
        if options.action == "status" or options.dry_run:
            return show_outcomes("status", run_on_outlets(outlets, lambda _name, plug: plug.is_on(), warn))
        if not cuts_power:
            return show_outcomes("on", run_on_outlets(outlets, switch_outlet_on, warn))
        affected_nodes = [node.name for node in list_nodes_on_same_outlets(inventory, nodes)]
        agreed = confirm(
            f"{QUESTIONS[options.action].format(', '.join(affected_nodes))} Unwritten data is lost.", yes=options.yes
        )
        if not agreed or not confirm_own_machine(inventory, affected_nodes, options.own_machine, "cut"):
            show_message("nothing was done")
            return 0
        with interrupt_on_termination():
            return show_outcomes(
                options.action,
                run_on_outlets(outlets, switch_outlet_off if options.action == "off" else power_cycle_node, warn),
            )


def select_switchable_nodes(inventory: Inventory, node_names: Sequence[str]) -> list[Node]:
    """Return the named nodes, or for `all` every node with an outlet.

    Raises PiclusterError if a named node has no outlet, or if no node has one.
    """
    nodes = select_nodes(inventory, () if tuple(node_names) == (ALL,) else node_names)
    unswitchable = list_nodes_without_outlet(nodes)
    if len(unswitchable) == len(nodes) or (unswitchable and tuple(node_names) != (ALL,)):
        subject = "any node" if tuple(node_names) == (ALL,) else " and ".join(unswitchable)
        raise PiclusterError(f"the inventory has no outlet for {subject}; docs/guides/power.md shows how to add one")
    return [node for node in nodes if node.power is not None]


def require_majority_without(path: Path, inventory: Inventory, nodes: Sequence[Node], *, as_json: bool) -> None:
    """Ask all agents, and raise PiclusterError if the cluster would lose its majority without these nodes."""
    with open_session(path, inventory, choose_watcher(inventory.nodes, quiet=as_json)) as session:
        objection = find_objection_to_power_cut(session.pool, inventory, nodes, read_local_boot_id())
    if objection:
        raise PiclusterError(f"{objection}. Use --force to do it anyway")


def switch_outlet_on(_name: str, node_outlet: Outlet) -> bool:
    """Switch an outlet on, and return whether it was off before."""
    return switch_outlet(node_outlet, True, SwitchTiming())


def switch_outlet_off(_name: str, node_outlet: Outlet) -> bool:
    """Switch an outlet off, and return whether it was on before."""
    return switch_outlet(node_outlet, False, SwitchTiming())


def power_cycle_node(name: str, node_outlet: Outlet) -> bool:
    """Switch the outlet of the named node off and on again. Return True, since that is always a change."""
    cycle_outlet(node_outlet, name, warn, SwitchTiming())
    return True


def print_outcomes(
    outlets: Mapping[str, Outlet], action: str, outcomes: Mapping[str, Outcome[bool]], *, in_json: bool
) -> int:
    """Print the state or the result of switching for each node's outlet, and return the exit code. The code is 0 if all
    succeeded, 2 if none did, and otherwise 1."""
    is_status = action == "status"
    if in_json:
        print(
            json.dumps(
                {name: outcome_as_json(outcome, outlets[name], is_status) for name, outcome in outcomes.items()}, indent=2
            )
        )
    else:
        rows = []
        for name, outcome in outcomes.items():
            text = describe_outcome(outcome.value, action, is_status) if outcome.ok else str(outcome.failure)
            rows.append((f"✓ {name}", text, f"via {outlets[name]}") if outcome.ok else (f"✗ {name}", text))
        show_lines(*format_table(rows))
    return exit_code_of_outcomes(outcomes.values())


def describe_outcome(value: bool | None, action: str, is_status: bool) -> str:
    """Return the text for one outlet. With `is_status`, `value` says whether it is on. Otherwise it says whether `action`
    (`on` or `off`) has changed it; for `cycle` it is ignored."""
    if is_status:
        return "on" if value else "off"
    if action == "cycle":
        return "was power-cycled"
    if value:
        return f"is {action}"
    return f"was already {action}" + ("; to start a node that was shut down, use cycle" if action == "on" else "")


def outcome_as_json(outcome: Outcome[bool], node_outlet: Outlet, is_status: bool) -> dict[str, Any]:
    common_fields: dict[str, Any] = {"by": str(node_outlet), "took_s": round(outcome.took_s, 1)}
    if not outcome.ok:
        return {**common_fields, "error": str(outcome.failure)}
    return {**common_fields, "on" if is_status else "changed": outcome.value}


COMMAND = Command(PowerOptions, run)
