"""Move a floating address and its services to another node.

    picluster move web --to pi3            move web to pi3; works on web's holder or any machine with the inventory
    picluster move web --to pi3 -i home    move web in the cluster named home, if you have several inventories
    picluster move --balance               spread the apps over the Pis, and offer to use new Pis

An address without services is down for a few milliseconds. Services keep running while their data is copied, and then
restart on the other node. If that node cannot run them or does not get all the data, they stay where they are.
If the node is not in an app's `nodes`, the command offers to add it. See docs/guides/nodes.md.

Exit code 0: the services answer on the new node; 1: they do, but a Pi has missed the change of `nodes`.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from contextlib import suppress
from typing import Any

from picluster.agent.commands.agent_access import (
    AgentOptions,
    ask_local_agent,
    uses_local_agent,
)
from picluster.agent.requests import Move
from picluster.controller.commands.handover_progress import await_services, open_handover_progress
from picluster.core.console.command import Command
from picluster.core.console.options import Completion, flag, option, word
from picluster.errors import PiclusterError


class MoveOptions(AgentOptions):
    address: str | None = word(
        "ADDRESS",
        completes=Completion.ADDRESSES | Completion.SERVICES,
        default=None,
        help="the floating address's name, such as web",
    )
    to: str | None = option("--to", completes=Completion.NODES, metavar="NODE", help="the node to move the address to")
    force: bool = flag("--force", help="move even to a node where a service has failed; no data is lost")
    no_wait: bool = flag("--no-wait", help="return as soon as the move starts")
    balance: bool = flag("--balance", help="spread the apps evenly over the Pis")
    dry_run: bool = flag("--dry-run", help="with --balance, only show the moves")
    json: bool = flag("--json", help="with --balance, print the moves as JSON")
    yes: bool = flag("-y", "--yes", help="add Pis to the apps' nodes without asking")


def run(options: MoveOptions) -> int:
    """Move an address through the local agent or over SSH, or balance the apps, and return the exit code."""
    if options.balance:
        if options.address or options.to or options.force or options.no_wait:
            raise PiclusterError("--balance chooses the moves itself. Omit the address, --to, --force and --no-wait")
        if options.yes and options.json:
            raise PiclusterError("with --json, --balance does not edit the inventory. Omit --yes or --json")
        if uses_local_agent(options.inventory, options.run_dir):
            raise PiclusterError(
                "--balance logs in to several Pis. Run it on the machine that has the inventory, or add -i NAME"
            )
        from picluster.controller.commands.balance import run_balance  # noqa: PLC0415  SSH is loaded only if needed

        return run_balance(options.inventory, dry_run=options.dry_run, as_json=options.json, yes=options.yes)
    if not (options.address and options.to):
        raise PiclusterError(
            "specify an address and a node, as in picluster move web --to pi3, or run picluster move --balance"
        )
    if options.dry_run or options.json:
        raise PiclusterError("--dry-run and --json work only with --balance, so nothing was moved")
    if uses_local_agent(options.inventory, options.run_dir):
        move_address(
            options.address,
            options.to,
            lambda request: ask_local_agent(options.run_dir, request),
            force=options.force,
            no_wait=options.no_wait,
        )
        return 0
    from picluster.controller.commands.address_holder import (  # noqa: PLC0415  as above
        connect_to_holder,
        find_address,
        is_addition_needed,
        offer_node,
    )
    from picluster.provision.commands.chosen_nodes import open_inventory  # noqa: PLC0415  as above
    from picluster.provision.commands.console import choose_watcher  # noqa: PLC0415  as above
    from picluster.provision.commands.ssh_session import open_session  # noqa: PLC0415  as above

    path, inventory = open_inventory(options.inventory)
    address = find_address(path, inventory, options.address)
    needs_addition = is_addition_needed(inventory, address, options.to)
    with open_session(path, inventory, choose_watcher(inventory.nodes)) as session:
        is_complete = offer_node(session, address, options.to, yes=options.yes) if needs_addition else True
        if is_complete is None:
            raise PiclusterError("nothing was done")
        ask = connect_to_holder(session, address)
        move_address(address, options.to, ask, force=options.force, no_wait=options.no_wait)
    return 0 if is_complete else 1


def move_address(
    address: str, to: str, ask: Callable[[Mapping[str, str]], dict[str, Any]], *, force: bool, no_wait: bool
) -> None:
    """Move a floating address to the node `to`, wait for its services unless `no_wait` is set, and print the result.

    `ask` sends a request to the holder's agent. Raises PiclusterError. An address that is on `to` already is no error. With
    `force`, it moves even to a node that may not run its services, such as one where they have failed.
    """
    from picluster.agent.clients.agents import Agents, list_held_addresses  # noqa: PLC0415  the help does not need it

    agents = Agents(lambda _node, request: ask(request))
    is_there = is_leaving = False
    with suppress(PiclusterError):  # the answer to the move says more
        status = agents.fetch_status()
        is_there = status.node == to and address in list_held_addresses(status)
        is_leaving = address in status.leaving
    if is_there and is_leaving:
        raise PiclusterError(f"{address} is currently moving off {to}. Try again when the move has finished")
    if not is_there:
        agents.ask(None, Move(address, to, force))
    if no_wait:
        print(f"{address} is already on {to}" if is_there else f"{address} is moving to {to}")
        return
    if not is_there:
        with open_handover_progress() as show:
            agents.wait_until_released(None, [address], show)
    print(f"{address} is already on {to}" if is_there else f"{address} released for {to}", flush=True)
    for name in await_services(agents, address, to):
        print(f"{name} runs on {to}")


COMMAND = Command(MoveOptions, run)
