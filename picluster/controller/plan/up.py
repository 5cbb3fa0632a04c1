"""Brings the nodes to the state that the inventory describes: survey, plan, apply, check, reboot, verify.

    survey      one request to each node, in parallel             a node that is not reached is a problem in the plan
    plan        a value; shown, and confirmed by the user. An edit that would lose data is refused; for some, services are
                stopped and their data is moved before anything is applied (`picluster.controller.edits`)
    apply       in parallel, except for running agents, and services that run on several nodes: these are restarted
                one after the other. Agents get a new epoch in the order in which no address is lost
    update      changes of installed services come last, and undo themselves if they fail (`picluster.services.updates`)
    check       only after changes: the second plan has to be empty
    reboot      only with --reboot, and for changes that need it, one node after the other
    verify      a majority receives every agent, and every address is held and answers, and so does every service

Each node has its own result; a failed node does not stop the others.
"""

from __future__ import annotations

import time
from collections import Counter
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace

from picluster.agent.clients.cluster import AGENTS_S, Cluster
from picluster.agent.clients.health import ClusterHealth, account_of, sees_all_well
from picluster.agent.requests import RestartService
from picluster.controller.cluster.epoch_order import waves
from picluster.controller.edits.guard import EditGuard
from picluster.controller.plan.node_planner import Blueprint
from picluster.controller.plan.report import LEFT, NodeReport, Report, State
from picluster.core.conditions.reasons import Code
from picluster.core.conditions.rehearsals import Proof
from picluster.core.model.inventory import FloatingAddress, Inventory, Node
from picluster.core.model.services import Service, ServiceState
from picluster.core.model.snapshot import ClusterSnapshot
from picluster.core.texts.reasons import by_reason
from picluster.errors import AccessError, ControlError, PiclusterError, ProvisionError
from picluster.power.reboots import reboot
from picluster.provision.facts import Facts
from picluster.provision.nodes.node_client import FACTS_S, Applied, apply_steps, ask_facts, labelled
from picluster.provision.nodes.pool import NodePool, Outcome
from picluster.provision.nodes.progress import Kind, Progress
from picluster.provision.nodes.shell import Shell
from picluster.provision.plan import Change, NodePlan, Plan
from picluster.provision.steps import ChangeUnit
from picluster.services.answering import Silent, last_lines, until_all_answer
from picluster.services.control import broken
from picluster.services.rehearsals.waiting import takeover_lines, takeovers, until_rehearsed
from picluster.services.updates.of_plan import PlanUpdates
from picluster.services.updates.rollout import Ending, Rollout
from picluster.sites.acme.waiting import until_certified

AGENT = "picluster.service"
SETTLING_S = 1.0
STEPS_S = 1_800.0
"""How long a node may be silent while it applies steps: unpacking a large package takes minutes, and another process may
hold dpkg's lock."""


Reach = Callable[[FloatingAddress, int], bool]
"""Whether the floating address answers this machine on this TCP port, by accepting or refusing the connection."""


@dataclass(frozen=True, slots=True)
class Survey:
    """The nodes' facts, and the plan made from them."""

    facts: Mapping[str, Facts]
    plan: Plan
    only: tuple[str, ...] = ()
    """The parts to which the plan is limited; empty: all."""
    took_s: Mapping[str, float] = field(default_factory=dict)


class Up:
    """One run: `survey`, then `apply`."""

    def __init__(
        self,
        inventory: Inventory,
        pool: NodePool,
        blueprint: Blueprint,
        who: str,
        reach: Reach,
        pause: Callable[[float], None] = time.sleep,
        patience_s: float = AGENTS_S,
        *,
        allow_downgrade: bool = False,
        updates: PlanUpdates | None = None,
        edits: EditGuard | None = None,
    ) -> None:
        """Without `updates`, services get their changes directly."""
        self._updates, self._edits = updates, edits
        self._inventory, self._pool, self._blueprint = inventory, pool, blueprint
        self._who, self._reach, self._pause = who, reach, pause
        self._allow_downgrade = allow_downgrade
        self._cluster = Cluster(pool, inventory, pause, patience_s)
        self._began_s = time.monotonic()

    # ── survey ──────────────────────────────────────────────────────────────────────────────────────────────────────────

    def survey(self, nodes: Sequence[Node], only: tuple[str, ...] = ()) -> Survey:
        """Ask all nodes, and plan for all. `only` limits the plan to these parts."""
        survey = self._survey(nodes, only)
        return replace(survey, plan=self._edits.review(survey.plan, survey.facts, only)) if self._edits else survey

    def _survey(self, nodes: Sequence[Node], only: tuple[str, ...]) -> Survey:
        outcomes = self._pool.each(nodes, self._ask, FACTS_S, "asking")
        self._cluster.leave_out(name for name, outcome in outcomes.items() if isinstance(outcome.failure, AccessError))
        facts = {name: outcome.value for name, outcome in outcomes.items() if outcome.value is not None}
        why_not = self._prepare(facts)
        problems = {**doubles(facts), **{name: str(outcome.failure) for name, outcome in outcomes.items() if not outcome.ok}}
        plans = [self._plan(node, facts.get(node.name), problems.get(node.name, why_not)) for node in nodes]
        plan = Plan(tuple(plans)).only(only) if only else Plan(tuple(plans))
        if not self._allow_downgrade:
            plan = plan.without_downgrades()
        if self._updates is not None:
            plan = self._updates.with_notes(plan)
        took_s = {name: outcome.took_s for name, outcome in outcomes.items()}
        return Survey(facts, plan, only, took_s)

    def _ask(self, node: Node, shell: Shell) -> Facts:
        return self._blueprint.gather(node, lambda question: ask_facts(shell, question))

    def _prepare(self, facts: Mapping[str, Facts]) -> str:
        """Why nothing can be planned; empty if it can."""
        try:
            self._blueprint.prepare(facts)
        except ProvisionError as error:
            return str(error)
        return ""

    def _plan(self, node: Node, facts: Facts | None, problem: str) -> NodePlan:
        if facts is None or problem:
            return NodePlan(node.name, problem=problem)
        try:
            return self._blueprint.plan(node, facts)
        except PiclusterError as error:
            return NodePlan(node.name, problem=str(error))

    # ── apply ───────────────────────────────────────────────────────────────────────────────────────────────────────────

    def apply(self, survey: Survey, *, with_reboots: bool = False, new: Collection[str] = ()) -> Report:
        """Apply the plan, and report the results. The first rehearsal of the `new` apps is waited for."""
        before, has_stopped = survey.facts, self._edits is not None and self._edits.begin()
        if has_stopped:
            survey = self._after_stop(survey)
        results = {plan.node: _first_result(plan, survey) for plan in survey.plan.nodes}
        updates, plan = self._updates, survey.plan
        if updates is not None:
            plan = updates.hold_back(plan, before, upgrades=not survey.only or "agent" in survey.only)
        done = self._carry_out(replace(survey, plan=plan))
        for name, outcome in done.items():
            results[name] = _after(results[name], outcome)
        ready = [name for name, result in results.items() if result.state is not State.FAILED]
        endings = updates.carry_out(ready) if updates else []
        if waiting := [self._node(name) for name in (updates.unfinished if updates else ()) if name in ready]:
            self._carry_out(self._survey(waiting, ("agent",)))  # the check afterwards finds what is left
        if notes := self._edits and self._edits.notes:
            updated = [name for one in endings if one.updated for name in one.names]
            failed = [name for one in endings if not one.updated for name in one.names]
            notes.after_updates(failed, updated if updates else [service.name for service in self._inventory.services])
        unfinished = self._edits.end(ready) if self._edits else ()
        touched = [name for name in ready if name in done or (updates and name in updates.left_out)]
        for name in updates.left_out.keys() & ready if updates else ():
            results[name] = _without(results[name], len(self._left_out(name)))
        results |= self._checked(touched, survey, results)
        if with_reboots:
            results |= self._rebooted(survey, results)
        rebooted = any(result.rebooted for result in results.values())
        report = self._report(results, changed=bool(done or endings) or rebooted or has_stopped)
        report = replace(report, troubles=(*unfinished, *report.troubles), is_unfinished=bool(unfinished))
        if not report.troubles and (not survey.only or "services" in survey.only):
            report = self._with_services(report, survey)
        unmarked = notes.after_starts(has_updated=bool(endings)) if notes else ()
        if not (report.troubles or report.failed) and (not survey.only or "services" in survey.only):
            report = self._with_takeovers(report, new)
        return _with_endings(replace(report, troubles=(*report.troubles, *unmarked)), endings)

    def write_only(self, names: Iterable[str], paths: tuple[str, ...]) -> dict[str, str]:
        """Bring the files up to date whose paths begin like these, and nothing else. Returns the failures by node."""
        survey = self._survey([self._node(name) for name in names], ())
        plans = (
            replace(plan, changes=tuple(change for change in plan.changes if change.what.startswith(paths)))
            for plan in survey.plan.nodes
        )
        done = self._carry_out(replace(survey, plan=Plan(tuple(plans))))
        failures = {name: str(outcome.failure) for name, outcome in done.items() if not outcome.ok}
        return failures | {plan.node: plan.problem for plan in survey.plan.nodes if plan.problem}

    def _after_stop(self, survey: Survey) -> Survey:
        """The plan anew. The stopped services get their changes directly, since their old version could not come back."""
        if self._updates is not None and self._edits is not None:
            stops = self._edits.verdict.stops
            apps = {service.app for service in self._inventory.services if service.name in stops} - {""}
            others = tuple(one for one in self._inventory.services if one.name not in stops and one.app not in apps)
            self._updates = replace(self._updates, inventory=replace(self._inventory, services=others))
        again = self._survey([self._node(plan.node) for plan in survey.plan.nodes if not plan.problem], survey.only)
        plans = {plan.node: plan for plan in (*survey.plan.nodes, *again.plan.nodes)}
        return replace(again, plan=Plan(tuple(plans.values())))

    def _left_out(self, node: str) -> set[str]:
        """What the node has not got, since an update was undone."""
        return {change.what for change in self._updates.left_out.get(node, ())} if self._updates else set()

    def _carry_out(self, survey: Survey) -> dict[str, Outcome[Applied]]:
        """Apply the changes in parallel; those that stop an agent or a service come last, on one node after the other."""
        at_once, later = {}, {}
        for plan in survey.plan.nodes:
            if plan.problem or not plan.steps:
                continue
            runs = survey.facts[plan.node].agent is not None
            at_once[plan.node], later[plan.node] = split(plan.changes) if runs else (plan.changes, ())
        first = [self._node(name) for name, changes in at_once.items() if changes]
        outcomes: dict[str, Outcome[Applied]] = {}
        agents = {name: facts.agent for name, facts in survey.facts.items()}
        for wave in waves(first, agents, self._inventory.configuration):
            outcomes |= self._pool.each(wave, self._applying(at_once, survey), STEPS_S, "applying")
        well = [name for name, changes in later.items() if changes and (name not in outcomes or outcomes[name].ok)]
        return outcomes | self._roll(survey, {name: later[name] for name in well}, outcomes)

    def _roll(
        self, survey: Survey, changes: Mapping[str, Sequence[Change]], before: Mapping[str, Outcome[Applied]]
    ) -> dict[str, Outcome[Applied]]:
        """Change one node after the other. If an earlier run left a service broken on one of them, that change goes no
        further."""
        outcomes: dict[str, Outcome[Applied]] = {}
        if why_not := self._spoiled(survey, changes):
            error = ProvisionError(f"left as it was: {why_not}")
            rolling = [name for name, some in changes.items() if any(change.rolls for change in some)]
            outcomes = {name: self._cluster.refusal(self._node(name), error) for name in rolling}
        nodes = [self._node(name) for name in changes if name not in outcomes]
        if nodes:
            awake = [name for name, some in changes.items() if not any(map(_stops_the_agent, some))]
            task = self._waiting_for_services(changes, self._applying(changes, survey))
            rolled = self._cluster.one_by_one(nodes, task, STEPS_S, "restarting", awake)
            outcomes |= {name: _added(before.get(name), outcome) for name, outcome in rolled.items()}
        return outcomes

    def _applying(self, changes: Mapping[str, Sequence[Change]], survey: Survey) -> Callable[[Node, Shell], Applied]:
        def task(node: Node, shell: Shell) -> Applied:
            there = survey.facts[node.name].blobs
            return apply_steps(shell, node.name, labelled(changes[node.name]), there, self._who, self._pool.prompts.emit)

        return task

    def _waiting_for_services(
        self, changes: Mapping[str, Sequence[Change]], apply_there: Callable[[Node, Shell], Applied]
    ) -> Callable[[Node, Shell], Applied]:
        """The same task, which also waits until the changed services are healthy again."""

        def task(node: Node, shell: Shell) -> Applied:
            units = {change.rolls for change in changes[node.name]}
            restarted = {change.rolls for change in changes[node.name] if _restarts(change, change.rolls)}
            services = [service for service in self._inventory.services if service.unit in units]
            with self._cluster.restarting(
                node.name, [service for service in services if service.unit in restarted], services
            ):
                return apply_there(node, shell)

        return task

    def _spoiled(self, survey: Survey, changes: Mapping[str, Sequence[Change]]) -> str:
        """Why services must not be changed: an earlier run stopped at a node whose service fails with its new files. Empty
        if none did."""
        changing: dict[str, set[str]] = {}
        for name, some in changes.items():
            for change in some:
                if change.rolls:
                    changing.setdefault(change.rolls, set()).add(name)
        if not changing:
            return ""
        seen = self._snapshot(self._node(next(iter(changes))))
        return broken(seen, changing, survey.facts) if seen is not None else ""

    # ── check ───────────────────────────────────────────────────────────────────────────────────────────────────────────

    def _checked(self, names: Iterable[str], survey: Survey, results: Mapping[str, NodeReport]) -> dict[str, NodeReport]:
        """Check the changes: the second plan has to be empty, except for changes that need a reboot."""
        nodes = [self._node(name) for name in names]
        if not nodes:
            return {}
        plans = self._plans(nodes, survey.only)
        loose = [self._node(plan.node) for plan in plans.values() if _loose(plan)]
        if loose:
            # A reload only sends a signal: the agent may not have loaded its files yet.
            self._pause(SETTLING_S)
            plans |= self._plans(loose, survey.only)
        return {name: _settled(results[name], plan) for name, plan in plans.items()}

    def _plans(self, nodes: Sequence[Node], only: tuple[str, ...]) -> dict[str, NodePlan]:
        return {
            plan.node: replace(
                plan, changes=tuple(change for change in plan.changes if change.what not in self._left_out(plan.node))
            )
            for plan in self._survey(nodes, only).plan.nodes
        }

    # ── reboot ──────────────────────────────────────────────────────────────────────────────────────────────────────────

    def _rebooted(self, survey: Survey, results: Mapping[str, NodeReport]) -> dict[str, NodeReport]:
        waiting = [self._node(name) for name, result in results.items() if result.awaits_reboot]
        if not waiting:
            return {}

        def task(node: Node, shell: Shell) -> None:
            reboot(self._pool, node, shell, self._pause)

        outcomes = self._cluster.one_by_one(waiting, task, STEPS_S, "rebooting")
        after = {name: _after_reboot(results[name], outcome) for name, outcome in outcomes.items()}
        return after | self._checked([name for name, outcome in outcomes.items() if outcome.ok], survey, after)

    # ── verify ──────────────────────────────────────────────────────────────────────────────────────────────────────────

    def _report(self, results: Mapping[str, NodeReport], *, changed: bool) -> Report:
        nodes = tuple(results.values())
        standing = self._standing(nodes, changed=changed)
        troubles = self._troubles(standing) if standing is not None else ()
        return Report(nodes, time.monotonic() - self._began_s, standing, troubles)

    def _with_services(self, report: Report, survey: Survey) -> Report:
        """The report after all services have answered or failed. Their addresses may move meanwhile."""
        if not self._inventory.services or report.failed or report.standing is None:
            return report
        node, hear = self._node(report.nodes[0].node), self._pool.prompts.watcher.hear
        self._retry_failed(node, survey)
        silent = until_all_answer(
            self._updates.in_place(self._inventory.services) if self._updates else self._inventory.services,
            lambda: self._snapshot(node),
            lambda text: hear(Progress(node.name, Kind.STAGE, text)),
            self._pause,
            time.monotonic,
            self._is_at_work,
        )
        uncertified = until_certified(
            self._inventory,
            lambda: self._snapshot(node),
            lambda text: hear(Progress(node.name, Kind.STAGE, text)),
            self._pause,
            time.monotonic,
        )
        hear(Progress(node.name, Kind.ENDED, ""))
        seen = self._snapshot(node)
        holders = {floating.name: floating.holder for floating in seen.addresses if floating.holder} if seen else {}
        standing = replace(report.standing, holders={**report.standing.holders, **holders})
        troubles = (*(self._explained(one) for one in silent if not one.is_minor), *uncertified)
        warnings = tuple(self._explained(one) for one in silent if one.is_minor)
        return Report(report.nodes, time.monotonic() - self._began_s, standing, troubles, warnings=warnings)

    def _with_takeovers(self, report: Report, new: Collection[str]) -> Report:
        """Of the new apps, and of those that lack a successor."""
        if not any(service.app or service.is_rehearsed for service in self._inventory.services):
            return report
        node, hear = report.nodes[0].node, self._pool.prompts.watcher.hear
        try:
            seen = until_rehearsed(self._cluster, new, lambda text: hear(Progress(node, Kind.STAGE, text)))
        except ControlError as error:
            return replace(report, takeovers=(f"! it is not known whether other Pis could take over: {error}",))
        finally:
            hear(Progress(node, Kind.ENDED, ""))
        lines, troubles = list[str](), list[str]()
        for name, view, found in takeovers(seen):
            if name in new and found.verdict and found.verdict.proof is Proof.FAILED:
                troubles.append("\n".join(line.strip() for line in takeover_lines(name, view, found)).removeprefix("✗ "))
            elif name in new or any(cause.code in (Code.NO_SHARE, Code.REHEARSAL_FAILED) for cause in found.reasons):
                lines += takeover_lines(name, view, found)
        return replace(report, takeovers=tuple(lines), troubles=tuple(troubles))

    def _is_at_work(self, service: Service, node: str, within_s: float) -> bool:
        rollout = Rollout(self._pool, self._inventory, self._who, self._pause)
        words = ("at-work", service.unit, str(within_s), *(volume.path for volume in service.volumes))
        with suppress(ProvisionError):
            return bool(rollout.on([node], lambda there, shell: rollout.call(there, shell, *words))[node])
        return False

    def _retry_failed(self, node: Node, survey: Survey) -> None:
        """A service that had failed gets a new chance on the nodes on which it was changed."""
        seen = self._snapshot(node) if any(plan.steps for plan in survey.plan.nodes) else None
        changed = {(plan.node, change.what) for plan in survey.plan.nodes for change in plan.changes}
        for view in (view for view in (seen.services if seen else ()) if not view.app):  # nodes see to that for apps
            what = view.unit.removesuffix(".service")
            for report in view.nodes:
                if report.state is ServiceState.FAILED and (report.node, what) in changed:
                    with suppress(ControlError):  # the wait for its answer tells the rest
                        self._cluster.ask(report.node, RestartService(view.name))

    def _snapshot(self, node: Node) -> ClusterSnapshot | None:
        with suppress(ControlError):
            return self._cluster.snapshot(node.name)
        return None

    def _explained(self, silent: Silent) -> str:
        """With the last lines of its program."""
        nodes = [self._node(silent.node)] if silent.node else []
        found = self._pool.each(nodes, lambda _, shell: last_lines(shell, silent.service.unit), AGENTS_S, quietly=True)
        return "\n".join([silent.text, *(f"| {line}" for outcome in found.values() for line in outcome.value or ())])

    def _standing(self, nodes: Sequence[NodeReport], *, changed: bool) -> ClusterHealth | None:
        """The health of the whole cluster. If nothing was changed, one agent that reports all nodes as healthy is
        enough."""
        fine = [self._node(node.node) for node in nodes if node.state is not State.FAILED]
        if not fine:
            return None
        if not changed:
            seen = self._snapshot(fine[0])
            if seen is not None and sees_all_well(self._inventory, account := account_of(fine[0].name, seen)):
                return ClusterHealth({}, dict(account.holders), 1, 1)
            # An address may have been moving at that moment.
            self._pause(SETTLING_S)
            return self._cluster.health()
        return self._waited_for(fine)

    def _waited_for(self, nodes: Sequence[Node]) -> ClusterHealth:
        hear = self._pool.prompts.watcher.hear
        for node in nodes:
            hear(Progress(node.name, Kind.STAGE, "waiting until its agent has joined"))
        standing = self._cluster.until_well(nodes)
        for node in nodes:
            hear(Progress(node.name, Kind.ENDED, ""))
        return standing

    def _troubles(self, standing: ClusterHealth) -> tuple[str, ...]:
        addresses = [address for address in self._inventory.configuration.addresses if standing.holders.get(address.name)]
        holders = {address.name: self._node(str(standing.holders[address.name])) for address in addresses}
        silent = [address for address in addresses if not self._reach(address, holders[address.name].access.port)]
        unreached = (
            f"{floating.name} ({floating.address}) does not answer this machine, "
            f"though {holders[floating.name].name} holds it"
            for floating in silent
        )
        return (*by_reason(self._cluster.silent), *standing.troubles(), *unreached)

    def _node(self, name: str) -> Node:
        node = self._inventory.node(name)
        assert node is not None, f"{name} came from the inventory"
        return node


def split(changes: Sequence[Change]) -> tuple[tuple[Change, ...], tuple[Change, ...]]:
    """Split the changes into those for all nodes at once, and those for one node after the other: changes to services, from
    the first one on for a service that runs on several nodes; and everything from the first change on that stops a running
    agent."""
    number = next((number for number, change in enumerate(changes) if _stops_the_agent(change)), len(changes))
    first, rest = changes[:number], changes[number:]
    rolls = next((number for number, change in enumerate(first) if change.rolls), len(first))
    later = [change for change in first[rolls:] if change.part == first[rolls].part]
    return tuple(change for change in first if change not in later), (*later, *rest)


def doubles(facts: Mapping[str, Facts]) -> dict[str, str]:
    """Nodes whose addresses lead to the same machine: they have the same boot id."""
    count = Counter(node_facts.boot_id for node_facts in facts.values() if node_facts.boot_id)
    return {
        name: f"{_names(name, facts)} lead to the same machine (host name {node_facts.host_name}); "
        "give each node its own address"
        for name, node_facts in facts.items()
        if count[node_facts.boot_id] > 1
    }


def _names(name: str, facts: Mapping[str, Facts]) -> str:
    return " and ".join(other for other, node_facts in facts.items() if node_facts.boot_id == facts[name].boot_id)


def _stops_the_agent(change: Change) -> bool:
    units = [step for step in change.steps if isinstance(step, ChangeUnit)]
    return any(unit.name == AGENT and unit.state in {"restarted", "stopped"} for unit in units)


def _restarts(change: Change, unit: str) -> bool:
    return any(isinstance(step, ChangeUnit) and (step.name, step.state) == (unit, "restarted") for step in change.steps)


def _first_result(plan: NodePlan, survey: Survey) -> NodeReport:
    took_s = survey.took_s.get(plan.node, 0.0)
    if plan.problem:
        return NodeReport(plan.node, State.FAILED, took_s, text=plan.problem)
    state = State.CHANGED if plan.steps else State.NOTHING
    changes = sum(bool(change.steps) for change in plan.changes)
    return NodeReport(plan.node, state, took_s, changes, "; ".join(plan.notes), awaits_reboot=plan.reboot)


def _without(result: NodeReport, left_out: int) -> NodeReport:
    changes = max(0, result.changes - left_out)
    return replace(result, changes=changes) if changes else replace(result, changes=0, state=State.NOTHING, text=LEFT)


def _with_endings(report: Report, endings: Sequence[Ending]) -> Report:
    failures = ["\n".join((ending.failure, *ending.notes)) for ending in endings if ending.failure]
    lines = [
        line
        for ending in endings
        if not ending.failure
        for line in (_describe_ending(ending), *(f"    {note}" for note in ending.notes))
    ]
    return replace(report, troubles=(*failures, *report.troubles), updates=tuple(lines))


def _describe_ending(ending: Ending) -> str:
    tags = f": {', '.join(ending.tags)}" if ending.tags else ""
    return (
        f"✓ {ending.subject} updated{tags}" if ending.is_tried else f"! {ending.subject} has its new version without a trial"
    )


def _added(before: Outcome[Applied] | None, after: Outcome[Applied]) -> Outcome[Applied]:
    """Merge the outcomes of a node's two parts."""
    if before is None or before.value is None or after.value is None:
        return after
    applied = Applied(before.value.done + after.value.done, before.value.changed + after.value.changed)
    return Outcome(after.node, before.took_s + after.took_s, applied)


def _after(result: NodeReport, outcome: Outcome[Applied]) -> NodeReport:
    took_s = result.took_s + outcome.took_s
    if outcome.failure is not None:
        return replace(result, state=State.FAILED, took_s=took_s, text=str(outcome.failure), awaits_reboot=False)
    return replace(result, took_s=took_s)


def _after_reboot(result: NodeReport, outcome: Outcome[None]) -> NodeReport:
    took_s = result.took_s + outcome.took_s
    if outcome.failure is not None:
        return replace(result, state=State.FAILED, took_s=took_s, text=str(outcome.failure))
    return replace(result, took_s=took_s, rebooted=True, awaits_reboot=False)


def _settled(result: NodeReport, again: NodePlan) -> NodeReport:
    """The node's result after the second plan."""
    if again.problem:
        return replace(result, state=State.FAILED, text=f"the check afterwards failed: {again.problem}")
    if loose := _loose(again):
        return replace(result, state=State.FAILED, text=f"changed, but not in effect: {', '.join(loose)}")
    unmet = tuple(change.unmet for change in again.changes if change.unmet)
    return replace(result, awaits_reboot=again.reboot, unmet=unmet)


def _loose(plan: NodePlan) -> list[str]:
    """Changes that should have been applied, but are still in the plan."""
    return [f"{change.what} ({change.reason})" for change in plan.changes if change.steps and not change.unmet]
