"""Installs a node's packet rules, the program that loads them, and the units that start it."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace

from picluster.agent.install import companion
from picluster.core.frozen import frozen_dataclass
from picluster.core.model.inventory import Role
from picluster.provision.facts import Facts, FactsQuery
from picluster.provision.network_settings import PART
from picluster.provision.node_context import NodeContext
from picluster.provision.plan import Change
from picluster.provision.remote.steps.system import Run
from picluster.provision.resources import AbsentFile, Resource, TextFile, build_managed_file
from picluster.provision.restarts import Effect, RetiredUnit, Service
from picluster.provision.software.standalone import build_standalone_program
from picluster.runtime.rules.rule_file import RULES
from picluster.services.links.install import LinkFile

PACKAGE = "nftables"
NAME = "picluster-firewall"
SCRIPT = f"/usr/local/libexec/{NAME}"
PROGRAM = "picluster.services.firewall.system.program"
UNIT = f"{NAME}.service"
TRIGGER = f"{NAME}.path"
SUBJECT = "packet rules"
STAMP = "packet-rules"
REMOVE_RULES = f"rm -f {RULES}; if [ -x {SCRIPT} ]; then {SCRIPT} restore; fi"
SAVED_RULES = "picluster-saved-rules"
SAVED_RULES_PROGRAM = "picluster.services.firewall.system.saved_file"


@frozen_dataclass
class _Needed:
    """A resource that other parts of the plan bring along, since the steps of units call the script."""

    resource: TextFile
    parts: tuple[str, ...]

    @property
    def question(self) -> FactsQuery:
        return self.resource.question

    @property
    def mark(self) -> str:
        return self.resource.mark

    def plan_changes(self, facts: Facts) -> Iterator[Change]:
        return (replace(change, needed_by=self.parts) for change in self.resource.plan_changes(facts))


@frozen_dataclass
class _NeededEffect(Effect):
    parts: tuple[str, ...] = ()

    def plan_changes(self, facts: Facts) -> Iterator[Change]:
        return (replace(change, needed_by=self.parts) for change in Effect.plan_changes(self, facts))


class Firewall:
    """The resources for a node with these rules. Without any, the node gets none of them."""

    def __init__(self, context: NodeContext, rules: str) -> None:
        self._units = context.material.units
        self._rules = rules
        self._parts = ("services", companion.PART) if PACKAGE in context.facts.packages else ("services",)

    def list_packages(self) -> tuple[str, ...]:
        return (PACKAGE,) if self._rules else ()

    def list_files(self) -> tuple[_Needed, ...]:
        """These come before the script of the units' steps, which needs them."""
        if not self._rules:
            return ()
        script = LinkFile(PART, SCRIPT, build_standalone_program(PROGRAM).encode(), 0o755)
        return _Needed(script, self._parts), _Needed(LinkFile(PART, RULES, self._rules.encode()), self._parts)

    def list_activation(self) -> Iterator[Resource]:
        """These come after the packages, and before the agent may hold a new address or start a new service."""
        if not self._rules:
            yield from self._list_removal()
            return
        yield _NeededEffect(PART, SUBJECT, "have changed", STAMP, self.list_files(), (Run(SCRIPT, "restore"),), self._parts)
        unit, trigger = (
            TextFile(companion.PART, f"{companion.UNITS}/{name}", self._units[name].encode()) for name in (UNIT, TRIGGER)
        )
        yield from (unit, trigger, Service(companion.PART, TRIGGER, (unit, trigger)))

    def _list_removal(self) -> Iterator[Resource]:
        yield from (RetiredUnit(PART, name, f"{companion.UNITS}/{name}") for name in (TRIGGER, UNIT))
        rules = AbsentFile(PART, RULES, secret=True)
        yield rules
        yield Effect(PART, SUBJECT, "are no longer needed", STAMP, (rules,), (Run("sh", "-c", REMOVE_RULES),))
        yield AbsentFile(PART, SCRIPT, secret=True)


def list_saved_rules_resources(context: NodeContext) -> Iterator[Resource]:
    """Yield what keeps the owner's /etc/nftables.conf loadable. Each member needs it, if only because of the gate."""
    if context.node.role is not Role.MEMBER:
        return
    program = build_standalone_program(SAVED_RULES_PROGRAM).encode()
    yield LinkFile(companion.PART, f"/usr/local/libexec/{SAVED_RULES}", program, 0o755)
    names = (f"{SAVED_RULES}.service", f"{SAVED_RULES}.path")
    unit, trigger = (
        TextFile(companion.PART, f"{companion.UNITS}/{name}", context.material.units[name].encode()) for name in names
    )
    yield from (unit, trigger)
    drop_in = f"{companion.UNITS}/nftables.service.d/picluster.conf"
    yield build_managed_file(companion.PART, drop_in, f"[Unit]\nWants={names[0]}\n")
    yield Service(companion.PART, names[1], (trigger,))
