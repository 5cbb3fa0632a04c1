"""The reverse proxy leaves a node out while another program has its ports there, such as the proxy of Docker's apps.

A stamp on the node says so. While it has a text, systemd does not start HAProxy, and the node reports that it cannot run the
reverse proxy, so the sites' address stays away. Otherwise HAProxy would take the ports at a boot, before Docker has started;
and Docker forwards a published port at all addresses of its machine, also at floating ones.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator
from dataclasses import fields

from picluster.core.frozen import frozen_dataclass
from picluster.core.model.inventory import Inventory
from picluster.core.model.service_notes import ports_stamp_name
from picluster.provision.facts import Facts, FactsQuery, ListenerFact
from picluster.provision.node_context import NodeContext, list_planned_services
from picluster.provision.plan import Change
from picluster.provision.remote.steps.system import Run, WriteStamp
from picluster.provision.remote.steps.units import ChangeUnit, RefreshUnit
from picluster.provision.resources import Resource
from picluster.provision.restarts import ENABLED_STATES, MISSING_UNIT, RUNNING
from picluster.services.install.desired_services import PART
from picluster.services.install.service_resources import LIST, EverywhereUnit, get_installed_entries, unit_entry
from picluster.sites.haproxy import list_bound_addresses
from picluster.sites.missed_access_rules import AccessGuard, list_access_guards
from picluster.sites.settings import HTTP_PORTS, REVERSE_PROXY, UNIT, Sites

STAMP = ports_stamp_name(REVERSE_PROXY)
ALL_ADDRESSES = ("0.0.0.0", "*", "[::]")  # noqa: S104  as ss writes them


def list_proxy_ports(inventory: Inventory) -> tuple[str, ...]:
    """Return the TCP ports of the reverse proxy: 80, 443 and each site's `listen`. Without sites there are none."""
    sites = inventory.setting(Sites)
    return tuple(map(str, (*HTTP_PORTS, *(site.listen for site in sites.sites if site.listen)))) if sites else ()


def find_rivals(listeners: Collection[ListenerFact], inventory: Inventory, units: Iterable[str] = ()) -> list[ListenerFact]:
    """Return the listening sockets of other programs that occupy ports which HAProxy needs.

    Listeners of the inventory's services and of `units` do not count, since `up` deals with them.
    """
    managed_units = {*units, *(service.unit for service in inventory.services)}
    lacking_ports = set(list_proxy_ports(inventory)) - {listener.port for listener in listeners if listener.unit == UNIT}

    def is_in_the_way(listener: ListenerFact) -> bool:
        """Return whether a listener's address overlaps with those at which HAProxy binds the same port."""
        bound_addresses = list_bound_addresses(inventory, int(listener.port))
        return listener.address in (*ALL_ADDRESSES, *bound_addresses) or not (
            bound_addresses or listener.address.startswith("[")
        )

    foreign_listeners = (
        listener for listener in listeners if listener.unit not in managed_units and listener.port in lacking_ports
    )
    return list(filter(is_in_the_way, foreign_listeners))


def describe_rivals(rivals: Iterable[ListenerFact]) -> str:
    """Return which programs occupy the reverse proxy's ports, such as `nginx.service has ports 80 and 443`."""
    ports: dict[str, dict[str, None]] = {}
    for rival in sorted(rivals, key=lambda rival: int(rival.port)):
        name = f"Docker's container {rival.container}" if rival.container else rival.unit or rival.program
        ports.setdefault(name, {})[rival.port] = None
    return ", and ".join(
        f"{name} has port{'s' if len(ports[name]) > 1 else ''} {' and '.join(ports[name])}" for name in ports
    )


def advise_on_rivals(rivals: Iterable[ListenerFact]) -> str:
    """Return advice on how to stop the programs or Docker containers that occupy the reverse proxy's ports."""
    names = " ".join(sorted({rival.container for rival in rivals if rival.container}))
    action = f"run docker update --restart=no {names} && docker stop {names} there" if names else "stop that program"
    return f"Once you no longer need it, {action}. Then run picluster up"


def list_resources(context: NodeContext) -> Iterator[Resource]:
    """Yield the resources that record whether the reverse proxy and the VPN may start, if this node may run them."""
    if any(service.answers_at for service in list_planned_services(context.inventory, context.node)):
        yield TakenPorts(list_proxy_ports(context.inventory), describe_rivals(_find_node_rivals(context)))
    yield from map(ConfirmedGuards, list_access_guards(context.inventory, context.node))


def runs_reverse_proxy(context: NodeContext) -> bool:
    has_proxy = any(service.answers_at for service in list_planned_services(context.inventory, context.node))
    return has_proxy and not _find_node_rivals(context)


def list_notes(context: NodeContext) -> Iterator[str]:
    """Yield a note for the plan if the reverse proxy already leaves this node out, and its ports are still taken."""
    if context.facts.stamps.get(STAMP) and (rivals := _find_node_rivals(context)):
        yield f"the reverse proxy skips it because {describe_rivals(rivals)}"


def keep_proxy_stopped(context: NodeContext, handlers: Iterable[Resource]) -> Iterator[Resource]:
    """Yield all handlers, with a `WaitingUnit` in place of the reverse proxy's if another program has its ports on this
    node."""
    is_left_out = bool(_find_node_rivals(context))
    for handler in handlers:
        if is_left_out and isinstance(handler, EverywhereUnit) and handler.service == REVERSE_PROXY:
            yield WaitingUnit(**{field.name: getattr(handler, field.name) for field in fields(handler)})
        else:
            yield handler


def _find_node_rivals(context: NodeContext) -> list[ListenerFact]:
    """Return the listeners that occupy the reverse proxy's ports on this node; none if picluster's HAProxy listens there."""
    if any(listener.unit == UNIT for listener in context.facts.listeners) and unit_entry(UNIT) in get_installed_entries(
        context.facts
    ):
        return []  # a new site with a taken port has to fail its trial, and must not end all other sites here
    installed_units = (entry.partition(" ")[2] for entry in get_installed_entries(context.facts))
    return find_rivals(context.facts.listeners, context.inventory, installed_units)


@frozen_dataclass
class TakenPorts:
    """A resource that keeps the stamp which says whether other programs have the reverse proxy's ports on a node."""

    ports: tuple[str, ...]
    conflict: str
    """The text that says which programs have the ports. It is empty if they are free."""

    @property
    def question(self) -> FactsQuery:
        """The facts to gather from the node: its stamps, and the listeners at the reverse proxy's ports."""
        return FactsQuery(stamps=(STAMP, LIST), ports=self.ports)

    def plan_changes(self, facts: Facts) -> Iterator[Change]:
        """Yield a change that sets or clears the stamp, if the ports have become taken or free."""
        if bool(self.conflict) == bool(facts.stamps.get(STAMP)):
            return
        stamp = (WriteStamp(STAMP, self.conflict),)
        if self.conflict:
            meaning = (
                f"{self.conflict}. It keeps running, and until it stops, the reverse proxy and its address skip this Pi"
            )
            yield Change(PART, "reverse proxy", "its ports are taken", stamp, meaning=meaning)
        else:
            yield Change(PART, "reverse proxy", "its ports are free now", stamp, meaning="the reverse proxy runs here too")


@frozen_dataclass
class ConfirmedGuards:
    """Lets a service start that learns in this run to wait for current access rules. Later the companion decides that."""

    guard: AccessGuard

    @property
    def question(self) -> FactsQuery:
        return FactsQuery(files=(self.guard.drop_in,))

    def plan_changes(self, facts: Facts) -> Iterator[Change]:
        drop_in = facts.files.get(self.guard.drop_in)
        if self.guard.confirmation.encode() not in ((drop_in and drop_in.content) or b""):
            step = Run("install", "-D", "--mode=644", "/dev/null", self.guard.confirmation)
            what = "reverse proxy" if self.guard.service == REVERSE_PROXY else self.guard.service
            yield Change(PART, what, "may start with these access rules", (step,))


@frozen_dataclass
class WaitingUnit(EverywhereUnit):
    """A unit of the reverse proxy that is installed and enabled, so that it can start as soon as the ports are free."""

    def plan_changes(self, facts: Facts) -> Iterator[Change]:
        """Yield a change that leaves the unit enabled but stopped, or that settles a pending restart without starting
        it."""
        unit = facts.units.get(self.name, MISSING_UNIT)
        # The installation of its package starts HAProxy, with a configuration that has no ports.
        may_run = unit.enabled not in ENABLED_STATES or (self.name == UNIT and unit.active in RUNNING)
        pending_change = next(self._plan_changes_while_stopped(facts), None)
        if may_run or pending_change:
            # A reload does nothing here, but with any other step an update would restart the reverse proxy on all nodes.
            step = ChangeUnit(self.name, enabled=True, state="stopped") if may_run else RefreshUnit(self.name, "reloaded")
            stamps = (stamp for stamp in (pending_change.steps if pending_change else ()) if isinstance(stamp, WriteStamp))
            yield Change(self.part, self.name.removesuffix(".service"), "waits for its ports", (*stamps, step))
