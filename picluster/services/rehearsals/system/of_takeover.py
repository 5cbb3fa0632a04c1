"""Rehearses one takeover: the installed version of an app, on a snapshot of this node's copy of its data."""

from __future__ import annotations

import re
import signal
import sys
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial
from pathlib import Path

from picluster.agent.commands.agent_access import RUN_DIR
from picluster.agent.configuration import read_node_settings
from picluster.agent.requests import GetStatus
from picluster.agent.system.control import ask
from picluster.core.conditions.reasons import Code
from picluster.core.conditions.rehearsals import find_node_rehearsal
from picluster.core.conditions.working import list_excused, observe_containers
from picluster.core.model.containers import Port, mounted_file_path
from picluster.core.model.inventory import Inventory
from picluster.core.model.readable_sizes import format_size
from picluster.core.model.services import Rehearsal, RehearsalOutcome, Service
from picluster.core.model.snapshot import ClusterSnapshot, ServiceView
from picluster.core.model.status import read_status
from picluster.core.system.programs import space_of
from picluster.errors import ControlError, CopyTooLargeError, GaveWayError, PiclusterError
from picluster.inventory.groups import ServiceGroup, group_of
from picluster.services.health.known_checks import find_port_check
from picluster.services.rehearsals.copy_settings import list_rehearsal_gaps
from picluster.services.rehearsals.records import REQUEST, RehearsalRecord, record_rehearsal, record_setup_error, redact_line
from picluster.services.rehearsals.results import CopyResult, judge_failure, judge_success, retry_on_setup_error
from picluster.services.rehearsals.schedule import find_app_holder, group_rehearsed_services
from picluster.services.rehearsals.system.installed_settings import find_installed_service
from picluster.services.rehearsals.system.node_checks import (
    UnmetNeed,
    describe_taken_port,
    find_unmet_need,
    list_published_ports,
)
from picluster.services.rehearsals.system.node_ports import is_port_taken
from picluster.services.rehearsals.system.record_file import read_machine_state, read_records, write_records
from picluster.services.rehearsals.system.rehearsal_slot import RESERVE_BYTES, RehearsalSlot, reserve_rehearsal_slot
from picluster.services.rehearsals.system.second_copy import SecondCopy, describe_memory_shortage
from picluster.services.rehearsals.system.snapshots import create_temporary_snapshots, find_rehearsal_obstacle
from picluster.services.system.health_checks import run_health_check
from picluster.services.system.reported_version import read_reported_version
from picluster.services.updates.trial import BRIEF_WATCH_S
from picluster.volumes.system.btrfs import PLACE

CONFIGURATION = Path("/etc/picluster/agent.toml")
INVENTORY = Path("/etc/picluster/cluster.toml")
WATCH_S = 3
RELEASE_WITHOUT_DEVICES = re.compile(r"0\.[1-6]\.")
"""These releases do not report which devices a privileged container uses."""


def main() -> int:
    """Wait for the node's rehearsal lock, rehearse the takeover of the app that the request file names, and record the
    result. An app that does not run, or is not set to be rehearsed, is skipped. Return 0, whatever the result."""
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(0))
    with reserve_rehearsal_slot(is_awaited=False) as slot:
        place = read_node_settings(CONFIGURATION)
        subject = Path(REQUEST).read_text(encoding="utf-8")
        parts = group_rehearsed_services(_fetch_cluster_snapshot()).get(subject)
        if (
            parts
            and find_app_holder(parts)
            and any(service.app_name == subject and service.is_rehearsed for service in place.inventory.services)
        ):
            _rehearse_and_record(slot, place.inventory, place.node.name, parts)
    return 0


def _rehearse_and_record(slot: RehearsalSlot, inventory: Inventory, node: str, parts: Sequence[ServiceView]) -> None:
    """Rehearse the app on this node, print the result, and write it to the node's records. An error in the setup is retried,
    and then recorded instead of raised.

    The start is recorded first, so that a crash of the node is noticed. A rehearsal that gives way leaves the records as
    they were.
    """
    subject = parts[0].app_name
    records = read_records()
    machine = read_machine_state()
    subjects = {service.app_name for service in inventory.services}
    last = records.find_record(subject)
    version = read_reported_version(parts[0].name)[1]
    ran_here = find_app_holder(parts) == node
    now_s = time.time()
    rehearsal = Rehearsal(
        subject, RehearsalOutcome.SKIPPED, version, cause="its rehearsal was interrupted", ran_here=ran_here
    )
    interim_record = (
        last if last and last.rehearsal.version == version else RehearsalRecord(rehearsal, machine, now_s, now_s)
    )
    write_records(records.replace_record(replace(interim_record, begun_s=now_s), subjects))
    takeover = TakeoverRehearsal(
        slot, inventory, node, rehearsal, WATCH_S if last else BRIEF_WATCH_S
    )  # `up` waits for the first
    is_asked = bool((reported := find_node_rehearsal(parts[0], node)) and reported.is_asked)
    try:
        rehearsal = retry_on_setup_error(partial(takeover.rehearse, parts[0].name), print, time.sleep)
        print(f"{subject}: {rehearsal.outcome.value}: {rehearsal.cause or f'it responded after {rehearsal.ready_ms} ms'}")
    except (GaveWayError, SystemExit) as error:
        write_records(records)
        print(
            f"{subject} will be rehearsed later: {error if isinstance(error, GaveWayError) else 'the rehearsal was stopped'}"
        )
        return
    except (PiclusterError, OSError) as error:  # its text may quote any program, so it stays on this node
        print(f"the rehearsal of {subject} could not be set up: {error}")
        write_records(
            records.replace_record(record_setup_error(last, rehearsal, machine, time.time(), is_asked=is_asked), subjects)
        )
        return
    record = record_rehearsal(last, rehearsal, machine, time.time(), is_asked=is_asked)
    write_records(records.replace_record(record.watch_ports(takeover.ports), subjects))


class TakeoverRehearsal:
    """One rehearsal of a takeover. Its result is `blank` with the findings filled in."""

    def __init__(
        self, slot: RehearsalSlot, inventory: Inventory, node: str, blank: Rehearsal, watch_s: float = WATCH_S
    ) -> None:
        self._slot = slot
        self._inventory = inventory
        self._node = node
        self._blank = blank
        self._watch_s = watch_s
        self.ports: list[Port] = []
        """The ports of the node that the app needs, as far as they are known."""

    def rehearse(self, member: str) -> Rehearsal:
        """Check the node, run copies of the group of the service `member`, and return the result of the rehearsal.

        No copy runs if the settings are not installed, the node lacks something, or the group cannot be copied; the result
        then names the cause. `self.ports` gets the ports that the group needs. Raises GaveWayError if the app has changed
        meanwhile, and PiclusterError or OSError if the rehearsal cannot be set up.
        """
        snapshot = _fetch_cluster_snapshot()
        group = group_of(self._inventory.services, member)
        installed = tuple(filter(None, map(find_installed_service, group.services)))
        if len(installed) < len(group.services):
            return replace(self._blank, cause="the inventory has settings for it that are not installed; run picluster up")
        views = {view.name: view for view in snapshot.services if any(view.name == part.name for part in installed)}
        if len(views) < len(installed) or not find_app_holder(
            group_rehearsed_services(snapshot).get(self._blank.subject, ())
        ):
            raise GaveWayError("it changed in the meantime")
        works_on_holder = observe_containers(views.values())
        required = [part for part in installed if part.name not in list_excused(works_on_holder, works_on_holder)]
        self.ports = [port for part in required for port in list_published_ports(part)]
        if not self._blank.ran_here and (
            need := find_unmet_need(required, [part.name for part in self._inventory.services])
        ):
            return self._blame_node(need)
        group = replace(group, services=choose_copies(required, views))
        if obstacle := find_rehearsal_obstacle(group) or describe_memory_shortage(group.services, RESERVE_BYTES):
            return replace(self._blank, cause=obstacle)
        gaps = [gap for part in required for gap in list_rehearsal_gaps(part)]
        holder = find_app_holder(list(views.values()))
        if any(node.name == holder and RELEASE_WITHOUT_DEVICES.match(node.version) for node in snapshot.nodes):
            gaps += [f"{part.name} is privileged" for part in required if part.container and part.container.is_privileged]
        try:
            return self._judge_copies(group, snapshot, works_on_holder, gaps)
        except CopyTooLargeError as error:
            return replace(self._blank, cause=str(error))

    def _judge_copies(
        self, group: ServiceGroup, snapshot: ClusterSnapshot, works_on_holder: Mapping[str, bool], gaps: list[str]
    ) -> Rehearsal:
        """Run the copies of the group, and return the rehearsal as passed, skipped or failed.

        A program in the node's network opens its ports itself. If some are taken, a second run shows the effect. The ports
        that working copies have opened are added to `ports`. `works_on_holder` tells which containers work on the holder,
        and so have to answer. `gaps` describes what the copies are known to lack; any entry turns a pass into a skip.
        """
        ending = self._run_copies(group, snapshot)
        if ending.reason:
            return build_failed_rehearsal(self._blank, ending, self._node, group)
        self.ports += ending.listeners
        if taken_ports := [
            port for port in ending.listeners if not self._blank.ran_here and is_port_taken(port, is_shared=True)
        ]:
            second_run = self._run_copies(group, snapshot, taken_ports)
            need = describe_taken_port(second_run.part, taken_ports[0])
            if second_run.reason:
                return self._blame_node(need)
            gaps = [need.cause, *gaps]
        return judge_success(self._blank, replace(ending, gaps=(*gaps, *ending.gaps)), works_on_holder)

    def _run_copies(self, group: ServiceGroup, snapshot: ClusterSnapshot, taken_ports: Sequence[Port] = ()) -> CopyResult:
        silent_services = {
            view.name
            for view in snapshot.services
            if any(reason.code is Code.PORT_SILENT for reason in view.running_reasons)
        }
        silent_services.update(part.name for part in group.services if self._has_moved_its_known_port(part))
        with create_temporary_snapshots(group.volumes) as place:
            copy = SecondCopy(self._slot, self._inventory, group.services, place)
            guard = _make_guard(self._slot, group, snapshot)
            return copy.simulate_takeover(self._watch_s, silent_services, guard, taken_ports)

    def _has_moved_its_known_port(self, service: Service) -> bool:
        """Tell whether the running service is silent at a port that its settings do not name, and its image usually has."""
        check = None if service.port_check else find_port_check(service)
        floating = self._inventory.configuration.find_address(service.address or "")
        return bool(check and floating and run_health_check(replace(check, at=str(floating.address))))

    def _blame_node(self, need: UnmetNeed) -> Rehearsal:
        """Return a failed rehearsal whose cause is that this node cannot meet the need. Raises if the rehearsal was
        aborted."""
        self._slot.raise_if_aborted()  # after a real takeover the app itself has its ports
        cause = redact_line(need.cause, ())
        return replace(
            self._blank, outcome=RehearsalOutcome.FAILED, part=need.service, cause=cause, cure=need.fix, blames_node=True
        )


def choose_copies(required: Sequence[Service], views: Mapping[str, ServiceView]) -> tuple[Service, ...]:
    """Return the services of which copies are run, with the memory that they use. `views` are those of the group.

    Side parts that need a device are left out. The rest may still show a failure.
    """
    runnable = [part for part in required if not (part.devices and views[part.name].is_side_part)]
    left_out = views.keys() - {part.name for part in runnable}
    runnable = [replace(part, after=tuple(name for name in part.after if name not in left_out)) for part in runnable]
    return tuple(replace(part, memory_mb=views[part.name].memory_mb or 0) for part in runnable)


def build_failed_rehearsal(blank: Rehearsal, ending: CopyResult, node: str, group: ServiceGroup) -> Rehearsal:
    """Return `blank` filled in as a failed rehearsal, with the group's secrets hidden in the app's lines."""
    secrets = list(_read_secret_files(group.services))
    return judge_failure(blank, ending, node, secrets, partial(_advise_on_free_space, node, group))


def _advise_on_free_space(node: str, group: ServiceGroup) -> str:
    places = {"on its card": Path("/var/lib")} | {f"in {volume.name}": PLACE / volume.name for volume in group.volumes[:3]}
    free = ", ".join(f"{format_size(space_of(path).free_bytes)} free {name}" for name, path in places.items())
    return f"Free up space on {node}, or remove the size limit of its volume: it has {free}"


def _make_guard(slot: RehearsalSlot, group: ServiceGroup, first_snapshot: ClusterSnapshot) -> Callable[[], None]:
    """Return a function, to be called regularly, that kills the copies if the rehearsal must not go on.

    That is so when a takeover is near, when their version is no longer the present one, and before they fill a disk.
    """
    # A volume that grows has the room of the card, though for moments it shows less.
    fixed_volumes = (volume for volume in group.volumes if volume.disks or not volume.grows)
    places = (Path("/var/lib"), *(PLACE / volume.name for volume in fixed_volumes))
    min_free_bytes = {place: space_of(place).free_bytes // 2 for place in places}

    def read_fingerprint() -> object:
        return INVENTORY.stat().st_mtime_ns, read_reported_version(group.services[0].name)

    first_fingerprint = read_fingerprint()

    def abort_if_necessary() -> None:
        """Kill the copies if an address has lost its holder, the node was changed, or half of the free space is gone."""
        with suppress(ControlError):  # the agent restarts
            snapshot = _fetch_cluster_snapshot()
            if any(
                address.holder and not getattr(snapshot.find_address(address.name), "holder", "")
                for address in first_snapshot.addresses
            ):
                slot.give_way("an address lost its holder")
        if read_fingerprint() != first_fingerprint:
            slot.give_way("the node was changed")
        if any(space_of(place).free_bytes < min_free_bytes[place] for place in places):
            slot.abort(CopyTooLargeError("a second copy would use too much of the free space"))

    return abort_if_necessary


def _fetch_cluster_snapshot() -> ClusterSnapshot:
    """Ask this node's agent for the state of the cluster. Raises ControlError."""
    return read_status(ask(RUN_DIR, GetStatus()).get("status")).cluster


def _read_secret_files(services: Sequence[Service]) -> Iterator[str]:
    for service in services:
        for path, _ in service.secrets:
            file = Path(mounted_file_path(service.name, path) if service.container else path)
            yield file.read_text(encoding="utf-8", errors="replace")


if __name__ == "__main__":
    sys.exit(main())
