"""The resources of a service on a node. Each change first writes what it adds to a list in a stamp, one entry per line:

    unit dnsmasq.service
    file /etc/dnsmasq.d/home.conf

A later inventory may not have the service any more, but the list still has it. `reset` uses the manifest, which has
everything.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace

from picluster.core.conditions.reasons import Code, Reason
from picluster.core.frozen import frozen_dataclass
from picluster.core.model import services as model
from picluster.core.model.backup import REFILLING_MARKER, RESTORING_MARKER, format_restore_conditions
from picluster.core.model.containers import Volume, service_of_unit
from picluster.core.model.service_notes import format_start_check
from picluster.core.unit_steps import UnitStep, format_runtime_command, format_step
from picluster.provision.facts import Facts, FactsQuery, UnitFact
from picluster.provision.plan import Change
from picluster.provision.remote.steps.files import Restore
from picluster.provision.remote.steps.images import RemoveImages
from picluster.provision.remote.steps.system import WriteStamp
from picluster.provision.remote.steps.units import ChangeUnit, RefreshUnit
from picluster.provision.resources import HEADING, Dependency, TextFile
from picluster.provision.restarts import ENABLED_STATES, MISSING_UNIT, RUNNING, Service, hash_dependencies, is_due
from picluster.provision.steps import Step
from picluster.services.containers.install import format_start_timeout

LIST = "services"
REMOVAL_REASON = "is no longer needed here"
ORDERS = f"/run/picluster/{model.ORDERS_FILE_NAME}"


def format_lease_drop_in(service: model.Service, *, has_folders: bool = False) -> str:
    """Return the text of the systemd drop-in that lets a service start only with its lease, and opens and closes its
    volumes.

    The start condition opens the volumes, since a drop-in's ExecStartPre runs after those of the unit, which may need the
    data. A refusal then skips the start, which no part of ExecStart could do. The commands run as root, outside the
    service's sandbox (the plus sign, man 5 systemd.service): otherwise a service without access to /run could never start.
    `has_folders` says that the service has uncopied volumes on this node, whose check follows.
    """
    copied_volumes = [volume.name for volume in service.volumes if volume.is_copied]
    markers = [f"{volume.path}/{REFILLING_MARKER}" for volume in service.volumes if volume.mirrored]
    refill_check = format_start_check(service.name, markers, Code.REFILL_UNFINISHED, str(Reason(Code.REFILL_UNFINISHED)))
    conditions = (
        *(f"volume={volume}" for volume in copied_volumes),
        *(f"restoring={volume.path}/{RESTORING_MARKER}" for volume in service.volumes),
        *(["checks=more"] if markers or has_folders else []),
        *([f"update={service.unit}"] if _admission_prepares_updates(service, has_folders=has_folders) else []),
    )
    lines = (
        "[Service]",
        f"ExecCondition=+{format_runtime_command('admit', service.name, *conditions)}",
        f"Slice={model.slice_of(service.name)}",
        f"TimeoutStartSec={format_start_timeout(service)}",
        f"TimeoutStopSec={service.stop_s}",
        *([f"ExecStartPre=+{refill_check}"] if markers else []),
        *([f"ExecStopPost=+{format_runtime_command('release', service.name, *copied_volumes)}"] if copied_volumes else []),
    )
    return HEADING + "".join(f"{line}\n" for line in lines)


def _admission_prepares_updates(service: model.Service, *, has_folders: bool) -> bool:
    """That saves a start of the runtime. But an update is prepared last, so not if the check of folders follows."""
    is_app = service.container is not None and service.container.like_docker
    return is_app and service.run is model.RunMode.ONCE and not has_folders


def format_folders_drop_in(service: model.Service, folders: Sequence[Volume]) -> str:
    """Return the text of the drop-in that checks the service's volumes without copies before each start."""
    gate = format_step(UnitStep.CHECK_FOLDERS, service.name, *(f"{volume.name}={volume.path}" for volume in folders))
    paths = (volume.path for volume in folders if service.run is model.RunMode.EVERYWHERE)
    lines = ("[Service]", *format_restore_conditions(service.name, paths, is_last=False), f"ExecCondition=+{gate}")
    return HEADING + "".join(f"{line}\n" for line in lines)


def folders_drop_in_path(unit: str) -> str:
    """Return the path of the drop-in that checks folders. It is read after that of the lease, and before that of an
    update."""
    return f"/etc/systemd/system/{unit}.d/picluster.folders.conf"


def format_orders_drop_in(service: model.Service) -> str:
    """Return the text of the drop-in that keeps systemd from starting a stopped service that runs everywhere, as at a
    boot."""
    return f"{HEADING}[Service]\nExecCondition=+{format_step(UnitStep.CHECK_ORDERS, service.name)}\n"


def orders_drop_in_path(unit: str) -> str:
    """Return the path of the drop-in that enforces an order to stop. It is read before picluster's other drop-ins."""
    return f"/etc/systemd/system/{unit}.d/picluster-orders.conf"


def format_boot_drop_in(service: model.Service) -> str:
    """Return the text of the drop-in that starts a service's unit at boot.

    Enabling does that only for a unit with a suitable [Install] section. This works for any unit (man 5 systemd.unit).
    """
    return f"{HEADING}[Unit]\nWants={service.unit}\n"


def boot_drop_in_path(unit: str) -> str:
    return f"/etc/systemd/system/multi-user.target.d/picluster-{unit}.conf"


def format_updates_drop_in(service: model.Service, *, has_folders: bool = False) -> str:
    """Return the text of the drop-in which says that each start of an app's container prepares a pending update.

    It stays between updates, so that an update needs no reload of systemd to add and remove it.
    """
    if _admission_prepares_updates(service, has_folders=has_folders):
        return f"{HEADING}# The start condition in picluster.conf prepares updates.\n"
    return f"{HEADING}[Service]\nExecCondition=+{format_step(UnitStep.PREPARE_UPDATE)} %n\n"


class Listing(WriteStamp):
    """The step that writes the node's list of the units and files that were added for services."""

    entries: frozenset[str]

    def __init__(self, entries: frozenset[str]) -> None:
        super().__init__(LIST, "\n".join(sorted(entries)))
        object.__setattr__(self, "entries", entries)


def unit_entry(unit: str) -> str:
    return f"unit {unit}"


def file_entry(path: str) -> str:
    return f"file {path}"


def get_installed_entries(facts: Facts) -> frozenset[str]:
    """Return the entries for all units and files that were added to the node for services, and not removed yet."""
    return frozenset(facts.stamps.get(LIST, "").splitlines())


@frozen_dataclass
class ServiceFile(TextFile):
    unit: str = ""
    everywhere: bool = False
    """Whether the unit runs on several nodes."""

    def plan_changes(self, facts: Facts) -> Iterator[Change]:
        """Yield the change that writes the file and adds it to the node's list, if the file differs.

        If the unit runs here and on other nodes, the change is made on one node at a time.
        """
        rolling_unit = self.unit if self.everywhere and _is_running(self.unit, facts) else ""
        for change in TextFile.plan_changes(self, facts):
            yield _prepend_listing_step(
                replace(change, rolls=rolling_unit), facts, unit_entry(self.unit), file_entry(self.path)
            )


@frozen_dataclass
class DropIn(ServiceFile):
    """Settings for a unit that is started and stopped with the lease of its address. systemd reads them at once, since the
    next change may install the unit, which starts it.

    The executor finds a service by its slice. A unit that runs already is outside of it, so it is stopped; the executor
    starts it on the node that holds the lease.
    """

    def plan_changes(self, facts: Facts) -> Iterator[Change]:
        """Yield the change that writes the drop-in and has systemd read it. A unit that ran without it is stopped."""
        is_stray = self.path not in facts.files and _is_running(self.unit, facts)
        reload_steps = (RefreshUnit(self.unit, "stopped"),) if is_stray else _plan_reload(self.unit, facts)
        meaning = (
            f"{self.unit} is running: it will be stopped, then started on the node that holds its address"
            if is_stray
            else ""
        )
        for change in ServiceFile.plan_changes(self, facts):
            yield replace(change, steps=(*change.steps, *reload_steps), meaning=meaning)


@frozen_dataclass
class StartCondition(ServiceFile):
    """A drop-in that systemd reads at once. A unit that runs is left alone."""

    def plan_changes(self, facts: Facts) -> Iterator[Change]:
        for change in ServiceFile.plan_changes(self, facts):
            yield replace(change, steps=(*change.steps, *_plan_reload(self.unit, facts)))


@frozen_dataclass
class EverywhereUnit(Service):
    """The unit of a service that runs on every candidate. If it was stopped by hand, it stays stopped."""

    service: str = ""
    """The service's name in the inventory."""

    @property
    def question(self) -> FactsQuery:
        return FactsQuery(units=(self.name,), stamps=tuple(self.dependencies), files=(ORDERS,))

    @property
    def dependencies(self) -> Mapping[str, tuple[Dependency, ...]]:
        """The files whose change restarts or reloads the unit, by the name of their stamp."""
        return _map_stamps_to_files(self)

    def plan_changes(self, facts: Facts) -> Iterator[Change]:
        """Yield the change that enables, starts, restarts or reloads the unit as needed. One stopped by hand is not
        started."""
        if self.service in _list_stopped_services(facts):
            yield from self._plan_changes_while_stopped(facts)
            return
        for change in Service.plan_changes(self, facts):
            is_running = _is_running(self.name, facts)
            adjusted_change = replace(
                change, meaning=change.meaning if is_running else "", rolls=self.name if is_running else ""
            )
            yield _prepend_listing_step(adjusted_change, facts, unit_entry(self.name))

    def _plan_changes_while_stopped(self, facts: Facts) -> Iterator[Change]:
        """Yield the change that enables a unit which was stopped by hand and updates its stamps, without starting it.

        The unit will start with the present files. It is enabled, since a service that was removed while stopped, and is
        added again, is started by the executor.
        """
        digests = {name: hash_dependencies(dependencies) for name, dependencies in self.dependencies.items()}
        is_enabled = facts.units.get(self.name, MISSING_UNIT).enabled in ENABLED_STATES
        if not is_enabled or any(is_due(facts, name, digest) for name, digest in digests.items()):
            unit_step = RefreshUnit(self.name) if is_enabled else ChangeUnit(self.name, enabled=True)
            change_steps = (unit_step, *(WriteStamp(name, digest) for name, digest in digests.items()))
            change = Change(
                self.part, self.name.removesuffix(".service"), "has changed, but was stopped manually", change_steps
            )
            yield _prepend_listing_step(change, facts, unit_entry(self.name))

    def _choose_state(self, facts: Facts, unit: UnitFact) -> tuple[str, str]:
        """Return the state into which the unit has to be brought, such as `restarted`, and the reason.

        A unit that was not running is restarted, since its package may have started it before its files were written.
        """
        state, reason = Service._choose_state(self, facts, unit)
        return ("restarted" if state == "started" and unit.active not in RUNNING else state), reason


@frozen_dataclass
class OnceUnit(Service):
    """The unit of a service that starts and stops with the lease of its address; `up` never starts it."""

    slice: str = ""
    """The executor finds and stops the service in this slice, so a change of it requires a restart."""
    is_new: bool = False
    """Whether picluster did not control the unit before."""

    @property
    def question(self) -> FactsQuery:
        if service_of_unit(self.name):
            return FactsQuery(active_units=(self.name,), stamps=tuple(self.dependencies))
        return FactsQuery(units=(self.name,), stamps=tuple(self.dependencies))  # the name may be an alias

    @property
    def dependencies(self) -> Mapping[str, tuple[Dependency, ...]]:
        """The files whose change restarts or reloads the unit, by the name of their stamp."""
        return _map_stamps_to_files(self)

    def plan_changes(self, facts: Facts) -> Iterator[Change]:
        """Yield the change that restarts or reloads the running unit and updates its stamps, if its files or slice differ. A
        new unit is neither restarted nor reloaded. The change also adds the unit to the node's list."""
        restart_digest = f"{hash_dependencies(self.restart_for)} {self.slice}"
        reload_digest = hash_dependencies(self.reload_for)
        stamps = {self.name: restart_digest, f"{self.name}.reload": reload_digest}
        outdated_stamps = [name for name, digest in stamps.items() if facts.stamps.get(name) != digest]
        if not outdated_stamps:
            return
        state = ""
        if not self.is_new:
            state = "restarted" if self.name in outdated_stamps else "reloaded"
        change_steps = (RefreshUnit(self.name, state), *(WriteStamp(name, digest) for name, digest in stamps.items()))
        meaning = self.restart_meaning if state == "restarted" and _is_running(self.name, facts) else ""
        change = Change(
            self.part, self.name.removesuffix(".service"), self._describe_change(facts), change_steps, meaning=meaning
        )
        yield _prepend_listing_step(change, facts, unit_entry(self.name))

    def _describe_change(self, facts: Facts) -> str:
        if self.is_new:
            return "starts with its address"
        return (
            "has not reloaded the changed files" if _is_running(self.name, facts) else "has changed, but is not running here"
        )


@frozen_dataclass
class Leftovers:
    """Removes what was added for services and is no longer needed here: units are stopped, and replaced files are restored.
    Packages stay, since other programs may use them by now."""

    part: str
    expected: frozenset[str]
    """The entries that are still needed."""

    @property
    def question(self) -> FactsQuery:
        return FactsQuery(stamps=(LIST,))

    def plan_changes(self, facts: Facts) -> Iterator[Change]:
        """Yield a change that takes each entry which is no longer expected off the node's list. Units come first: they are
        stopped and disabled, and the images of their containers are removed. Files are restored."""
        entries = get_installed_entries(facts)
        # Units before files: a unit needs its files until it has stopped.
        for entry in sorted(entries - self.expected, key=lambda entry: (not entry.startswith("unit "), entry)):
            entries -= {entry}
            kind, _, name = entry.partition(" ")
            if kind == "unit":
                images = (RemoveImages(service_of_unit(name)),) if service_of_unit(name) else ()
                change_steps: tuple[Step, ...] = (ChangeUnit(name, enabled=False, state="stopped"), *images)
            else:
                change_steps = (Restore(name),)
            yield Change(self.part, name, REMOVAL_REASON, (*change_steps, Listing(entries)))


def _list_stopped_services(facts: Facts) -> frozenset[str]:
    """Return the names of the services that were stopped by hand, from the agent's file of orders.

    The boot's name in that file is ignored: /run is empty after each boot, and a container may show the agent another name.
    """
    file = facts.files.get(ORDERS)
    lines = ((file.content if file else None) or b"").decode(errors="replace").splitlines()
    rows = (line.split() for line in lines[1:])
    return frozenset(fields[2] for fields in rows if len(fields) == 3 and fields[1] == "stopped")


def _plan_reload(unit: str, facts: Facts) -> tuple[Step, ...]:
    """Return the step that has systemd read a unit's new drop-in at once. A container without a unit file needs none: no
    package can start it, and systemd will read the drop-in together with that file."""
    is_installed = f"/etc/systemd/system/{unit}" in facts.files or _is_running(unit, facts)
    return () if service_of_unit(unit) and not is_installed else (ChangeUnit(unit),)


def _is_running(unit: str, facts: Facts) -> bool:
    return unit in facts.units and facts.units[unit].active in RUNNING


def _map_stamps_to_files(service: Service) -> Mapping[str, tuple[Dependency, ...]]:
    """Return the files for which the service restarts and those for which it reloads, by the name of their stamp.

    Both stamps are there even without files, since removing the last file is a change, too.
    """
    return {service.name: service.restart_for, f"{service.name}.reload": service.reload_for}


def _prepend_listing_step(change: Change, facts: Facts, *entries: str) -> Change:
    """Return the change with a first step that adds `entries` to the node's list, unless the list has them already."""
    installed_entries = get_installed_entries(facts)
    return (
        change
        if installed_entries.issuperset(entries)
        else replace(change, steps=(Listing(installed_entries.union(entries)), *change.steps))
    )
