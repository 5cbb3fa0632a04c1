"""Carries out a decision with the verbs that exist: the inventory goes to the nodes, `up`, `volumes accept`, `restore`.

Each step can be repeated. Services are stopped before a node could start them without their data.
"""

from __future__ import annotations

import argparse
import shlex
import time
from collections.abc import Iterable

from picluster.agent.clients.agents import CHANGE_S, Agents
from picluster.agent.clients.waiting import Wait
from picluster.agent.requests import StartService
from picluster.backup.commands import restore
from picluster.backup.commands.awaited_restores import AwaitedRestores
from picluster.backup.commands.chosen_version import exact
from picluster.backup.commands.over_ssh import PROGRAM
from picluster.controller.cluster.config_push import Dispatch, PushedFiles
from picluster.controller.cluster.membership import without_board
from picluster.controller.commands.follow_up import arguments_of, relist_backups
from picluster.controller.commands.up import UpRun, add_arguments, read
from picluster.controller.edits.holdings import runners
from picluster.controller.plan.desired_state import PARTS
from picluster.controller.recovery.commands.survey import ASK_S, list_backups
from picluster.controller.recovery.decision import Decision, Found, Rescue, Source
from picluster.controller.recovery.text import next_steps
from picluster.core.conditions.cluster import of_kind
from picluster.core.conditions.condition import Condition, Kind
from picluster.core.console.dialogue import show_lines, show_message
from picluster.core.model.inventory import Node
from picluster.core.model.services import Run
from picluster.core.model.snapshot import ClusterSnapshot
from picluster.core.model.timing import LONGEST_LEASE_MS
from picluster.core.system.files import replace_file
from picluster.core.texts.amounts import listed
from picluster.core.texts.reasons import by_reason
from picluster.errors import ImageError, PiclusterError, ProvisionError
from picluster.failover.configuration_step import recovered_epoch
from picluster.inventory.editing import with_copy, with_recovery
from picluster.inventory.files import read_document
from picluster.provision.commands.ssh_session import Session, who
from picluster.provision.nodes.shell import Shell
from picluster.provision.plan import NodePlan
from picluster.services.control import change

AGAIN = "Then run picluster recover again"
OTHER_IMAGE = "If an image has left its registry, run picluster services update or name another, then: picluster up"
NOT_SERVING = (Kind.NO_MAJORITY, Kind.ADDRESS_VACANT, Kind.SERVICE_DOWN, Kind.SERVICE_CHANGING)


class Recovery:
    def __init__(self, there: Session, found: Found, decision: Decision, arguments: argparse.Namespace) -> None:
        self._there, self._found, self._decision, self._arguments = there, found, decision, arguments
        self._nodes = [node for node in found.inventory.nodes if node.name in found.nodes]
        self._awaited = AwaitedRestores(there.path)
        self._down = {
            rescue.service.name for rescue in decision.rescues if rescue.source in (Source.NO_NODE, Source.NOTHING)
        }
        """Services that will not run, so that nothing waits for them."""
        self._failures: list[str] = []
        self._started: set[str] = set()

    def run(self, agents: Agents) -> int:
        """Returns the exit code. Raises PiclusterError."""
        found, work = self._found, self._decision.work
        restores = [rescue for rescue in work if rescue.source is Source.BACKUP]
        self._awaited.add((rescue.service.name, rescue.node) for rescue in restores)
        self._edit_inventory()
        self._push()
        if found.fresh:
            self._up("--only", ",".join(part for part in PARTS if part != "services"))
        idle = [rescue for rescue in work if rescue.accepted or rescue.service.name not in found.running]
        for name in reversed(self._users(idle)):
            change(agents, "stop", name)
        if found.fresh or restores:
            self._up()
        unfinished = list(work)
        for rescue in work:
            if self._is_rescued(agents, rescue):
                unfinished.remove(rescue)
                for name in sorted(set(self._users([rescue])) - set(self._users(unfinished))):
                    agents.ask(None, StartService(name))
                    self._started.add(name)
        self._down |= set(self._users(unfinished))
        if not (found.fresh or restores):
            try:
                self._up("--only", "agent")  # for the archive in backups, and replicators that know recoveries
            except PiclusterError as error:
                self._failures.append(f"picluster up has failed: {error}")
        relist_backups(self._there, list(found.nodes))
        return self.conclude(agents)

    def _is_rescued(self, agents: Agents, rescue: Rescue) -> bool:
        try:
            self._rescue(agents, rescue)
        except PiclusterError as error:
            self._failures.append(f"{rescue.service.name} has not got its data: {error}")
            return False
        return True

    def _edit_inventory(self) -> None:
        path, found, voters = self._there.path, self._found, self._decision.voters
        document = read_document(path)
        text, source = document.text, str(path)
        for name in (*found.fresh, *(found.silent if voters else ())):
            text = without_board(text, source, name)
        if voters:
            text = with_recovery(text, source, voters, recovered_epoch(found.inventory.configuration.epoch, time.time()))
        for rescue in self._decision.work:
            for volume in rescue.new_copies:
                text = with_copy(text, source, volume.name, rescue.service.address or "", rescue.node)
        if text != document.text:
            replace_file(path, document.encode(text))

    def _push(self) -> None:
        """Agents restart for a leap of the epoch, so they hold nothing from before."""
        if not (self._decision.voters or self._found.behind):
            return
        time.sleep(LONGEST_LEASE_MS / 1_000)  # a survivor may have a lease by the votes of the dead
        files = PushedFiles(*read(self._there.path), self._there.secrets.cluster_key())
        outcomes = Dispatch(self._there.pool, who()).deliver(files, self._nodes, "taking the new inventory")
        if failures := {name: str(outcome.failure) for name, outcome in outcomes.items() if not outcome.ok}:
            raise ProvisionError("\n".join((*by_reason(failures), AGAIN)))

    def _up(self, *words: str) -> None:
        """On the nodes that answer. That the others are missed is no failure."""
        names = list(self._found.nodes)
        like_up = arguments_of(add_arguments, "--yes", "--json", *words, wheels=self._arguments.wheels)
        self._there.watcher.leave()
        show_message(f"setting up {listed(names)}")
        try:
            done = UpRun(self._there, like_up).once(names)
        except ImageError as error:
            raise PiclusterError(f"{error}\n{OTHER_IMAGE}\n{AGAIN}") from error
        failures = [f"{refusal.reason}. {refusal.way}" for refusal in done.plan.refusals]
        failures += [f"{node.node}: {node.text}" for node in (done.report.failed if done.report else ())]
        if failures:
            raise ProvisionError("\n".join((*failures, AGAIN)))
        for service, why in {} if words else _unable_everywhere(done.plan.nodes, self._found).items():
            self._down.add(service)
            has_image = any(other.name == service and other.container for other in self._found.inventory.services)
            self._failures.append(f"{service} cannot run: {why}" + (f"\n  {OTHER_IMAGE}" if has_image else ""))

    def _users(self, rescues: Iterable[Rescue]) -> list[str]:
        """The services that use their volumes."""
        volumes = {volume.name for rescue in rescues for volume in rescue.service.volumes}
        return [
            service.name for service in self._found.inventory.services if volumes & {own.name for own in service.volumes}
        ]

    def _rescue(self, agents: Agents, rescue: Rescue) -> None:
        service, node = rescue.service, rescue.node
        if service.address and service.run is Run.ONCE:
            restore.bring_address(agents, service.address, node)
        for volume in rescue.accepted:
            self._accept(node, volume.name)
        if rescue.source is not Source.BACKUP:
            return
        key = (service.name, node)
        self._there.watcher.leave()  # or its table is drawn over the question of the restore
        for _ in Wait(CHANGE_S):  # the replicator has to find out that the data is lost
            listing = list_backups(self._there.path, self._found, [node])
            if key in listing.able or key not in listing.newest:
                break
        if key not in listing.newest:
            if listing.failure:
                raise PiclusterError(f"{listing.failure}. {AGAIN}")
            self._awaited.remove(*key)
            raise PiclusterError(
                f"{node} finds no backup of it. To begin without its data: picluster services start {service.name}"
            )
        words = [service.name, "--node", node, "--at", exact(listing.newest[key]), *(["--also"] if listing.also else [])]
        is_agreed = self._arguments.yes or rescue.backup_age_s is not None
        restore.run(arguments_of(restore.add_arguments, *words, inventory=self._there.path, yes=is_agreed))
        if key in self._awaited.read():
            raise PiclusterError("its restore was declined. To restore it after all: picluster recover")

    def _accept(self, name: str, volume: str) -> None:
        """The lease reaches the replicator a moment after the address."""

        def task(_node: Node, shell: Shell) -> str:
            said: list[str] = []
            line = f"{shlex.join([PROGRAM, 'volumes', 'accept', volume])} 2>&1"
            return "" if shell.run(line, said.append, root=True, timeout_s=ASK_S) == 0 else " ".join(said) or "it failed"

        nodes = [node for node in self._nodes if node.name == name]
        for _ in Wait(ASK_S):
            outcome = self._there.pool.each(nodes, task, ASK_S, quietly=True)[name]
            if outcome.value == "":
                return
        raise ProvisionError(f"{name}: {outcome.failure or outcome.value}")

    def conclude(self, agents: Agents, patience_s: float = CHANGE_S) -> int:
        """Tell whether the services run, and what is left to do; returns the exit code."""

        def is_expected(condition: Condition) -> bool:
            floating = self._found.inventory.configuration.floating(condition.subject)
            has_no_node = floating is not None and self._found.nodes.keys().isdisjoint(floating.candidate_names)
            return has_no_node or not self._down.isdisjoint(condition.services)

        def is_done(snapshot: ClusterSnapshot) -> bool:
            has_started = all(view.runs_on for view in snapshot.services if view.name in self._started - self._down)
            return has_started and all(map(is_expected, of_kind(snapshot, *NOT_SERVING)))

        snapshot = agents.wait(is_done, patience_s, busy=lambda snapshot: of_kind(snapshot, Kind.SERVICE_CHANGING))
        left = of_kind(snapshot, *NOT_SERVING)
        self._there.watcher.leave()
        lines = [
            f"✗ {text}" for text in (*self._failures, *(str(condition) for condition in left if not condition.explained))
        ]
        stopped = of_kind(snapshot, Kind.SERVICE_STOPPED)
        names = listed(self._found.nodes)
        serves = f"✓ {names} serve{'s' if len(self._nodes) == 1 else ''}{' alone' if self._found.silent else ' again'}."
        steps = next_steps(self._found, read(self._there.path)[0].configuration.voters)
        show_lines(*(lines or [serves]), *(f"! {condition}" for condition in stopped if not is_expected(condition)), *steps)
        return 1 if lines else 0


def _unable_everywhere(plans: Iterable[NodePlan], found: Found) -> dict[str, str]:
    """By service that none of its nodes can run, why not."""
    reasons = {(service, plan.node): why for plan in plans for service, why in plan.unable}
    unable = {}
    for service in found.inventory.services:
        whys = [reasons.get((service.name, name)) for name in runners(found.inventory, service) if name in found.nodes]
        if whys and all(whys):
            unable[service.name] = str(whys[0])
    return unable
