"""Check an inventory, and print its voters, the candidates of each address, the expected outage and the network
load.

    picluster check                   check the inventory in this folder; no Pi is contacted
    picluster check home --expand     show the sections that the apps in home.toml expand to

The output ends by showing how many Pis may fail for each app and service, and whether it can fail over.
Every error is reported with its line number and a fix. For all keys, see docs/reference/inventory.md.

Exit code 0: the inventory is valid; 2: it has errors.
"""

from __future__ import annotations

from collections.abc import Iterator

from picluster.core.console.command import Command
from picluster.core.console.dialogue import show_message
from picluster.core.console.options import flag
from picluster.core.model.inventory import AUTO, Inventory
from picluster.core.model.services import RunMode, Service
from picluster.core.texts.amounts import join_with_and
from picluster.inventory.apps import apps_of
from picluster.inventory.commands.app_facts import describe_app
from picluster.inventory.commands.inventory_option import InventoryWord, find_inventory
from picluster.inventory.commands.region_warnings import require_known_regions
from picluster.inventory.export import export_inventory_json
from picluster.inventory.files import InventoryFolder, read_with_warnings
from picluster.inventory.survival import count_survived_failures, describe_survival_of_all, list_possible_hosts


class CheckOptions(InventoryWord):
    expand: bool = flag("--expand", help="print the sections that each app expands to, and how the app differs from Docker")
    json: bool = flag("--json", help="print the whole inventory as JSON, with all defaults filled in")


def run(options: CheckOptions) -> int:
    """Run `picluster check`: validate the inventory, and print its summary, its JSON or its expanded apps."""
    path = find_inventory(options.inventory)
    loaded = read_with_warnings(path)
    inventory = loaded.inventory
    require_known_regions(path)
    for warning in loaded.warnings:
        show_message(f"warning: {warning}")
    if options.expand and not options.json:
        for app in apps_of(inventory).values():
            print(f"# [apps.{app.name}] expands to:", *(f"# {note}" for note in app.changed), app.sections, sep="\n")
        return 0
    print(export_inventory_json(inventory) if options.json else describe_inventory(inventory, InventoryFolder(path)))
    return 0


def describe_inventory(inventory: Inventory, folder: InventoryFolder | None = None) -> str:
    """Return a summary for people of the nodes, voters, addresses, expected outages and services."""
    configuration = inventory.configuration
    timing = configuration.timing
    voters = configuration.voters
    gateway = ", and the gateway breaks a tie" if configuration.tie_breaker else ""
    nodes = format_count(len(inventory.nodes), "node")
    may_fail = len(voters) + configuration.tie_breaker - configuration.majority
    lines = [
        f"{inventory.cluster}, epoch {configuration.epoch}: {nodes} ({', '.join(inventory.node_names)})",
        f"{format_count(len(voters), 'voter')} ({', '.join(voters)}{gateway}): "
        f"{configuration.majority} must be up, {may_fail} may fail",
    ]
    for floating in configuration.addresses:
        names = floating.candidate_names
        possible_holders = ", ".join(filter(floating.is_home, names))
        failback = "; returns to the preferred node" if floating.failback else ""
        cost = (floating.timing or timing).datagrams_per_second(len(voters), len(set(names).difference(voters)))
        heading = f"{floating.name}: {floating.address}{'' if floating.interface == AUTO else f' on {floating.interface}'}"
        lines.append(f"{heading}, held by one of {possible_holders}{failback}; costs {cost:.0f} datagrams a second")
    for lease_timing in dict.fromkeys(floating.timing or timing for floating in configuration.addresses):
        address_names = [
            floating.name for floating in configuration.addresses if (floating.timing or timing) == lease_timing
        ]
        applies_to_all = len(address_names) == len(configuration.addresses)
        subject = (
            "an address answers"
            if applies_to_all
            else f"{' and '.join(address_names)} answer{'s' if len(address_names) == 1 else ''}"
        )
        expected_ms = lease_timing.expected_outage_ms()
        longest_ms = lease_timing.longest_outage_ms()
        lines.append(f"after a power cut {subject} again in {expected_ms:.0f} ms on average, {longest_ms:.0f} ms at most")
    return "\n".join(
        [
            *lines,
            *(describe_service_placement(inventory, service) for service in inventory.services if not service.app),
            *(line for app in apps_of(inventory) for line in (f"{app}:", *describe_app(inventory, app))),
            *describe_failure_limits(inventory),
            *describe_survival_of_all(inventory, folder),
        ]
    )


def describe_failure_limits(inventory: Inventory) -> Iterator[str]:
    """Yield a line for each number of failed Pis, with the apps and other services that survive exactly so many."""
    names_by_count: dict[int, list[str]] = {}
    for name in dict.fromkeys(service.app_name for service in inventory.services):
        count = count_survived_failures(inventory, [service for service in inventory.services if service.app_name == name])
        names_by_count.setdefault(count, []).append(name)
    for count, names in sorted(names_by_count.items(), reverse=True):
        yield f"{format_count(count, 'Pi') if count else 'no Pi'} may fail for {join_with_and(names)}"


def format_count(number: int, noun: str) -> str:
    return f"{number} {noun}{'' if number == 1 else 's'}"


def describe_service_placement(inventory: Inventory, service: Service) -> str:
    """Return a line that says where a service runs, and how soon it starts elsewhere after a power cut."""
    floating = inventory.configuration.find_address(service.address) if service.address else None
    homes = list_possible_hosts(inventory, service)
    nodes = ", ".join(homes)
    prefix = f"{service.name}: {service.unit} runs"
    if floating is None:
        return f"{prefix} on {nodes}, without an address"
    address = f"{floating.name} ({floating.address})"
    if service.run is RunMode.EVERYWHERE:
        return f"{prefix} on {nodes}; {address} follows a healthy instance"
    if len(homes) < 2:
        return f"{prefix} where {address} is, only on {nodes or 'a node with all of its data'}"
    outage_s = (floating.timing or inventory.configuration.timing).longest_outage_ms() / 1_000
    fencing = ", or as soon as its unresponsive holder is powered off" if floating.fence else ""
    takeover = f"after a power cut it starts elsewhere within {outage_s:.1f} s{fencing}"
    return f"{prefix} where {address} is, on one of {nodes}; {takeover}"


COMMAND = Command(CheckOptions, run)
