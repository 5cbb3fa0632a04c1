"""Test failover by crashing the node that holds a floating address, and measure the outage. Asks for confirmation first.

    picluster drill                     test the first service that can move; type the node's name to confirm
    picluster drill --address web -y    test the address web, without asking
    picluster drill immich              crash the node that runs immich, and show the phases of its outage
    picluster drill --dry-run           only check that a drill is possible
    picluster drill --by sysrq          crash the kernel instead of cutting the power at a smart plug
    picluster drill --history           show earlier results

If the node has a smart plug, its power is cut and restored afterwards. Otherwise its kernel reboots
immediately. Services are not stopped first. The drill is refused if no other node could take over. It is also
refused if the cluster already has problems, unless you give --force. See docs/guides/takeovers.md.

Exit code 0: the outage was as short as your lease predicts and the node is back; 1: the outage was too long, the
measurement was inconclusive, or the node is not back; 2: nothing was done.
"""

from __future__ import annotations

import json
import os
import sys
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager, nullcontext, suppress
from dataclasses import replace
from ipaddress import ip_address
from pathlib import Path

from picluster.core.console.command import Command
from picluster.core.console.dialogue import ask_at_terminal, show_message
from picluster.core.console.glyphs import choose_glyphs
from picluster.core.console.options import Completion, DryRunOption, YesOption, flag, option, words
from picluster.core.measures import NS_PER_S
from picluster.core.model.inventory import FloatingAddress, Inventory
from picluster.core.model.services import Service
from picluster.core.system.network.own_addresses import list_own_interfaces
from picluster.core.system.termination import interrupt_on_termination
from picluster.errors import AccessError, PiclusterError
from picluster.failover.system.address_probe import PORT, RequestProber, TcpProber
from picluster.inventory.apps import services_named
from picluster.inventory.commands.inventory_option import InventoryOption, find_inventory, resolve_inventory_name
from picluster.inventory.files import read_file, read_inventory
from picluster.inventory.value_reader import suggest_option
from picluster.power.commands.node_outlets import load_node_outlet, read_local_boot_id, warn
from picluster.power.drill import text as drill_text
from picluster.power.drill.drill import BEFORE_NS, SAMPLE_S, Drill
from picluster.power.drill.outage import find_longest_outage
from picluster.power.drill.past_drills import append_history_entry, drill_history_path, read_drill_history
from picluster.power.drill.records import CUT_METHODS, DrillMeasurement, DrillPlan
from picluster.power.drill.service_outage import (
    ServiceOutage,
    adjust_verdict_for_port,
    analyze_service_outage,
    discard_podman_answers,
    find_client_port,
    is_behind_proxy,
    longest_start_s,
    needs_newer_start_times,
)
from picluster.power.drill.service_start import ANSWER_S, ServiceStartTimes, fetch_start_times
from picluster.power.drill.text import WIDTH, ServiceResult
from picluster.provision.commands.console import LogWatcher, QuietWatcher
from picluster.provision.commands.ssh_session import Session, lock_cluster, open_session
from picluster.provision.nodes.calls import send_quietly
from picluster.services.firewall.requests import AdmitGuest
from picluster.sites import relay
from picluster.sites.guarded_ports import is_restricted
from picluster.sites.settings import HTTP_PORTS, Site, Sites

CONNECTION_INTERVAL_NS = 10_000_000
"""The time between two connections to a service: each is work for it."""
REQUEST_INTERVAL_NS = 50_000_000
"""The time between two probes through the reverse proxy, where each is a whole request."""
ANSWERING_S = 30
"""How long a service may take to answer after it has started."""


def port_number(word: str) -> int:
    """Parse a TCP port number. Raises ValueError for anything else."""
    port = int(word)
    if not 0 < port < 1 << 16:
        raise ValueError(word)
    return port


class DrillOptions(InventoryOption, DryRunOption, YesOption):
    names: tuple[str, ...] = words(
        "SERVICE",
        completes=Completion.INVENTORIES | Completion.SERVICES,
        help="the app or service to measure (default: the first that can move); an inventory name may precede it",
    )
    address: str | None = option(
        "--address",
        metavar="NAME",
        completes=Completion.ADDRESSES,
        help="crash the holder of this floating address (default: the address of the service)",
    )
    port: int = option(
        "--port",
        parse=port_number,
        default=PORT,
        metavar="N",
        help="probe the address at this TCP port, which may be open or closed (default: %(default)s)",
    )
    by: str | None = option(
        "--by",
        choices=CUT_METHODS,
        help="cut the node's power, or crash its kernel by sysrq (default: power, if it is on a smart plug)",
    )
    force: bool = flag("--force", help="run the drill even if the cluster already has problems")
    history: bool = flag("--history", help="show the results of earlier drills instead of running one")
    json: bool = flag("--json", help="print the result as JSON (needs --yes)")


def run(options: DrillOptions) -> int:
    if options.json and not (options.yes or options.dry_run or options.history):
        raise PiclusterError(
            "cannot prompt with --json; add --yes to run the drill, or --dry-run to check whether it could run"
        )
    path, name = resolve_inventory_and_service(options.inventory, options.names)
    inventory = read_inventory(path)
    if options.history:
        return show_history(path, as_json=options.json)
    if name is None and options.address is None:
        name = choose_default_service(inventory)
    service = None if name is None else find_measurable_service(inventory, name)
    floating = choose_drill_address(inventory, options.address if service is None else service.address)
    if options.address not in (None, floating.name):
        show_message(f"! --address {options.address} is ignored because {name} has the address {floating.name}")
    # Lines instead of a live display: drawing would delay the prober's requests.
    watcher = QuietWatcher(inventory.nodes) if options.json else LogWatcher(inventory.nodes)
    with (
        nullcontext() if options.dry_run else lock_cluster(path, "drill"),
        open_session(path, inventory, watcher) as session,
    ):
        drill = DrillRun(session, service, options.port, in_json=options.json)
        return drill.run(floating, options.by, force=options.force, dry_run=options.dry_run, yes=options.yes)


def resolve_inventory_and_service(inventory_path: Path | None, arguments: Sequence[str]) -> tuple[Path, str | None]:
    """Return the inventory's path and the service's name, if any, from arguments that may name either.

    Raises PiclusterError if more than one service is named.
    """
    remaining = list(arguments)
    if inventory_path is None and remaining:
        with suppress(PiclusterError):
            inventory_path = resolve_inventory_name(remaining[0])
            del remaining[0]
    if len(remaining) > 1:
        raise PiclusterError(f"a drill measures one service at a time. Choose either {remaining[0]} or {remaining[1]}")
    return find_inventory(inventory_path), remaining[0] if remaining else None


def show_history(path: Path, *, as_json: bool) -> int:
    file = drill_history_path(path)
    history = read_drill_history(file, "drill")
    if as_json:
        print(json.dumps(history.entries, indent=2))
    else:
        print("\n".join(drill_text.describe_past_drills(history.entries)) or "no drills have been run yet")
    if history.not_understood:
        show_message(f"{file}: skipped {history.not_understood} malformed lines")
    return 0


def choose_drill_address(inventory: Inventory, name: str | None) -> FloatingAddress:
    """Return the named floating address; without a name, the first that has a service, or else the first.

    Raises PiclusterError if there is none.
    """
    addresses = sorted(inventory.configuration.addresses, key=lambda floating: not inventory.services_of(floating.name))
    names = [floating.name for floating in addresses]
    if not addresses:
        raise PiclusterError("the inventory has no floating address")
    floating = addresses[0] if name is None else inventory.configuration.find_address(name)
    if floating is None:
        raise PiclusterError(f"there is no floating address {name}. {suggest_option(str(name), names)}")
    return floating


def choose_default_service(inventory: Inventory) -> str | None:
    """Return the name of the first app or service that can be measured and has a node to move to, or None.

    Services with data are preferred.
    """
    for service in sorted(inventory.services, key=lambda service: not service.volumes):
        nodes = [node for node in inventory.candidates(service) if not service.describe_missing_data(node.name)]
        if len(nodes) > 1 and not service.devices:
            with suppress(PiclusterError):
                find_measurable_service(inventory, service.app_name)
                return service.app_name
    return None


def find_measurable_service(inventory: Inventory, name: str) -> Service:
    """Return the service to measure for the name of an app or service.

    Raises PiclusterError if there is none, or if it has no floating address or no reachable port.
    """
    parts = services_named(inventory, name)[::-1]  # an app is measured at the last container that has a port
    service = next((part for part in (*(part for part in parts if part.tcp_port), *parts)), None)
    if service is None:
        names = [other.name for other in inventory.services]
        raise PiclusterError(
            f"there is no service {name}. {suggest_option(name, names) if names else 'The inventory has none'}"
        )
    if service.address is None:
        raise PiclusterError(f"{name} has no floating address, so it does not move; choose a service with one")
    find_client_port(service)
    if is_behind_proxy(service):
        find_site(inventory, service)
    return service


def find_site(inventory: Inventory, service: Service) -> Site:
    """Return a site by which the reverse proxy reaches this service's unpublished port. Raises PiclusterError."""
    sites = inventory.setting(Sites)
    for site in relay.list_relayed_sites(inventory, sites) if sites else ():
        if site.service == service.name:
            return site
    raise PiclusterError(f"no site points to {service.app_name}, and it publishes no port. Try --address {service.address}")


class DrillRun:
    def __init__(self, session: Session, service: Service | None, port: int, *, in_json: bool) -> None:
        self._session = session
        self._service = service
        self._port = port
        self._in_json = in_json
        self._drill = Drill(
            session.inventory,
            session.pool,
            read_local_boot_id(),
            outlet_of=lambda node: load_node_outlet(session.path, node),
            emit=warn,
        )

    def run(self, floating: FloatingAddress, by: str | None, *, force: bool, dry_run: bool, yes: bool) -> int:
        """Plan the drill of an address, show the plan, and cut the holder once the user confirms. Return the exit code.

        `by` is the way to cut it, as in `Drill.survey`. A dry run or a declined confirmation returns 0. Raises
        PiclusterError if the cluster has problems, even in a dry run, unless `force` is set.
        """
        plan = self._drill.survey(floating, by)
        self._print_lines(drill_text.describe_drill_plan(plan, self._service))
        if plan.troubles and not force:
            troubles = "; ".join(plan.troubles)
            raise PiclusterError(
                f"the cluster has problems, so a drill would be unreliable: {troubles}. Use --force to run it anyway"
            )
        if dry_run:
            if self._in_json:
                print(json.dumps(drill_text.drill_plan_as_json(plan), indent=2))
            return 0
        if not (yes or self._confirm_by_node_name(plan)):
            show_message("nothing was done")
            return 0
        self._session.ask_for_password([plan.holder])
        with self._pass_restriction(floating):
            return self._measure_and_report(plan)

    @contextmanager
    def _pass_restriction(self, floating: FloatingAddress) -> Iterator[None]:
        """Have the nodes admit this computer to the service's port meanwhile, if that is not open to everyone."""
        service = self._service
        inventory = self._session.inventory
        if service is None or is_behind_proxy(service) or not is_restricted(inventory, service, find_client_port(service)):
            yield
            return
        nodes = inventory.candidates(service)
        own = (address for interface in list_own_interfaces((), ()) for address in interface.addresses)
        addresses = tuple(one for one in own if one.version == floating.address.version and not one.is_link_local)
        self._session.ask_for_password(nodes)
        send_quietly(self._session.pool, nodes, AdmitGuest(addresses), ANSWER_S)
        try:
            yield
        finally:
            send_quietly(self._session.pool, nodes, AdmitGuest(()), ANSWER_S)

    def _confirm_by_node_name(self, plan: DrillPlan) -> bool:
        """Ask the user to type the name of the node that will be cut, and return whether they did."""
        name = plan.holder.name
        try:
            return ask_at_terminal(f"Type {name} to crash it: ", secret=False) == name
        except AccessError as error:
            raise PiclusterError(f"crashing {name} needs confirmation, but there is no terminal. Add --yes") from error

    def _measure_and_report(self, plan: DrillPlan) -> int:
        """Cut the holder, measure, record and print the outage, and wait for the node's return. Return the exit code."""
        address = plan.floating.address
        service = self._service
        service_result = None
        with interrupt_on_termination(), TcpProber(address, self._port) as prober, ExitStack() as cleanup:
            client = None
            if service is not None:
                client = cleanup.enter_context(self._make_service_prober(service, plan.floating))
            measurement = self._drill.measure(plan, prober)
            if service is not None and client is not None:
                service_outage = self._measure_service_outage(service, plan, measurement, prober, client)
                timing = plan.floating.timing or self._session.inventory.configuration.timing
                service_result = ServiceResult(service, plan.floating, timing, service_outage)
        services_at_address = [other for other in self._session.inventory.services if other.address == plan.floating.name]
        measurement = replace(
            measurement,
            verdict=adjust_verdict_for_port(self._port, services_at_address, measurement.verdict, measurement.move),
        )
        history_entry = drill_text.build_history_entry(plan, measurement, time.time())
        if service_result is not None:
            history_entry["service"] = service_result.as_json()
        append_history_entry(drill_history_path(self._session.path), history_entry)
        is_timed = service_result is not None and service_result.away.reached
        self._print_lines(drill_text.describe_timeline(plan, measurement, with_length=not is_timed))
        if service_result is not None:
            self._print_lines(
                ["", *service_result.describe_outage(terminal_width(), choose_glyphs(sys.stdout.encoding)), ""]
            )
        recovery = self._drill.wait_for_return(plan, measurement, prober.now_ns)
        self._print_lines(
            [
                *drill_text.describe_node_return(plan, recovery),
                drill_text.describe_verdict(measurement, with_length=not is_timed),
            ]
        )
        if self._in_json:
            print(json.dumps(drill_text.drill_result_as_json(plan, measurement, recovery, history_entry), indent=2))
        is_service_down = service_result is not None and service_result.away.reached and service_result.away.away_ms is None
        return 0 if measurement.verdict.met and recovery.is_healthy and not is_service_down else 1

    def _make_service_prober(self, service: Service, floating: FloatingAddress) -> TcpProber:
        """Return a prober for the service's port, which goes through the reverse proxy if that port is unpublished."""
        if not is_behind_proxy(service):
            return TcpProber(floating.address, find_client_port(service), CONNECTION_INTERVAL_NS, accepted=True)
        site = find_site(self._session.inventory, service)
        reverse_proxy = ip_address(relay.find_required_source(self._session.inventory, site))
        key_file = read_file(self._session.secrets.directory / relay.KEY_SECRET, "Run picluster up")
        return RequestProber(
            reverse_proxy, HTTP_PORTS[0], REQUEST_INTERVAL_NS, relay.format_probe(site, key_file.text), relay.PROBE_ANSWERS
        )

    def _measure_service_outage(
        self, service: Service, plan: DrillPlan, measurement: DrillMeasurement, prober: TcpProber, client: TcpProber
    ) -> ServiceOutage:
        """Wait until the service answers again or its time is up, and return its outage divided into phases.

        The start of a service may take longer than the move of its address.
        """
        inventory = self._session.inventory
        since_ns = measurement.ordered_ns - BEFORE_NS
        deadline_ns = client.now_ns() + (longest_start_s(service, inventory.services) + ANSWERING_S) * NS_PER_S
        start: ServiceStartTimes | None = None
        while client.now_ns() < deadline_ns:
            answers = discard_podman_answers(
                service, client.probes(since_ns), measurement.ordered_ns, start or ServiceStartTimes()
            )
            outage = find_longest_outage(answers, measurement.ordered_ns)
            if outage is None or outage.ended_ns is not None:
                if start is None or needs_newer_start_times(
                    service, start
                ):  # not before an answer: asking slows a small Pi down
                    start = self._fetch_service_start(service, plan, measurement, client.now_ns)
                else:
                    break
            time.sleep(SAMPLE_S)
        return analyze_service_outage(
            service, prober.probes(since_ns), client.probes(since_ns), measurement.ordered_ns, start or ServiceStartTimes()
        )

    def _fetch_service_start(
        self, service: Service, plan: DrillPlan, measurement: DrillMeasurement, now_ns: Callable[[], int]
    ) -> ServiceStartTimes:
        """Ask the new holder how the service started. Return an empty record if the holder cannot be reached."""
        inventory = self._session.inventory
        cut_node = plan.holder.name
        node = inventory.node(measurement.holder or "")
        if node is None:
            return ServiceStartTimes()
        dependencies = [other for other in inventory.services if other.name in service.after]
        outcomes = self._session.pool.run_on_each(
            [node],
            lambda _node, shell: fetch_start_times(shell, service, dependencies, cut_node, now_ns),
            ANSWER_S * 3,
            quietly=True,
        )
        return outcomes[node.name].value or ServiceStartTimes()

    def _print_lines(self, lines: list[str]) -> None:
        if not self._in_json:
            self._session.watcher.clear_display()
            print("\n".join(lines), flush=True)


def terminal_width() -> int:
    """Return the number of columns of the terminal, or a default if the output goes elsewhere."""
    return (os.get_terminal_size().columns if sys.stdout.isatty() else 0) or WIDTH


COMMAND = Command(DrillOptions, run, only_looks=lambda options: options.history)
