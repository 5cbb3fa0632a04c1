"""The part of `picluster up` that moves apps in from Docker. `picluster.apps.moves.commands.move_in` moves one group."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import replace
from functools import partial

from picluster.apps.moves.commands.consent import Consent, MoveQuestion
from picluster.apps.moves.commands.docker_side import require_docker_project
from picluster.apps.moves.commands.host_login import log_in_to_docker_host, split_host_argument
from picluster.apps.moves.commands.image_pinning import pin_images
from picluster.apps.moves.commands.move_in import list_arriving_apps, move_in, resume_move
from picluster.apps.moves.commands.moving_group import MovingGroup
from picluster.apps.moves.commands.old_proxy import GroupMember, group_apps_behind_retiring_proxies
from picluster.apps.moves.system.docker_host import DockerHost
from picluster.controller.edits.holdings import EditSituation, request_holdings
from picluster.controller.edits.moved_apps import judge_origins, list_installed_apps
from picluster.controller.plan.report import Report
from picluster.core.app_marks import AppMark, AppPlace, advise_on_lost_host, describe_refusal
from picluster.core.texts.amounts import join_with_and
from picluster.errors import PiclusterError, UnfinishedMoveError
from picluster.inventory.apps import AppSource
from picluster.inventory.files import read_inventory
from picluster.provision.commands.console import QuietWatcher
from picluster.provision.commands.ssh_session import Session
from picluster.provision.nodes.calls import send
from picluster.services.links.calls import form_groups
from picluster.services.links.name_servers import list_name_servers

ASK_S = 60.0


class ArrivingApps:
    """Moves apps from Docker to the Pis during one run of `up`.

    Call `prepare` before the plan is made, `move_in` after it was applied, and `add_results` in any case.
    """

    def __init__(self, session: Session, logins: ExitStack, names: Sequence[str], consent: Consent) -> None:
        self._session = session
        self._logins = logins
        self._consent = consent
        self._requested_apps = list_arriving_apps(session.inventory, names)
        self._hosts: dict[str, DockerHost | PiclusterError] = {}
        self._waiting: dict[str, GroupMember] = {}
        """The apps that this run can still move, by name."""
        self._moved: dict[str, str] = {}
        """The machine from which each moved app has come, by app."""
        self._report_lines: list[str] = []
        self._troubles: list[str] = []

    def prepare(self, *, dry_run: bool) -> None:
        """Log in to the Docker hosts, finish or undo interrupted moves, and pin the images that Docker runs. Raises
        PiclusterError for an outdated inventory, which is all that a dry run checks."""
        session = self._session
        outcomes = session.pool.run_on_each(
            session.inventory.nodes, lambda _, shell: send(shell, request_holdings()), ASK_S, "asking"
        )
        holdings = {node: outcome.value for node, outcome in outcomes.items() if outcome.value}
        situation = EditSituation(session.inventory, holdings, frozenset())
        session.watcher.clear_display()
        # The plan refuses this too, but by then the list of images would name Docker's old versions.
        if refusal := next(judge_origins(situation), None):
            raise PiclusterError(f"{refusal.reason}. {refusal.way}")
        if dry_run:
            return
        marks = situation.find_app_marks()
        with self._pause_display():
            for app in self._requested_apps:
                self._find_docker_project(app, marks.get(app.name))
            installed_apps = list_installed_apps(situation)
            marked_apps = [
                app for app in list_arriving_apps(session.inventory, ()) if app.name in installed_apps and app.name in marks
            ]
            for number in sorted({marks[app.name].number for app in marked_apps if app.name in self._waiting}):
                self._resume_group([app for app in marked_apps if marks[app.name].number == number], marks)
            for app, host, project in list(self._waiting.values()):
                try:
                    pin_images(session.path, read_inventory(session.path), app, host, project)
                except PiclusterError as error:
                    self._abandon_move([app.name], f"{app.name} was not migrated: {error}")

    def move_in(
        self, report: Report, architectures: Mapping[str, str], install: Callable[[Sequence[str]], Report]
    ) -> Report:
        """Move the waiting apps from Docker to the Pis, group by group, and return the updated report.

        Once the moved apps answer again, `install` applies the inventory and waits for their first rehearsals. It gets their
        names and those of the report's new apps, and is not called if none has moved. `architectures` maps each node to its
        CPU architecture, against which the apps' images are checked.
        """
        began_s = self._session.pool.working_s()
        with self._pause_display():
            question = MoveQuestion(len(self._waiting), yes=self._consent.yes)
            for names in self._form_groups():
                self._attempt_move(names, partial(move_in, architectures=architectures, question=question))
        if self._moved:
            try:
                final_report = install([*report.new_apps, *self._moved])
            except PiclusterError as error:
                final_report = replace(
                    report, troubles=(*report.troubles, f"the Pis did not receive the new inventory: {error}")
                )
            report = replace(
                report,
                standing=final_report.standing,
                takeovers=final_report.takeovers,
                new_apps=final_report.new_apps,
                tried=final_report.tried,
                untried=final_report.untried,
                warnings=final_report.warnings,
                troubles=tuple(dict.fromkeys((*report.failed_updates, *final_report.troubles))),
            )
        return replace(report, took_s=report.took_s + self._session.pool.working_s() - began_s)

    def add_results(self, report: Report) -> Report:
        """Return the report extended by the apps that have moved, those that have not, and what went wrong."""
        lines = list(self._report_lines)
        for machine in dict.fromkeys(host.name for _, host, _ in self._waiting.values()):
            staying = [name for name, (_, host, _) in self._waiting.items() if host.name == machine]
            verb = "stay" if staying[1:] else "stays"
            lines.append(f"! {join_with_and(staying)} {verb} under Docker on {machine} until the next picluster up")
        for machine in dict.fromkeys(self._moved.values()):
            names = " ".join(name for name, origin in self._moved.items() if origin == machine)
            lines.append(f"Nothing on {machine} was deleted. To revert: picluster services export {names} --to {machine}")
        return replace(
            report,
            updates=(*report.updates, *lines),
            troubles=(*report.troubles, *self._troubles),
            moved=tuple(self._moved),
            not_moved=tuple(app.name for app in self._requested_apps if app.name not in self._moved),
        )

    @contextmanager
    def _pause_display(self) -> Iterator[None]:
        """Hide the nodes' progress within the block, so that it is not drawn over the steps and questions of a move."""
        prompts = self._session.pool.prompts
        self._session.watcher.clear_display()
        prompts.watcher = QuietWatcher(self._session.inventory.nodes)
        try:
            yield
        finally:
            prompts.watcher = self._session.watcher

    def _find_docker_project(self, app: AppSource, mark: AppMark | None) -> None:
        """Look up the app's Compose project on its Docker host, and add the app to the waiting ones, or record why it cannot
        move."""
        machine, project_name = split_host_argument(app.origin)
        try:
            host = self._log_in(machine)
            project = require_docker_project(host, project_name or app.project)
        except PiclusterError as error:
            advice = advise_on_lost_host(app.name)
            if mark and mark.place is AppPlace.UNPROVED_HERE:
                advice = f"It already runs on the Pis. If the old machine is gone, remove `from` in [apps.{app.name}]"
            self._troubles.append(f"{app.name} was not migrated: {error}\n{advice}")
            return
        if mark and mark.place is AppPlace.GIVEN_AWAY and mark.host not in (machine, host.name):
            self._troubles.append(f"{host.name} has only older data because {describe_refusal(mark)}")
        else:
            self._waiting[app.name] = (app, host, project)

    def _resume_group(self, group: Sequence[AppSource], marks: Mapping[str, AppMark]) -> None:
        """Finish or undo the move of a whole group, even if the command names only some of its apps.

        If one of them cannot move and the Pis run the group unproved, only a failure is recorded. `marks` tell, by app,
        where its move stands. Apps that the command does not name are taken out of the waiting ones afterwards.
        """
        unnamed = [app for app in group if app not in self._requested_apps]
        for app in unnamed:
            self._find_docker_project(app, marks[app.name])
        names = [app.name for app in group if app.name in self._waiting]
        if len(names) < len(group) and marks[names[0]].place is AppPlace.UNPROVED_HERE:
            self._abandon_move(names, f"{join_with_and(app.name for app in group)} must finish migrating together")
        else:
            self._attempt_move(names, resume_move)
        for app in unnamed:
            self._waiting.pop(app.name, None)

    def _log_in(self, machine: str) -> DockerHost:
        """Return the connection to a Docker host. Each machine is tried once, however many apps it has; a failure is raised
        again."""
        session = self._session
        if machine not in self._hosts:
            try:
                self._hosts[machine] = self._logins.enter_context(
                    log_in_to_docker_host(machine, session.inventory, session.path, session)
                )
            except PiclusterError as error:
                self._hosts[machine] = error
        if isinstance(host := self._hosts[machine], PiclusterError):
            raise host
        return host

    def _form_groups(self) -> Iterator[list[str]]:
        """Yield the apps that move together, unless they depend on one that this run cannot move.

        Such apps are recorded as failed, and wait no longer. A group is split by Docker host. A DNS server comes first if
        its Pi passes its port on, and otherwise last, since the other moves may need it.
        """
        inventory = read_inventory(self._session.path)
        try:
            behind_proxies = group_apps_behind_retiring_proxies(inventory, list(self._waiting.values()))
        except PiclusterError as error:
            self._abandon_move(list(self._waiting), f"no app was migrated: {error}")
            return
        servers = list_name_servers(inventory)
        ranks = {name: -1 if host.node else 1 for name, (_, host, _) in self._waiting.items() if name in servers}
        groups = form_groups(inventory, [app.name for app in list_arriving_apps(inventory, ())], behind_proxies)
        for group in sorted(groups, key=lambda group: sum(ranks.get(name, 0) for name in group)):
            machines = {name: self._waiting[name][1].name for name in group if name in self._waiting}
            lacking = [name for name in group if name not in machines]
            if machines and lacking:
                problem = f"{join_with_and(machines)} must migrate together with {join_with_and(lacking)}"
                self._abandon_move(list(machines), f"{problem}: picluster up {' '.join(group)}")
                continue
            for machine in dict.fromkeys(machines.values()):
                yield [name for name in machines if machines[name] == machine]

    def _attempt_move(self, names: Sequence[str], move: Callable[[MovingGroup, Consent], list[str]]) -> None:
        """Run `move` for a group of apps, and record whether they have moved or failed. `move` returns lines for the report
        only if they have moved.

        Moved and failed apps are no longer waiting; without lines, they still are. A PiclusterError of the move is recorded,
        and not raised.
        """
        host = self._waiting[names[0]][1]
        projects = {name: self._waiting[name][2].name for name in names}
        session = replace(self._session, inventory=read_inventory(self._session.path))
        try:
            with MovingGroup(session, host, projects, to_docker=False) as group:
                lines = move(group, self._consent)
        except UnfinishedMoveError as error:
            self._abandon_move(
                names,
                f"the migration of {join_with_and(names)} is not finished: {error}\nFix the problem, then run: picluster up",
            )
        except PiclusterError as error:
            self._abandon_move(
                names, f"{join_with_and(names)} {'stay' if len(names) > 1 else 'stays'} on {host.name}: {error}"
            )
        else:
            self._report_lines += lines
            for name in names if lines else ():
                self._moved[name] = host.name
                del self._waiting[name]

    def _abandon_move(self, names: Sequence[str], trouble: str) -> None:
        """Record the problem for the report, and take these apps out of those that this run moves.

        `trouble` is the message for the user. Nothing is undone on any machine.
        """
        self._troubles.append(trouble)
        for name in names:
            del self._waiting[name]
