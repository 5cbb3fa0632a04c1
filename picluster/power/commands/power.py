"""Switch the power of nodes, using the smart plugs, PoE ports or rack outlets in the inventory.

    picluster power all status         show which nodes have power
    picluster power pi1 cycle          off and on again, for a node that hangs or was shut down
    picluster power pi1,pi2 off        immediately; unsaved data is lost
    picluster power pi1 on

It waits until the device confirms. It needs --force to switch off voters that the majority depends on, and a
separate confirmation for this machine. For a clean shutdown, use `picluster shutdown`. See
docs/guides/power.md.

Exit code 0: all nodes were switched; 1: only some; 2: none.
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
from picluster.core.system.termination import as_interrupts
from picluster.errors import PiclusterError
from picluster.inventory.commands.inventory_option import InventoryOption
from picluster.power.commands.outlet_options import outlet, own_boot_id, warn, without_outlet
from picluster.power.outlets import Outlet, Pace, cycle, on_each, switch, together
from picluster.power.rolling_reboot import why_not_dark
from picluster.provision.commands.chosen_nodes import chosen, names, open_inventory
from picluster.provision.commands.console import watcher_for
from picluster.provision.commands.ssh_session import alone, open_session, success
from picluster.provision.nodes.pool import Outcome

ALL = "all"
ACTIONS = ("on", "off", "cycle", "status")
QUESTIONS = {"off": "Switch off the power of {}?", "cycle": "Switch the power of {} off and on?"}
"""The questions before power is cut."""


class PowerOptions(InventoryOption, YesOption, OwnMachineOption):
    nodes: tuple[str, ...] = word("NODES", parse=names, completes=Completion.NODES, help=f"such as pi1,pi2, or {ALL}")
    action: str = word("|".join(ACTIONS), choices=ACTIONS, help="what to do with their power")
    force: bool = flag("--force", help="even if no majority is left; skips the checks")
    dry_run: bool = flag("--dry-run", help="only show what would be switched, and its state")
    json: bool = flag("--json", help="print the result as JSON (off and cycle need --yes)")


def run(options: PowerOptions) -> int:
    path, inventory = open_inventory(options.inventory)
    nodes = switchable(inventory, options.nodes)
    outlets = {node.name: one for node in nodes if (one := outlet(path, node)) is not None}
    cuts_power = options.action in QUESTIONS
    show_outcomes = partial(show, outlets, in_json=options.json)
    if cuts_power and options.json and not (options.yes or options.dry_run):
        raise PiclusterError("--json asks no questions; add --yes to switch, or --dry-run to see the present state")
    with alone(path, "power") if cuts_power and not options.dry_run else nullcontext():
        if cuts_power and not options.force:
            refuse_dark(path, inventory, nodes, as_json=options.json)
        if options.action == "status" or options.dry_run:
            return show_outcomes("status", on_each(outlets, lambda _name, plug: plug.is_on(), warn))
        if not cuts_power:
            return show_outcomes("on", on_each(outlets, switched_on, warn))
        lost = [node.name for node in together(inventory, nodes)]
        agreed = confirm(f"{QUESTIONS[options.action].format(', '.join(lost))} Unwritten data is lost.", yes=options.yes)
        if not agreed or not confirm_own_machine(inventory, lost, options.own_machine, "cut"):
            show_message("nothing was done")
            return 0
        with as_interrupts():
            return show_outcomes(options.action, on_each(outlets, switched_off if options.action == "off" else cycled, warn))


def switchable(inventory: Inventory, named: Sequence[str]) -> list[Node]:
    """The nodes with an outlet. Raises PiclusterError for a named node without one, and if none has one."""
    nodes = chosen(inventory, () if tuple(named) == (ALL,) else named)
    hands_only = without_outlet(nodes)
    if len(hands_only) == len(nodes) or (hands_only and tuple(named) != (ALL,)):
        whose = "any node" if tuple(named) == (ALL,) else " and ".join(hands_only)
        raise PiclusterError(f"the inventory names no outlet for {whose}; docs/guides/power.md says how to add one")
    return [node for node in nodes if node.power is not None]


def refuse_dark(path: Path, inventory: Inventory, nodes: Sequence[Node], *, as_json: bool) -> None:
    """Ask all agents. Raises PiclusterError if the cluster would lose its majority without these nodes."""
    with open_session(path, inventory, watcher_for(inventory.nodes, quiet=as_json)) as opened_session:
        why_not = why_not_dark(opened_session.pool, inventory, nodes, own_boot_id())
    if why_not:
        raise PiclusterError(f"{why_not}. --force does it anyway")


def switched_on(_name: str, one: Outlet) -> bool:
    """Returns whether it had to be switched."""
    return switch(one, True, Pace())


def switched_off(_name: str, one: Outlet) -> bool:
    return switch(one, False, Pace())


def cycled(name: str, one: Outlet) -> bool:
    cycle(one, name, warn, Pace())
    return True


def show(outlets: Mapping[str, Outlet], action: str, outcomes: Mapping[str, Outcome[bool]], *, in_json: bool) -> int:
    looked = action == "status"
    if in_json:
        print(json.dumps({name: as_json(outcome, outlets[name], looked) for name, outcome in outcomes.items()}, indent=2))
    else:
        width = max(map(len, outcomes))
        for name, outcome in outcomes.items():
            words = sentence(outcome.value, action, looked) if outcome.ok else str(outcome.failure)
            by = f"  by {outlets[name]}" if outcome.ok else ""
            show_lines(f"{'✓' if outcome.ok else '✗'} {name:<{width}}  {words}{by}")
    return success(outcomes.values())


def sentence(value: bool | None, do: str, looked: bool) -> str:
    """The result for one outlet."""
    if looked:
        return "on" if value else "off"
    if do == "cycle":
        return "was switched off and on"
    if value:
        return f"is {do}"
    return f"was {do} already" + ("; to start a node that was shut down, use cycle" if do == "on" else "")


def as_json(one: Outcome[bool], by: Outlet, looked: bool) -> dict[str, Any]:
    """`on` for `status`, `changed` after switching, `error` after a failure."""
    data: dict[str, Any] = {"by": str(by), "took_s": round(one.took_s, 1)}
    if not one.ok:
        return {**data, "error": str(one.failure)}
    return {**data, "on" if looked else "changed": one.value}


COMMAND = Command(PowerOptions, run)
