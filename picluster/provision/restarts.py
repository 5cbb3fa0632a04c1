"""Restarts and reloads of services after changes, and other effects that a changed file alone does not have.

A restart that follows a change gets lost if the connection is cut in between: the next run finds the file unchanged. So the
node keeps a stamp for each effect:

    no stamp        no change ever required this effect, so the service started with the present files
    empty           a dependency was changed and the effect is due; each such change writes this first
    a digest        of all dependencies when the effect took place last

`picluster.provision.compare` adds the empty stamp before each change; this module detects which effects are due.
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterator, Mapping
from typing import Protocol

from picluster.core.frozen import frozen_dataclass
from picluster.provision.facts import Facts, FactsQuery, UnitFact
from picluster.provision.plan import Change
from picluster.provision.remote.steps.files import Remove
from picluster.provision.remote.steps.system import WriteStamp
from picluster.provision.remote.steps.units import ChangeUnit
from picluster.provision.resources import Dependency, Resource
from picluster.provision.steps import Step

ENABLED_STATES = frozenset({"enabled", "static", "alias", "indirect", "generated"})
"""States of systemctl(1) is-enabled for units that need no enabling."""
RUNNING = frozenset({"active", "activating", "reloading"})
MISSING_UNIT = UnitFact("not-found", "", "")


class Handler(Resource, Protocol):
    """A resource with an effect that depends on other resources."""

    @property
    def dependencies(self) -> Mapping[str, tuple[Dependency, ...]]:
        """The resources whose change triggers an effect, by the name of the stamp that records that effect."""
        ...


@frozen_dataclass
class Effect:
    """Steps that must follow a change of the dependencies."""

    part: str
    what: str
    reason: str
    stamp: str
    needed: tuple[Dependency, ...]
    steps: tuple[Step, ...]

    @property
    def question(self) -> FactsQuery:
        return FactsQuery(stamps=(self.stamp,))

    @property
    def dependencies(self) -> Mapping[str, tuple[Dependency, ...]]:
        """The resources whose change triggers this effect, under the name of its stamp."""
        return {self.stamp: self.needed}

    def plan_changes(self, facts: Facts) -> Iterator[Change]:
        """Yield a change that runs the effect's steps and updates its stamp, if a dependency has changed since they last
        ran."""
        digest = hash_dependencies(self.needed)
        if is_due(facts, self.stamp, digest):
            yield Change(self.part, self.what, self.reason, (*self.steps, WriteStamp(self.stamp, digest)))


@frozen_dataclass
class Service:
    """A unit that must run, now and after each boot, with the present files."""

    part: str
    name: str
    restart_for: tuple[Dependency, ...] = ()
    reload_for: tuple[Dependency, ...] = ()
    may_idle: bool = False
    """Whether it may be inactive: units can have conditions (man 5 systemd.unit), such as a clock to set."""
    stale: str = ""
    """Why it must be reloaded regardless of the stamps, according to its own status."""
    restart_only: bool = False
    """Whether it cannot reload: then it is restarted instead."""
    restart_meaning: str = ""
    """The consequence of a restart for users (`Change.meaning`)."""

    @property
    def question(self) -> FactsQuery:
        """The query that asks the node for the unit's state, and for the stamps of its last restart and reload."""
        return FactsQuery(units=(self.name,), stamps=tuple(self.dependencies))

    @property
    def dependencies(self) -> Mapping[str, tuple[Dependency, ...]]:
        """The resources whose change requires a restart or a reload of the unit, by the name of the stamp for each."""
        by_stamp = {self.name: self.restart_for, f"{self.name}.reload": self.reload_for}
        return {stamp: resources for stamp, resources in by_stamp.items() if resources}

    def plan_changes(self, facts: Facts) -> Iterator[Change]:
        """Yield a change that enables the unit and starts, restarts or reloads it, unless it is enabled and runs with the
        present files."""
        unit = facts.units.get(self.name, MISSING_UNIT)
        if self.may_idle and unit.enabled.startswith("masked"):
            return  # The owner has switched it off, and systemctl would refuse to enable it.
        state, reason = self._choose_state(facts, unit)
        if unit.enabled not in ENABLED_STATES:
            reason = " and ".join(filter(None, (reason, "does not start at boot")))
        if reason:
            unit_steps = [ChangeUnit(self.name, enabled=True, state=state)]
            stamps = [
                WriteStamp(name, hash_dependencies(resources))
                for name, resources in self._select_applied_dependencies(state).items()
            ]
            meaning = self.restart_meaning if state == "restarted" else ""
            yield Change(self.part, self.name.removesuffix(".service"), reason, (*unit_steps, *stamps), meaning=meaning)

    def _choose_state(self, facts: Facts, unit: UnitFact) -> tuple[str, str]:
        """Return whether the unit must be `started`, `restarted` or `reloaded`, and the reason. Both are empty if it is
        enabled and runs correctly."""
        if unit.active == "failed":
            return "started", "has failed"
        if unit.active not in RUNNING and not self.may_idle:
            return "started", "is not running"
        if is_due(facts, self.name, hash_dependencies(self.restart_for)):
            return "restarted", "is still using the old files"
        if is_due(facts, f"{self.name}.reload", hash_dependencies(self.reload_for)):
            return self._reload_state, "has not reloaded the changed files"
        if self.stale:
            return self._reload_state, self.stale
        return ("started" if unit.enabled not in ENABLED_STATES else ""), ""

    @property
    def _reload_state(self) -> str:
        """The state that makes the unit read changed files: `reloaded`, or `restarted` if it cannot reload."""
        return "restarted" if self.restart_only else "reloaded"

    def _select_applied_dependencies(self, state: str) -> Mapping[str, tuple[Dependency, ...]]:
        """Return the dependencies, by stamp, that the unit has read once it is put into `state`. A reload leaves out those
        that need a restart."""
        if state == "reloaded":
            return {name: resources for name, resources in self.dependencies.items() if name != self.name}
        return self.dependencies


def is_due(facts: Facts, stamp: str, digest: str) -> bool:
    """Return whether a restart or other effect still has to happen: the node has its stamp, with a value other than
    `digest`."""
    return facts.stamps.get(stamp, digest) != digest


def hash_dependencies(dependencies: tuple[Dependency, ...]) -> str:
    """Return the SHA-256 of the dependencies' fingerprints. A stamp gets this value after its effect has taken place."""
    return hashlib.sha256("\n".join(resource.mark for resource in dependencies).encode()).hexdigest()


@frozen_dataclass
class StartSettings:
    """A dependency on the part of a file that a daemon reads only at its start, while it reloads the rest."""

    part: str
    mark: str

    @property
    def question(self) -> FactsQuery:
        return FactsQuery()

    def plan_changes(self, _facts: Facts, /) -> Iterator[Change]:
        """Yield nothing: the file is another resource."""
        yield from ()


@frozen_dataclass
class RetiredUnit:
    """A unit of picluster that is no longer needed."""

    part: str
    name: str
    path: str

    @property
    def question(self) -> FactsQuery:
        return FactsQuery(files=(self.path,))

    def plan_changes(self, facts: Facts) -> Iterator[Change]:
        """Yield a change that stops, disables and removes the unit if the node still has its file."""
        if self.path in facts.files:
            removal_steps = (ChangeUnit(self.name, enabled=False, state="stopped"), Remove(self.path))
            yield Change(self.part, self.name.removesuffix(".service"), "is no longer needed", removal_steps)
