"""The part of `picluster up` that moves apps in from Docker. `picluster.apps.moves.commands.move_in` has one move."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from contextlib import ExitStack
from dataclasses import replace
from functools import partial

from picluster.apps.moves.commands.hosts import host_and_rest, logged_in
from picluster.apps.moves.commands.move_in import MoveIn, arriving, old_project
from picluster.apps.moves.commands.old_versions import pin_images
from picluster.apps.moves.system.docker_host import DockerHost
from picluster.controller.edits.holdings import Situation
from picluster.controller.edits.requests import GetHoldings
from picluster.controller.edits.service_rules import judge_origins
from picluster.controller.plan.report import Report
from picluster.errors import PiclusterError
from picluster.inventory.apps import AppSource
from picluster.inventory.files import read_inventory
from picluster.provision.commands.ssh_session import Session
from picluster.provision.nodes.calls import send

ASK_S = 60.0


class ArrivingApps:
    """Call `prepare` before the plan is made, and `move_in` after it was applied."""

    def __init__(self, session: Session, logins: ExitStack, names: Sequence[str], *, yes: bool, dry_run: bool) -> None:
        self._there = session
        self._logins = logins
        self._names = names
        self._yes = yes
        self._dry_run = dry_run
        self._hosts: dict[str, DockerHost] = {}
        self._problems: dict[str, str] = {}

    def prepare(self) -> None:
        """Raises PiclusterError if the inventory is older than a move."""
        there = self._there
        outcomes = there.pool.each(there.inventory.nodes, lambda _, shell: send(shell, GetHoldings()), ASK_S, "asking")
        holdings = {node: outcome.value for node, outcome in outcomes.items() if outcome.value}
        there.watcher.leave()
        # The plan refuses this too, but by then the list of images would name Docker's old versions.
        if refusal := next(judge_origins(Situation(there.inventory, holdings, frozenset())), None):
            raise PiclusterError(f"{refusal.reason}. {refusal.way}")
        for app in () if self._dry_run else self._apps():
            try:
                host, project = self._origin_of(app)
                pin_images(there.path, read_inventory(there.path), app, host, old_project(host, project))
            except PiclusterError as error:
                self._problems[app.name] = f"{app.name} has not moved in: {error}"

    def move_in(
        self, report: Report, architectures: Mapping[str, str], install: Callable[[Sequence[str]], Report]
    ) -> Report:
        """`install` applies the inventory, and waits for the first rehearsal of these apps."""
        reports, lines, troubles = [report], list[str](), list(self._problems.values())
        has_moved = False

        def apply(name: str) -> bool:
            reports.append(install([name]))
            return not reports[-1].failed

        for app in (app for app in self._apps() if app.name not in self._problems):
            there = replace(self._there, inventory=read_inventory(self._there.path))
            try:
                move = MoveIn(app, *self._origin_of(app), there, partial(apply, app.name))
                lines.append(move.run(architectures, yes=self._yes))
                has_moved |= move.has_moved
            except PiclusterError as error:
                troubles.append(str(error))
        if has_moved:
            hosts = " and ".join(self._hosts)
            lines.append(
                f"  Nothing on {hosts} was deleted. To go back: picluster services export APP --to {min(self._hosts)}"
            )
        later = reports[1:]
        return replace(
            report,
            standing=reports[-1].standing,
            took_s=sum(one.took_s for one in reports),
            updates=(*report.updates, *lines),
            takeovers=tuple(dict.fromkeys(line for one in reports for line in one.takeovers)),
            troubles=tuple(dict.fromkeys((*report.troubles, *(line for one in later for line in one.troubles), *troubles))),
        )

    def _apps(self) -> list[AppSource]:
        return arriving(read_inventory(self._there.path), self._names)

    def _origin_of(self, app: AppSource) -> tuple[DockerHost, str]:
        name, project = host_and_rest(app.origin)
        if name not in self._hosts:
            self._hosts[name] = self._logins.enter_context(logged_in(name, self._there.inventory, self._there.path))
        return self._hosts[name], project or app.project
