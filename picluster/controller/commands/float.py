"""Turn the address of your old Docker machine into a floating IP, so that it keeps working when that machine is off.

    picluster float 192.168.1.11           float this address; if it belongs to a Pi, that Pi gets a new one
    picluster float 192.168.1.11 --undo    return the address to the old machine

The old machine's ports are forwarded to the apps that used them. If that machine is not a node, switch it off first.
See docs/guides/old-address.md.

Exit code 0: done, or you answered no; 1: done, but with problems; 2: refused.
"""

from __future__ import annotations

from contextlib import nullcontext
from ipaddress import IPv4Address

from picluster.apps.links.tasks import describe_floating, write_new_address
from picluster.controller.old_addresses.commands.handover import Handover
from picluster.controller.plan.report import Report
from picluster.controller.plan.report_text import format_report
from picluster.core.console.command import Command
from picluster.core.console.dialogue import confirm, show_lines, show_message
from picluster.core.console.options import DryRunOption, InvalidValueError, YesOption, flag, option, word
from picluster.core.model.inventory import FloatingAddress, Inventory, Node
from picluster.core.system.files import replace_file_without_backup
from picluster.core.texts.amounts import join_with_and
from picluster.discovery.system.free_address import find_free_floating_address
from picluster.errors import PiclusterError
from picluster.inventory import load
from picluster.inventory.apps import apps_of
from picluster.inventory.commands.inventory_option import InventoryOption
from picluster.inventory.files import read_document
from picluster.provision.commands.chosen_nodes import open_inventory
from picluster.provision.commands.console import choose_watcher
from picluster.provision.commands.ssh_session import Session, lock_cluster, open_session
from picluster.services.old_addresses.ports import can_do_without, find_floating, list_awaited_apps, list_old_addresses


def parse_address(text: str) -> str:
    try:
        return str(IPv4Address(text))
    except ValueError:
        raise InvalidValueError(f"{text!r} is not an IPv4 address, such as 192.168.1.248") from None


class FloatOptions(InventoryOption, YesOption, DryRunOption):
    address: str = word("ADDRESS", help="the old machine's address, such as 192.168.1.11")
    new_address: str | None = option(
        "--new-address",
        parse=parse_address,
        metavar="ADDRESS",
        help="the new address for the Pi that gives up the old one (default: a free one)",
    )
    undo: bool = flag("--undo", help="stop floating the address, and return it to the old machine")


def run(options: FloatOptions) -> int:
    path, inventory = open_inventory(options.inventory)
    _check_old_address(inventory, options.address)
    floating = find_floating(inventory, options.address)
    if options.undo and floating is None:
        raise PiclusterError(f"{options.address} is not a floating address. If --undo was interrupted, run picluster up")
    with (
        nullcontext() if options.dry_run else lock_cluster(path, "float"),
        open_session(path, inventory, choose_watcher(inventory.nodes)) as session,
    ):
        handover = Handover(session)
        if floating is not None:
            report = _change_floating(handover, inventory, floating, options)
        elif node := handover.find_node_at(options.address):
            report = _take_from_node(handover, session, node, options)
        else:
            plan = f"The Pis will take over {options.address}. Keep the old machine off, and exclude the address from DHCP."
            report = handover.take_from_absent_machine(options.address) if _agrees(handover, options, plan) else None
    if report is None:
        return 0
    show_lines(*format_report(report, apps_of(inventory)))
    return report.exit_code


def _check_old_address(inventory: Inventory, address: str) -> None:
    known = list_old_addresses(inventory)
    if address not in known:
        choice = f"Specify {' or '.join(known)}" if known else "That key is set when you migrate from Docker"
        raise PiclusterError(f"{address} is not the old_address of any app. {choice}")
    if awaited := list_awaited_apps(inventory, address):
        raise PiclusterError(f"migrate {join_with_and(awaited)} from {address} first: picluster up")
    if (floating := find_floating(inventory, address)) and (services := inventory.services_of(floating.name)):
        raise PiclusterError(f"{address} is already the floating address of {services[0].app_name}")


def _agrees(handover: Handover, options: FloatOptions, *plan: str) -> bool:
    handover.require_applied_inventory()
    show_lines(*plan)
    if options.dry_run:
        return False
    if not (is_agreed := confirm("Continue?", yes=options.yes)):
        show_message("nothing was done")
    return is_agreed


def _change_floating(
    handover: Handover, inventory: Inventory, floating: FloatingAddress, options: FloatOptions
) -> Report | None:
    if not options.undo:
        plan = f"{floating.address} is already a floating address. Its ports will be updated."
        return handover.finish(floating) if _agrees(handover, options, plan) else None
    plan = f"The Pis will no longer respond at {floating.address}."
    if inventory.node(floating.was):
        plan = f"{floating.was} gets {floating.address} back. Apps will be reachable there only while that Pi is up."
    return handover.give_back(floating) if _agrees(handover, options, plan) else None


def _take_from_node(handover: Handover, session: Session, node: Node, options: FloatOptions) -> Report | None:
    if not can_do_without(session.inventory, node):
        raise PiclusterError(f"no Pi could hold {options.address} while {node.name} is off. Add one: picluster node add")
    new_address = options.new_address or str(node.new_address or "") or find_free_floating_address(session.inventory)
    if not new_address:
        raise PiclusterError(f"no free address was found for {node.name}. Specify one with --new-address")
    document = read_document(session.path)
    text = write_new_address(document.text, node.name, options.address, new_address)
    [planned] = (other for other in load(text, str(session.path)).nodes if other.name == node.name)
    warnings = [f"! {warning}" for warning in handover.check(planned)]
    if not _agrees(handover, options, *describe_floating(node.name, options.address, new_address), *warnings):
        return None
    replace_file_without_backup(session.path, document.encode(text))
    return handover.take_from_node(planned)


COMMAND = Command(FloatOptions, run)
