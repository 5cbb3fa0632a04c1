"""The apps that move together, with both of their sides, their proof, and the old proxy in front of them."""

from __future__ import annotations

import tomllib
from collections.abc import Mapping, Sequence
from contextlib import ExitStack
from dataclasses import replace
from functools import cached_property
from pathlib import Path

from picluster.apps.moves.commands.docker_side import DockerSide, require_docker_project
from picluster.apps.moves.commands.move_proof import MoveProof
from picluster.apps.moves.commands.old_proxy import GroupMember, OldProxy
from picluster.apps.moves.commands.pi_side import PiSide
from picluster.apps.moves.commands.transfer import describe_replaced_files
from picluster.apps.moves.proof.comparison import ProofResult
from picluster.apps.moves.sequence import Ending
from picluster.apps.moves.system.docker_host import DockerHost
from picluster.core.texts.amounts import join_with_and
from picluster.inventory.apps import AppSource, apps_of, services_named
from picluster.inventory.files import read_document
from picluster.provision.commands.ssh_session import Session

CONTAINER_KEYS = ("environment", "options", "volumes", "command", "devices", "files", "secrets")


class MovingGroup(ExitStack):
    """Apps that move together. Implements `Proof` and `Proxy` of `picluster.apps.moves.sequence`.

    Use it as a context manager: leaving the block stops the client that measures the outage.
    """

    def __init__(self, session: Session, host: DockerHost, projects: Mapping[str, str], *, to_docker: bool) -> None:
        """Set up both sides of the move. `projects` maps each app to its Docker project, in the order in which they
        start."""
        super().__init__()
        self.session = session
        self.host = host
        self.projects = projects
        self.names = join_with_and(projects)
        self.apps = [apps_of(session.inventory)[name] for name in projects]
        self.pis = PiSide(session, list(projects), host.name)
        self.docker = DockerSide(host, {projects[app.name]: self._sort_parts(app) for app in self.apps})
        self._to_docker = to_docker
        self._result = ProofResult()
        self._doubts: list[str] = []
        self._proxy_lines: list[str] = []

    def _sort_parts(self, app: AppSource) -> list[str]:
        """Return the names of the app's Compose services, in the order in which they start."""
        order = [service.name for service in services_named(self.session.inventory, app.name)]
        return sorted(app.parts, key=lambda part: order.index(app.parts[part]))

    def read_members(self) -> list[GroupMember]:
        """Return each app with the host and its project, freshly read from Docker. Raises PiclusterError if one is
        missing."""
        return [(app, self.host, require_docker_project(self.host, self.projects[app.name])) for app in self.apps]

    @cached_property
    def proxy(self) -> OldProxy:
        """The reverse proxy in front of the apps on the Docker host.

        Its routes are read on first use. In an export, that has to be after Docker has got the containers.
        """
        return OldProxy(self.session.inventory, self.read_members())

    def retire(self) -> None:
        """Stop Docker's reverse proxy if no route needs it any more, and keep the lines about that for the report."""
        self._proxy_lines = self.proxy.retire()

    def bring_back(self) -> None:
        """Give ports 80 and 443 back to Docker's proxy if the apps need it, and keep the lines about that for the
        report."""
        self._proxy_lines = self.proxy.bring_back()

    def observe_before(self) -> Sequence[str]:
        """Record how the apps behave before the move, and return a sentence for each thing that cannot be proved. For an
        export, these include stopped apps and settings that Docker will not get; otherwise, files of Docker that the owner's
        would replace. This also sets `proxy`.

        The proof and its doubts are kept for the comparison after the move, and the measuring of the outage begins.
        """
        members = self.read_members()
        self.proxy = OldProxy(self.session.inventory, members)  # reading it later would lengthen the outage
        self._proof = self.enter_context(MoveProof(self.session, members, to_docker=self._to_docker))
        self._doubts = self._proof.observe_before()
        if self._to_docker:
            stopped_app_doubts = [
                f"{app} is stopped on the Pis, so there is nothing to compare. To start it: picluster services start {app}"
                for app in self.pis.list_stopped_apps()
            ]
            self._doubts = [*self._doubts, *stopped_app_doubts, *list_lost_settings(self.session.path, list(self.projects))]
        else:
            self._doubts = [
                *self._doubts,
                *dict.fromkeys(describe_replaced_files(self.session.path, self.session.inventory, members)),
            ]
        return self._doubts

    def observe_after(self) -> Sequence[str]:
        """Compare the apps on their new side with `observe_before`, and return a sentence for each difference."""
        self._result = self._proof.observe_after()
        if not self._to_docker:  # Docker's files may have changed until its stop
            replaced = describe_replaced_files(self.session.path, self.session.inventory, self.read_members())
            news = dict.fromkeys(sentence for sentence in replaced if sentence not in self._doubts)
            self._result = replace(self._result, differences=(*self._result.differences, *news))
        return self._result.differences

    def describe(self, ending: Ending, outcome: str) -> list[str]:
        """Return the report of the finished move: a line for each app, the accepted findings, and news of the proxy.

        `outcome`, such as "migrated", follows the name of each app.
        """
        verdict = self._result
        return [
            *(describe_ending(ending, f"{name} {outcome}", verdict.describe(name)) for name in self.projects),
            *(f"  accepted: {finding}" for finding in (*self._doubts, *verdict.differences)),
            *self._proxy_lines,
        ]


def list_lost_settings(inventory_path: Path, apps: Sequence[str]) -> list[str]:
    """Return a warning for each container with settings that only the inventory has.

    An export loses these, since it gives Docker only the Compose files. `apps` names the apps to check.
    """
    sections = tomllib.loads(read_document(inventory_path).text)["apps"]
    return [
        f"Docker will not get the {join_with_and(lost_keys)} of [apps.{app}.services.{part}]. Add the equivalent to "
        "the Compose file"
        for app in apps
        for part, keys in sections[app].get("services", {}).items()
        if (lost_keys := [key for key in CONTAINER_KEYS if keys.get(key)])
    ]


def describe_ending(ending: Ending, outcome: str, evidence: str) -> str:
    """Return the report's line for an app that has moved. It gets a ✓ only if the app was proved to answer as before.

    `outcome` says where the app now runs, and `evidence` what was compared. For a resumed move, a warning that there is no
    proof replaces the evidence.
    """
    if ending is Ending.RESUMED:
        return f"! {outcome}. The earlier run was interrupted, so it was not verified. Check its data and logins"
    return f"{'✓' if ending is Ending.PROVED else '!'} {outcome}, {evidence}"
