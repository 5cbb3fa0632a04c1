"""Upgrades a cluster whose nodes cannot work together with this release: all of it stops, and starts with the new software.

    hold        each node gets the journal of an edit (`picluster.controller.edits.guard`), which names what ran, and where
    stop        the services stop while the old daemons still copy their last writes. Then the daemons stop, also for a boot
    install     all nodes get the new software, and start it
    finish      the plan of `up` writes today's units. It finds the journal, and so starts the services again

While the journal exists, systemd starts no service, whichever software a node has. So each step can be repeated after an
interruption or a power cut. Old daemons only get the order to stop a service, which has not changed since 0.2.0.
"""

from __future__ import annotations

import re
import shlex
from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import partial

from picluster.agent.clients.agent_client import AskAgent
from picluster.controller.edits.holdings import FirstStart, Holdings, UnfinishedEdit
from picluster.controller.edits.remote.carry import hold_units
from picluster.controller.plan.applying import STEPS_S
from picluster.controller.plan.local_layers import list_local_layers
from picluster.controller.plan.survey import Survey
from picluster.core.model.inventory import Inventory, Node
from picluster.core.model.services import FIRST_COPIES, ORDERS_DIR, ORDERS_FILE_NAME, Service
from picluster.core.texts.amounts import join_with_and
from picluster.errors import ControlError, ProvisionError
from picluster.inventory.groups import sort_by_start_order
from picluster.power.last_copies import await_copies
from picluster.provision.facts import Facts, FactsQuery
from picluster.provision.migrations import LEFTOVERS, plan_removal_of_leftovers
from picluster.provision.nodes.calls import send
from picluster.provision.nodes.node_client import apply_steps, ask_facts, label_steps
from picluster.provision.nodes.pool import NodePool
from picluster.provision.nodes.privileges import Rights
from picluster.provision.nodes.requests import CommandRequest, call
from picluster.provision.nodes.shell import Shell
from picluster.provision.plan import Change
from picluster.provision.remote.steps.apt import InstallPackages
from picluster.provision.versions import PartKind
from picluster.services.install.service_resources import ORDERS, get_installed_entries, unit_entry

DAEMONS = ("picluster-notifier", "picluster-companion", "picluster", "picluster-executor", "picluster-volumes")
"""In the order in which they stop."""
STORED_ORDERS = f"{ORDERS_DIR}/{ORDERS_FILE_NAME}"
STOP_DROP_IN = "picluster-upgrade.conf"
ORDER = re.compile(r"[0-9]+ (stopped|started) \S+")
REPEAT = "Apps may stay stopped until you run picluster upgrade again. No data is lost"


class AwaitUnitsStopped(CommandRequest[None]):
    """Wait until the executor has stopped these units, which it does in their order. After `patience_s` it is too late."""

    units: tuple[str, ...]
    patience_s: int

    def command(self) -> str:
        running = f"systemctl list-units --no-legend --state=active,activating,deactivating -- {' '.join(self.units)}"
        return f"for _ in $(seq {2 * self.patience_s}); do {running} | grep -q . || break; sleep 0.5; done"


class KeepLayer(CommandRequest[None]):
    """Have a container of 0.6.0 or 0.7.0 stay in Podman's store when it stops, so that its next start finds its layer.

    These releases remove a container at its stop, and afterwards one that has a mark. A new volume for the layer begins
    on this node.
    """

    rights = Rights.ROOT
    service: Service

    def command(self) -> str:
        service = self.service
        drop_ins = f"/run/systemd/system/{service.unit}.d"
        stop = f"ExecStop=podman stop --ignore --time={service.stop_s} {service.name}"
        return (
            f"mkdir -p {drop_ins} {FIRST_COPIES} && touch {FIRST_COPIES}/{service.locate_layer_files()[0].name} && "
            f"printf '%s\\n' '[Service]' ExecStop= {shlex.quote(stop)} >{drop_ins}/{STOP_DROP_IN} && "
            f"systemctl daemon-reload && rm -f /run/picluster-container.{service.name} && sync"
        )


class StopDaemons(CommandRequest[None]):
    """Stop and disable picluster's daemons. The plan enables them when it has installed the new software."""

    rights = Rights.ROOT

    def command(self) -> str:
        units = " ".join(f"{name}.service" for name in DAEMONS)
        present = "[ -e /etc/systemd/system/$unit ] || continue"
        return (
            f"rm -f /run/systemd/system/*.d/{STOP_DROP_IN}; "
            f"for unit in {units}; do {present}; systemctl disable --quiet $unit || exit; done; sync; "
            f"for unit in {units}; do {present}; systemctl stop $unit || exit; done"
        )


@dataclass(frozen=True)
class ClusterStop:
    """The steps `hold` and `stop`. `inventory` is the owner's, and `survey` has its plan from while the services ran."""

    inventory: Inventory
    survey: Survey
    holdings: Mapping[str, Holdings]
    pool: NodePool
    who: str

    def require_safety(self) -> None:
        """Raise ProvisionError if the upgrade must not begin."""
        if problems := {plan.node: plan.problem for plan in self.survey.plan.nodes if plan.problem}:
            lines = "".join(f"{name}: {problem}\n" for name, problem in problems.items())
            raise ProvisionError(
                f"{lines}nothing was done, because this upgrade needs all Pis at once. If a Pi is lost for good, first "
                "remove it with the version of picluster that the Pis have: picluster node remove"
            )
        if any(journal.carries for journal in self._journals):
            raise ProvisionError(
                "an interrupted run has begun to move data. First finish it with the version of picluster that the Pis "
                "have: picluster up"
            )
        if updated := join_with_and(list(self._list_services_with_new_images())):
            raise ProvisionError(
                f"nothing was done, because {updated} would get another image without a trial. Undo that edit, upgrade, "
                "and then make it again"
            )

    def carry_out(self, first_starts: Sequence[FirstStart]) -> None:
        """Stop all services and daemons. `first_starts` are those that the plan needs. Raises ProvisionError."""
        services = self._list_installed_services()
        self._run_on_all(self._install_packages, "installing packages", "Nothing was stopped")
        journal = self._build_journal(services, first_starts)
        self._run_on_all(lambda _node, shell: send(shell, call(hold_units, self.who, journal)), "preparing")
        self._run_on_all(partial(self._keep_layers, journal), "preparing")
        running = [service for service in reversed(services) if service.name in journal.stopped]
        self._run_on_all(lambda _node, shell: _order_stop(shell, running), "stopping the apps")
        hold = call(hold_units, self.who, journal, [service.unit for service in services])
        self._run_on_all(lambda _node, shell: send(shell, hold), "stopping the apps")
        try:
            await_copies(self.pool, self.inventory.nodes, (volume for service in services for volume in service.volumes))
        except ProvisionError as error:
            raise ProvisionError(f"{error}\n{REPEAT}") from error
        self._run_on_all(self._stop_daemons, "stopping picluster")

    @property
    def _journals(self) -> list[UnfinishedEdit]:
        return [holdings.journal for holdings in self.holdings.values() if holdings.journal]

    def _list_installed_services(self) -> list[Service]:
        inventories = (holdings.inventory for holdings in self.holdings.values() if holdings.inventory)
        return sort_by_start_order(list({one.name: one for inventory in inventories for one in inventory.services}.values()))

    def _list_services_with_new_images(self) -> Iterator[str]:
        """A node that has missed an update does not count."""
        changed_nodes = Counter(
            part.service
            for plan in self.survey.plan.nodes
            for change in plan.changes
            if (version := change.version)
            for part in version.new.stamp.parts
            if part.kind is PartKind.IMAGE
            and version.old.stamp.parts_of(part.service)
            and part not in version.old.stamp.parts
        )
        for service in (service for service in self.inventory.services if service.name in changed_nodes):
            nodes = sum(unit_entry(service.unit) in get_installed_entries(facts) for facts in self.survey.facts.values())
            if changed_nodes[service.name] >= nodes:
                yield service.name

    def _build_journal(self, services: Sequence[Service], first_starts: Sequence[FirstStart]) -> UnfinishedEdit:
        """What an interrupted run has noted comes first, since nothing runs any more."""
        question = FactsQuery(files=(ORDERS, STORED_ORDERS))
        answers: list[Facts] = []
        self._run_on_all(lambda _node, shell: answers.append(ask_facts(shell, question)), "asking", "Nothing was stopped")
        noted = {name for journal in self._journals for name in journal.stopped}
        stopped_by_owner = find_stopped_services(answers) - noted
        starts = [*(start for journal in self._journals for start in journal.first_starts), *first_starts]
        starts += (
            FirstStart(service.name, str(service.address), node)
            for node, facts in self.survey.facts.items()
            for service in list_local_layers(self.inventory, facts)
        )
        first_by_service = {start.service: start for start in reversed(starts)}
        stopped = tuple(service.name for service in services if service.name not in stopped_by_owner)
        return UnfinishedEdit(self.inventory.node_names, stopped, (), tuple(first_by_service.values()))

    def _install_packages(self, node: Node, shell: Shell) -> None:
        """A node may need one of the services, such as DNS, to download them. A new service must not start with its
        package, so then these wait."""
        installed = {service.name for service in self._list_installed_services()}
        has_new_service = any(service.name not in installed for service in self.inventory.services)
        [plan] = (plan for plan in self.survey.plan.nodes if plan.node == node.name)
        changes = (change for change in plan.changes if change.part == "packages" or not has_new_service)
        self._apply(node, shell, [one for one in changes if any(isinstance(step, InstallPackages) for step in one.steps)])

    def _keep_layers(self, journal: UnfinishedEdit, node: Node, shell: Shell) -> None:
        for service in list_local_layers(self.inventory, self.survey.facts[node.name]):
            if FirstStart(service.name, str(service.address), node.name) in journal.first_starts:
                send(shell, KeepLayer(service))

    def _stop_daemons(self, node: Node, shell: Shell) -> None:
        send(shell, StopDaemons())
        self._apply(node, shell, list(plan_removal_of_leftovers(ask_facts(shell, LEFTOVERS))))

    def _apply(self, node: Node, shell: Shell, changes: Sequence[Change]) -> None:
        if changes:
            apply_steps(shell, node.name, label_steps(changes), (), self.who, self.pool.prompts.emit)

    def _run_on_all(self, task: Callable[[Node, Shell], None], doing: str, consequence: str = REPEAT) -> None:
        outcomes = self.pool.run_on_each(self.inventory.nodes, task, STEPS_S, doing)
        if failures := [f"{name}: {outcome.failure}" for name, outcome in outcomes.items() if not outcome.ok]:
            raise ProvisionError("\n".join((*failures, consequence)))


def _order_stop(shell: Shell, services: Sequence[Service]) -> None:
    """Have the agent stop the services, so that it does not take that for a failure. Without an agent, they are held all the
    same."""
    with suppress(ControlError):
        for service in services:
            send(shell, AskAgent({"do": "stop-service", "service": service.name}))
        if services:
            units = tuple(service.unit for service in services)
            send(shell, AwaitUnitsStopped(units, round(sum(service.stop_s for service in services))))


def find_stopped_services(nodes: Sequence[Facts]) -> set[str]:
    """Return the services whose latest order on any node is to stop. Stored orders count for a node without an agent."""
    files = (facts.files.get(ORDERS) or facts.files.get(STORED_ORDERS) for facts in nodes)
    rows = (line.split() for file in files if file for line in (file.content or b"").decode(errors="replace").splitlines())
    orders = sorted((int(row[0]), row[1], row[2]) for row in rows if ORDER.fullmatch(" ".join(row)))
    latest = {service: state for _, state, service in orders}
    return {service for service, state in latest.items() if state == "stopped"}
