"""Finds out what the projects of a Docker, or the stacks in a folder, would become. The inventory is not written."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from functools import cached_property
from pathlib import Path

from picluster.apps.commands.app_batch import AppBatch
from picluster.apps.commands.app_plan import check_answers
from picluster.apps.commands.app_sizes import measure_room_for_copies
from picluster.apps.commands.disk_choice import DiskChoice, survey_local_folders
from picluster.apps.commands.image_check import ImageCheck, ImageFindings
from picluster.apps.commands.planned_app import AppFacts, PlannedApp
from picluster.apps.commands.site_plan import SitePlan
from picluster.apps.compose.draft import ConversionTarget, join_name_parts
from picluster.apps.compose.project import ComposeProject, find_compose_file, list_stack_folders
from picluster.apps.links.plan import LinkPlan
from picluster.apps.mounts.local_projects import include_apps
from picluster.apps.mounts.old_folders import OldFolders
from picluster.apps.moves.folder_routes import read_folder_routes
from picluster.apps.recipes.commands.keep_choice import find_ssd_nodes
from picluster.apps.routes.decisions import RouteOutcome
from picluster.apps.routes.route import Route
from picluster.core.console.dialogue import show_step
from picluster.core.frozen import frozen_dataclass
from picluster.core.model.inventory import Inventory
from picluster.errors import InventoryError, PiclusterError
from picluster.inventory.images.known_images import read_known_images
from picluster.inventory.loader import load, reusing_loads
from picluster.services.links.machine_ports import describe_localhost


@frozen_dataclass
class Candidate:
    """A project, as the app that it would become, or with the reason why it becomes none."""

    name: str
    added: PlannedApp | None = None
    why_not: str = ""


@dataclass
class Proposal:
    """What the inventory becomes with some of the projects."""

    candidates: Sequence[Candidate]
    sites: SitePlan
    text: str
    """The whole inventory."""
    images: ImageFindings = field(default_factory=ImageFindings)
    links: LinkPlan = field(default_factory=LinkPlan)
    warnings: dict[str, Sequence[str]] = field(default_factory=dict)
    """The lines that are shown before all others, by app. Those about no single app have an empty key."""
    notes: dict[str, Sequence[str]] = field(default_factory=dict)
    """The lines that follow the table, by app. Those about no single app have an empty key."""

    @cached_property
    def inventory(self) -> Inventory:
        """The proposed inventory, parsed. It is cached, so use it only when `text` is complete."""
        return load(self.text, str(self.sites.path))

    @property
    def apps(self) -> list[PlannedApp]:
        """The apps that would be added, without the projects that were refused."""
        return [candidate.added for candidate in self.candidates if candidate.added]

    @property
    def has_sites(self) -> bool:
        """Whether a site replaces a route of the old proxy."""
        as_site = (RouteOutcome.MOVES, RouteOutcome.STAYS, RouteOutcome.EXISTS)
        return any(decision.outcome in as_site for decision in self.sites.decisions)


class Survey:
    """Works out what Compose projects would become as apps. A subclass knows where the projects are."""

    def __init__(self, path: Path, text: str, answers: Mapping[str, str]) -> None:
        """Start from the inventory at `path`, whose content is `text`. `answers` are the values of `--set`."""
        self.path = path
        self.text = text
        self.inventory = load(text, str(path))
        self.project_names: Sequence[str] = ()
        """Proxies come first, since other apps may have to share their address."""
        self._answers = answers
        self._ssd_nodes = find_ssd_nodes(self.inventory, path)
        self._room_bytes = measure_room_for_copies(self.inventory, path)
        self._image_check = ImageCheck(self.inventory, path)
        self._routes: Sequence[Route] = ()
        self._machine_address = ""
        self._memory_mb: dict[str, int] = {}
        self._disk_choice = DiskChoice(self.inventory, path, answers)

    def propose(self, project_names: Sequence[str]) -> Proposal:
        """Return what the inventory would become with these projects as apps, and why any of them is refused.

        A project that turns out to stay changes the plan for the others, so that plan is then made again. The answers of
        `--set` count only if `project_names` has a single name. The inventory is not written.
        """
        try:
            return self._plan_together(project_names, is_exact=False)
        except InventoryError:  # two apps clash in a way that their footprints do not show
            return self._plan_together(project_names, is_exact=True)

    def _plan_together(self, project_names: Sequence[str], *, is_exact: bool) -> Proposal:
        """Raises InventoryError if the apps do not fit into one inventory, which `is_exact` rules out."""
        candidates: dict[str, Candidate] = {}
        moving_names = list(project_names)
        answers = self._answers if len(project_names) == 1 else {}
        while True:
            batch = AppBatch(self.path, self.text, self._memory_mb, is_exact=is_exact)
            candidates.update(zip(moving_names, self._convert_projects(moving_names, answers, batch), strict=True))
            if all(candidates[name].added for name in moving_names):
                break
            moving_names = [name for name in moving_names if candidates[name].added]
        load(batch.text, str(self.path))
        apps = [candidate.added for candidate in candidates.values() if candidate.added]
        sites = self._plan_sites(batch.text, [app.sites for app in apps])
        return Proposal(list(candidates.values()), sites, sites.text, self._check_images(apps))

    def _check_images(self, apps: Sequence[PlannedApp]) -> ImageFindings:
        return self._image_check.judge_apps(apps, {})

    def ask_about_disks(self, project_names: Sequence[str]) -> bool:
        """Let the owner choose which disks of these projects are copied, and tell whether that changes the proposal."""
        is_answered = "shares" in self._answers and len(project_names) == 1
        return not is_answered and self._disk_choice.ask(self._survey_folders(project_names))

    def settle_old_address(self, proposal: Proposal, *, asks: bool) -> str:  # noqa: ARG002  a subclass asks
        """Return the inventory's text with the ports that the old machine's address forwards, and whether it is to float."""
        return proposal.text

    def write_files(self, proposal: Proposal) -> None:
        """Write all that the proposal needs besides the inventory. Raises PiclusterError."""
        proposal.sites.write_secrets()

    def _open_project(self, project_name: str) -> tuple[ComposeProject, AppFacts]:
        """Return a project's Compose files, and what else is known about the project. Raises PiclusterError."""
        raise NotImplementedError

    def _survey_folders(self, project_names: Sequence[str]) -> OldFolders:
        """Return what is known of the folders, if these projects are added together."""
        raise NotImplementedError

    def _convert_projects(
        self, project_names: Sequence[str], answers: Mapping[str, str], batch: AppBatch
    ) -> Iterator[Candidate]:
        """Add each project to the batch, and yield the app that it would become, or the reason why it becomes none.

        `answers` are the values of `--set`, which apply to each of the projects. The owner is not asked.
        """
        folders = include_apps(self._disk_choice.apply(self._survey_folders(project_names)), self.inventory)
        for project_name in project_names:
            name = join_name_parts(project_name, "")
            try:
                project, known_facts = self._open_project(project_name)
                known_facts = replace(
                    known_facts,
                    ssd_nodes=self._ssd_nodes,
                    room_bytes=self._room_bytes,
                    list_image_ports=self._image_check.list_exposed_ports,
                    project=project_name,
                    routes=self._routes,
                    machine_address=self._machine_address,
                    folders=folders,
                )
                check_answers(answers)
                with show_step(f"planning {name}"):
                    added = batch.add(project, {**answers, "name": name}, known_facts)
            except PiclusterError as error:
                yield Candidate(name, why_not=str(error.mistakes[0] if isinstance(error, InventoryError) else error))
            else:
                yield Candidate(name, why_not=added.obstacle) if added.obstacle else Candidate(name, added)

    def _plan_sites(self, text: str, plans: Sequence[SitePlan]) -> SitePlan:
        """Return one plan that merges the apps' site plans, with sites for the routes whose targets stay with Docker.

        The plan has one decision for each route.
        """
        decisions = {decision.route.key: decision for plan in plans for decision in plan.decisions}
        plan = SitePlan(self.path, text, self._routes, self._machine_address, decisions=list(decisions.values()))
        if plans:
            plan = replace(plan, secrets=dict(plans[-1].secrets))
        staying_routes = [route for route in self._routes if route.key not in decisions]
        plan.add_staying_routes(
            [route.close("--set site does not list it") for route in staying_routes]
            if "site" in self._answers
            else staying_routes
        )
        return plan


class FolderSurvey(Survey):
    """A survey of the Compose stacks in a local folder."""

    def __init__(self, path: Path, text: str, answers: Mapping[str, str], folder: Path) -> None:
        """List the stacks in `folder`, proxies first, and read their routes."""
        super().__init__(path, text, answers)
        stacks = list_stack_folders(folder)
        counts = Counter(stack.name for stack in stacks)
        self._folders = {one.name if counts[one.name] == 1 else f"{one.parent.name}-{one.name}": one for one in stacks}
        names = list(self._folders)
        proxies = ("proxy", "npm", *(name for name, known in read_known_images().items() if known.may_be_proxy))
        self.project_names = sorted(names, key=lambda name: not any(word in name for word in proxies))
        self._projects: dict[str, ComposeProject] = {}
        converted = {}
        for name in names:  # the labels of all stacks are read together, since one can define the login of another
            with suppress(PiclusterError):  # the table names the mistake
                self._projects[name] = self._open_project(name)[0]
                imported = self._projects[name].convert_to_services(
                    ConversionTarget(join_name_parts(name, ""), "", is_app=True), path
                )
                converted[name] = self._projects[name], imported
        self._routes = read_folder_routes(converted)

    @reusing_loads()
    def propose(self, project_names: Sequence[str]) -> Proposal:
        proposal = super().propose(project_names)
        proposal.notes[""] = list(describe_localhost(proposal.inventory, [app.name for app in proposal.apps]))
        return proposal

    def _open_project(self, project_name: str) -> tuple[ComposeProject, AppFacts]:
        """Return the Compose files in the subfolder of this name, and empty facts, since no Docker is asked."""
        return ComposeProject(find_compose_file(self._folders[project_name])), AppFacts()

    def _survey_folders(self, project_names: Sequence[str]) -> OldFolders:
        projects = {join_name_parts(name, ""): self._projects[name] for name in project_names if name in self._projects}
        return survey_local_folders(projects.values(), self.path, list(projects))
