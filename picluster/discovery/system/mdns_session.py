"""One mDNS session on fixed interfaces: it announces this agent, queries for others, and reports their sightings.

Three rules differ from a usual mDNS browser:

- Queries ask for multicast answers only. If avahi runs as well, two programs use port 5353, and the kernel passes a unicast
  answer to only one of them.
- The query is repeated after pauses that double, up to an hour (RFC 6762 section 5.2), and lists as known answers only those
  agents whose address is still cached, which lasts two minutes. So agents that were separated at their start find each other
  after about the same time again. Known agents are asked for their address shortly before it expires: so a change that was
  announced while the cable was unplugged is still noticed. One multicast answer serves all.
- When a second run of an agent appears, the first one is asked whether it is still there. An ended run is silent, a second
  machine answers. The cache cannot tell: a run that lost its power stays in it for an hour.
"""

from __future__ import annotations

import asyncio
import math
import random
import socket
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from dataclasses import replace
from typing import Protocol, TypeVar

from zeroconf import DNSOutgoing, DNSPointer, DNSQuestion, RecordUpdate, RecordUpdateListener, Zeroconf, current_time_millis
from zeroconf import Error as ZeroconfError

# zeroconf exports these names, but does not declare them for type checkers.
from zeroconf.asyncio import AsyncServiceInfo, AsyncZeroconf

from picluster.core.frozen import frozen_dataclass
from picluster.core.model.inventory import Role
from picluster.core.model.local_network import DiscoveredAgent
from picluster.core.system.network.own_addresses import OwnInterface
from picluster.discovery.records import (
    SERVICE_TYPE,
    Announcement,
    choose_announced_addresses,
    is_agent_instance,
    parse_agent_records,
)

# RFC 1035 section 3.2, RFC 2782, RFC 3596
A = 1
PTR = 12
TXT = 16
AAAA = 28
SRV = 33
IN = 1
QUERY = 0

FIRST_QUESTIONS = 3
"""The number of queries after which the agent announces itself again."""
LONGEST_PAUSE_S = 3_600.0
REFRESHED_AT = (80, 85, 90, 95)
"""When a needed record is requested again, in percent of its time to live (RFC 6762 section 5.2)."""
SPREAD_S = 2.4
"""The longest random delay, so that one query serves all: 2 % of an address's two minutes."""
LONGEST_REFRESH_PAUSE_S = 60.0
"""The longest pause between checks for expiring records: shorter than any record's time to live."""
SETTLE_S = 1.2
"""Addresses that are missing in a new announcement stay cached for a second (RFC 6762 section 10.2)."""
IGNORE_AFTER_GOODBYE_S = 2.0
"""How long records of an instance are ignored after its goodbye: an answer that it had queued may follow up to half a second
later, and zeroconf treats the repetitions of the goodbye as copies of the first."""
REPORT_AGAIN_S = 60.0
"""An agent that is still received is reported again after this long."""
MOST_INSTANCES = 64
GOODBYES = 3

Value = TypeVar("Value")


def generate_query_pauses(random_between: Callable[[float, float], float]) -> Iterator[float]:
    """Yield the pause before each query, in seconds: a short one, then a second, then at least twice as long each time, up
    to an hour (RFC 6762 section 5.2). `random_between` returns a random number from a range."""
    yield random_between(0.02, 0.12)
    pause_s = random_between(1.0, 1.2)
    while True:
        yield pause_s
        pause_s = min(pause_s * random_between(2.0, 2.2), LONGEST_PAUSE_S)


class SightingReceiver(Protocol):
    """Receives all sightings, in the mDNS thread."""

    def put(self, sighting: DiscoveredAgent) -> None:
        """Accept a sighting of an agent; one without endpoints is a goodbye."""


@frozen_dataclass
class Instance:
    """The last reported sighting of an instance, and when it was reported, in milliseconds of zeroconf's clock."""

    sighting: DiscoveredAgent
    told_ms: float


class Session(RecordUpdateListener):
    """One announcement on fixed interfaces, and all instances that are received on them.

    Instances are identified by their full name in lower case, as DNS compares names.
    """

    def __init__(self, announcement: Announcement, interfaces: Sequence[OwnInterface], report: SightingReceiver) -> None:
        self._incarnation = announcement.incarnation
        self._is_observer = announcement.role is Role.OBSERVER
        """Whether this is an observer, which skips the usual delays: a user waits for it, and observers do not start
        together, as agents do after a power cut."""
        self._loopback = all(address.is_loopback for interface in interfaces for address in interface.addresses)
        self._sources = _choose_source_addresses(interfaces)
        self._service = _build_service_info(announcement, interfaces)
        self._report = report
        self._zeroconf: AsyncZeroconf | None = None
        self._tasks: list[asyncio.Future[None]] = []
        self._instances: dict[str, Instance] = {}
        self._changed_names: set[str] = set()
        self._answering_names: set[str] = set()
        self._departed_names: set[str] = set()
        self._settling: dict[str, asyncio.TimerHandle] = {}
        self._goodbye_ms: dict[str, float] = {}
        """When each instance sent its goodbye, in milliseconds of zeroconf's clock."""

    async def open(self) -> None:
        """Announce this agent, and start the queries for others. Raises OSError, RuntimeError or zeroconf's own error if
        multicast does not work. The queries go on in background tasks after this returns."""
        self._zeroconf = AsyncZeroconf(interfaces=self._sources)
        zeroconf = self._zeroconf.zeroconf
        await zeroconf.async_wait_for_start()
        if not zeroconf.engine.senders:
            raise OSError("no interface can join the multicast group")
        zeroconf.async_add_listener(self, None)
        # The name is unique, since it contains the incarnation, so no probe is needed.
        announcing = await self._zeroconf.async_register_service(self._service, cooperating_responders=True)
        background_jobs = announcing, self._query_forever(), self._refresh_forever()
        self._tasks = [asyncio.ensure_future(task) for task in background_jobs]

    async def close(self, *, goodbye: bool) -> None:
        """End the session, and with `goodbye` tell the network that this agent is gone. An agent's goodbye takes a quarter
        of a second, since it is sent three times with pauses."""
        for task in self._tasks:
            task.cancel()
        if self._zeroconf is None:
            return
        closing = self._zeroconf
        self._zeroconf = None
        # This removes the service from the registry, so that closing sends no goodbye.
        goodbye_message = closing.zeroconf.generate_unregister_all_services() if self._is_observer or not goodbye else None
        # Ignored: the session may not have opened completely, or its interface is gone.
        with suppress(OSError, RuntimeError, ZeroconfError):
            for _ in range(GOODBYES):
                if goodbye and goodbye_message is not None:
                    closing.zeroconf.async_send(goodbye_message)
            await closing.async_close()

    # Receiving. zeroconf calls these two methods for every datagram of answers.

    def async_update_records(self, zc: Zeroconf, now: float, records: list[RecordUpdate]) -> None:
        """Note which instances are affected by records that have arrived or expired. zeroconf calls this before it updates
        its cache. `now` is zeroconf's time in milliseconds, by which expiry is judged."""
        for update in records:
            record = update.new
            if isinstance(record, DNSPointer):
                if record.key == SERVICE_TYPE and is_agent_instance(record.alias):
                    names = self._departed_names if record.is_expired(now) else self._changed_names
                    names.add(record.alias.lower())
            elif record.is_expired(now):
                continue
            elif record.type in (A, AAAA):
                self._changed_names.update(service.key for service in zc.cache.async_entries_with_server(record.name))
            elif record.type in (SRV, TXT):
                self._changed_names.add(record.key)
                if record.type == SRV:
                    self._answering_names.add(record.key)

    def async_update_records_complete(self) -> None:
        """Report the noted instances that have changed or gone. zeroconf calls this after it has updated its cache."""
        for name in self._departed_names:
            self._handle_goodbye(name)
        for name in filter(is_agent_instance, self._changed_names - self._departed_names):
            self._report_if_changed(name, has_answered=name in self._answering_names)
        for names in (self._departed_names, self._changed_names, self._answering_names):
            names.clear()

    def _report_if_changed(self, name: str, *, has_answered: bool) -> None:
        """Store and report another agent's instance if it is new, has changed or is due again, except shortly after its
        goodbye.

        A new one causes a query for the previous run of its node. `has_answered` says that it has just sent a record itself.
        """
        sighting = self._read_cached_sighting(name)
        if sighting is None or sighting.incarnation == self._incarnation:
            return
        now_ms = current_time_millis()
        if now_ms - self._goodbye_ms.get(name, -math.inf) < IGNORE_AFTER_GOODBYE_S * 1_000:
            return
        if self._needs_report(name, sighting, now_ms, has_answered=has_answered):
            if name not in self._instances:
                self._query_previous_run(sighting)
            self._store_instance(name, Instance(sighting, now_ms))
            self._report.put(sighting)
        if has_answered:
            self._schedule_recheck(name)

    def _needs_report(self, name: str, sighting: DiscoveredAgent, now_ms: float, *, has_answered: bool) -> bool:
        """Return whether a sighting is new, has changed, or is due to be reported again. After a later run of the same node,
        an earlier one is only reported if it has just answered: then both exist. `has_answered` says that the instance's SRV
        record has just arrived; without it, an unchanged sighting is never reported again."""
        instance = self._instances.get(name)
        if instance is None:
            return True
        is_latest = self._find_latest_run(sighting) == name
        if instance.sighting != sighting:
            return has_answered or is_latest
        return has_answered and (not is_latest or now_ms - instance.told_ms > REPORT_AGAIN_S * 1_000)

    def _read_cached_sighting(self, name: str) -> DiscoveredAgent | None:
        """Return the agent that the cache has under this instance name; None if its records are incomplete, or are not an
        agent's."""
        if self._zeroconf is None:
            return None
        service = AsyncServiceInfo(SERVICE_TYPE, name)
        if not service.load_from_cache(self._zeroconf.zeroconf):
            return None
        hosts = map(_replace_zone_index, service.parsed_scoped_addresses())
        return parse_agent_records(service.text, service.port or 0, hosts, loopback=self._loopback)

    def _schedule_recheck(self, name: str) -> None:
        """Check the instance again when it has been silent long enough for its old addresses to expire."""
        if name in self._settling:
            self._settling[name].cancel()
        self._settling[name] = asyncio.get_running_loop().call_later(SETTLE_S, self._recheck_instance, name)

    def _recheck_instance(self, name: str) -> None:
        """Report a known instance again if it has changed, now that its old addresses have expired from the cache."""
        del self._settling[name]
        if name in self._instances:
            self._report_if_changed(name, has_answered=False)

    def _store_instance(self, name: str, instance: Instance) -> None:
        _put_last(self._instances, name, instance)

    def _handle_goodbye(self, name: str) -> None:
        """Forget an instance that is gone, and report its goodbye as a sighting without endpoints if it was known."""
        _put_last(self._goodbye_ms, name, current_time_millis())
        instance = self._instances.pop(name, None)
        if instance is not None:
            self._report.put(replace(instance.sighting, endpoints=()))

    def _find_latest_run(self, sighting: DiscoveredAgent) -> str | None:
        """Return the instance name of the most recently reported run of the sighting's node, or None if none is known."""
        identity = sighting.cluster, sighting.node
        names = (
            name
            for name, instance in self._instances.items()
            if (instance.sighting.cluster, instance.sighting.node) == identity
        )
        return next(reversed(list(names)), None)

    # Sending.

    async def _query_forever(self) -> None:
        """Query for all agents at growing intervals, and announce this agent once more after the first queries."""
        for number, pause_s in enumerate(generate_query_pauses(random.uniform), start=1):
            await asyncio.sleep(0 if self._is_observer and number == 1 else pause_s)
            self._query_all_agents()
            if number == FIRST_QUESTIONS:
                self._announce_again()

    async def _refresh_forever(self) -> None:
        """Keep asking each known instance for its address shortly before its cached record expires."""
        while True:
            since_ms = current_time_millis()
            future_times_ms = [
                moment for moments in self._compute_refresh_times().values() for moment in moments if moment > since_ms
            ]
            pause_s = (
                (min(future_times_ms) - since_ms) / 1_000 + random.uniform(0, SPREAD_S) if future_times_ms else math.inf
            )
            await asyncio.sleep(min(pause_s, LONGEST_REFRESH_PAUSE_S))
            now_ms = current_time_millis()
            # Instances that have answered meanwhile have later times now.
            for name, moments in self._compute_refresh_times().items():
                if any(since_ms < moment <= now_ms for moment in moments):
                    self._query_instance(name)

    def _compute_refresh_times(self) -> dict[str, list[float]]:
        """Return the times at which each known instance is asked for its address again, in milliseconds of zeroconf's
        clock."""
        if self._zeroconf is None:
            return {}
        cache = self._zeroconf.zeroconf.cache
        services = {name: cache.get_by_details(name, SRV, IN) for name in self._instances}
        return {
            name: [service.created + service.ttl * 10 * percent for percent in REFRESHED_AT]
            for name, service in services.items()
            if service is not None
        }

    def _announce_again(self) -> None:
        """Send this agent's announcement once more.

        zeroconf announces three times within half a second. Another announcement a second later (RFC 6762 section 8.3) also
        removes records that were younger than a second before, after two changes in quick succession.
        """
        if self._zeroconf is not None:
            zeroconf = self._zeroconf.zeroconf
            zeroconf.async_send(zeroconf.generate_service_broadcast(self._service, None))

    def _query_all_agents(self) -> None:
        """Send an mDNS query for all agents. Those whose address is still known need not answer (RFC 6762 section 7.1)."""
        if self._zeroconf is None:
            return
        zeroconf = self._zeroconf.zeroconf
        now_ms = current_time_millis()
        question = DNSOutgoing(QUERY)
        question.add_question(DNSQuestion(SERVICE_TYPE, PTR, IN))
        question.add_answer_at_time(self._service.dns_pointer(), 0)
        for record in zeroconf.cache.get_all_by_details(SERVICE_TYPE, PTR, IN):
            if isinstance(record, DNSPointer) and self._is_known_answer(zeroconf, record, now_ms):
                question.add_answer_at_time(record, now_ms)
        zeroconf.async_send(question)

    def _is_known_answer(self, zeroconf: Zeroconf, pointer: DNSPointer, now_ms: float) -> bool:
        """Return whether the pointer's instance was reported and its records are still fresh, so that it need not answer a
        query."""
        if pointer.alias.lower() not in self._instances or pointer.is_stale(now_ms):
            return False
        service = zeroconf.cache.get_by_details(pointer.alias, SRV, IN)
        return service is not None and not service.is_expired(now_ms)

    def _query_previous_run(self, sighting: DiscoveredAgent) -> None:
        """Ask the previous run of the sighting's node, after a short random delay, whether it still exists. Call this before
        the new run is stored."""
        previous_run = self._find_latest_run(sighting)
        if previous_run is not None:
            asyncio.get_running_loop().call_later(random.uniform(0.1, 0.5), self._query_instance, previous_run)

    def _query_instance(self, name: str) -> None:
        """Send a query for a known instance's SRV record, which it answers if it still runs."""
        if self._zeroconf is None or name not in self._instances:
            return
        question = DNSOutgoing(QUERY)
        question.add_question(DNSQuestion(name, SRV, IN))
        self._zeroconf.zeroconf.async_send(question)


def _put_last(entries: dict[str, Value], name: str, value: Value) -> None:
    """Store the value as the newest entry, and drop the oldest if there are more than `MOST_INSTANCES`."""
    entries.pop(name, None)
    entries[name] = value
    if len(entries) > MOST_INSTANCES:
        del entries[next(iter(entries))]


def _build_service_info(announcement: Announcement, interfaces: Sequence[OwnInterface]) -> AsyncServiceInfo:
    """Return zeroconf's description of this agent's service, with the best addresses of these interfaces."""
    own_addresses = (str(address) for interface in interfaces for address in interface.addresses)
    return AsyncServiceInfo(
        SERVICE_TYPE,
        announcement.instance,
        port=announcement.port,
        properties=announcement.text,
        server=announcement.host,
        parsed_addresses=list(choose_announced_addresses(own_addresses)),
    )


def _choose_source_addresses(interfaces: Sequence[OwnInterface]) -> list[str | int | tuple[tuple[str, int, int], int]]:
    """Return the addresses to send from: for each interface one of each family, for IPv6 a link-local one if possible.

    zeroconf identifies interfaces by address: if two have the same one, the second only uses its other family.
    """
    sources: dict[str, None] = {}
    for interface in interfaces:
        for version in (4, 6):
            addresses = [address for address in interface.addresses if address.version == version]
            best_first = sorted(addresses, key=lambda address: address.version == 6 and not address.is_link_local)
            sources.update(dict.fromkeys(map(str, best_first[:1])))
    return list(sources)


def _replace_zone_index(host: str) -> str:
    """Turn `fe80::1%2` into `fe80::1%eth0`, the form of endpoints. The host stays unchanged if it has no zone, or the
    interface is gone."""
    address, percent, index = host.partition("%")
    if not percent:
        return host
    try:
        return f"{address}%{socket.if_indextoname(int(index))}"
    except (OSError, ValueError):
        return host
