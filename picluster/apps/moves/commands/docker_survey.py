"""Surveys a machine with Docker for `picluster services add --from`."""

from __future__ import annotations

import json
import shutil
from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial
from pathlib import Path

from picluster.apps.commands.image_check import ImageFindings
from picluster.apps.commands.planned_app import AppFacts, PlannedApp
from picluster.apps.compose.draft import join_name_parts
from picluster.apps.compose.project import OUTSIDE, ComposeProject
from picluster.apps.links.plan import plan_links
from picluster.apps.links.system.machine_search import search_machine
from picluster.apps.mounts.disks import PathSize
from picluster.apps.mounts.old_folders import OldFolders
from picluster.apps.moves.commands.address_questions import list_forwarded_ports, offer_floating
from picluster.apps.moves.commands.compose_fetching import FileFetcher, OldFiles
from picluster.apps.moves.commands.leftovers import describe_coming_leftovers
from picluster.apps.moves.commands.old_proxy import find_machine_address
from picluster.apps.moves.commands.processors import (
    guess_architecture,
    list_parts_with_own_images,
    warn_of_databases,
    warn_of_images,
)
from picluster.apps.moves.commands.settings_check import digest_settings, locate_settings_record
from picluster.apps.moves.commands.survey import Proposal, Survey
from picluster.apps.moves.commands.transfer import resolve_paths
from picluster.apps.moves.crontabs import offer_timers
from picluster.apps.moves.leftover_lines import Harm, find_leftover_lines
from picluster.apps.moves.old_routes import find_proxy_urls, read_old_routes
from picluster.apps.moves.projects import OldProject
from picluster.apps.moves.system.docker_host import DockerHost, read_mount_points
from picluster.apps.moves.system.old_scripts import read_host_files
from picluster.errors import PiclusterError
from picluster.inventory.apps import apps_of
from picluster.inventory.images.known_images import ImageRole, find_known_image
from picluster.services.containers.limits import parse_megabytes
from picluster.services.links.machine_ports import describe_localhost

MEASURE_PATHS = r"""for path; do
    kind=folder; [ ! -f "$path" ] || kind=file
    stored=$(du -sB1 "$path" 2>/dev/null); full=$(du -sb "$path" 2>/dev/null)
    echo "$kind 0${stored%%[!0-9]*} 0${full%%[!0-9]*}"
done"""


PRINT_MEMORY_USE = "docker stats --no-stream --format '{{.Name}} {{.MemUsage}}'"


class DockerSurvey(Survey):
    """A survey of the projects on a Docker host. Call `delete_unused_files` at the end, also after an error."""

    def __init__(self, path: Path, text: str, answers: Mapping[str, str], host: DockerHost, selection: str) -> None:
        """Read the host's projects, routes, mounted folders, memory use and crontabs. Raises PiclusterError.

        `selection` names one project, or is empty for all.
        """
        super().__init__(path, text, answers)
        self._host = host
        self._projects = host.read_projects()
        selected_projects = _select_projects(self._projects, selection, host.name)
        self._skipped_projects = (
            [] if selection else [project.name for project in self._projects if project not in selected_projects]
        )
        self._fetcher = FileFetcher(host, self._projects, path.parent)
        self._files: dict[str, OldFiles] = {}
        self._added_apps: Collection[str] = ()
        self._machine_address = find_machine_address(host, self.inventory)
        self._routes = read_old_routes(self._projects, host.read_files, self._machine_address)
        self._urls = find_proxy_urls(self._projects, host.read_files, self._machine_address)
        self._memory_mb = _measure_memory(host, selected_projects)
        self._folders = survey_folders(host, self._projects, selected_projects)
        self._machine = search_machine(host, self._projects, self._machine_address)
        self._compose_warnings = _warn_of_missing_compose(host)
        self._architecture = guess_architecture(host)
        self._host_files = read_host_files(host)
        self.project_names = [project.name for project in sorted(selected_projects, key=self._rank_project)]

    def propose(self, project_names: Sequence[str]) -> Proposal:
        """Return what the inventory would become with these projects as apps.

        The proposal includes links between the apps, timers from the host's crontabs, and warnings about processors. The
        files of the projects in `project_names` are fetched on first use, but the inventory is not written.
        """
        proposal = super().propose(project_names)
        files_by_app = {app.name: self._files[app.name] for app in proposal.apps}
        proposal.warnings[""] = warn_of_images(
            {name: app_files.facts for name, app_files in files_by_app.items()}, self._architecture
        )
        for name, app_files in files_by_app.items():
            proposal.warnings[name] = list(warn_of_databases(name, app_files.facts, self._architecture))
            proposal.notes[name] = list(app_files.notes)
        proposal.links = plan_links(proposal.text, str(self.path), list(files_by_app), self._machine)
        proposal.text = proposal.links.text
        projects_by_app = {name: app_files.facts.project for name, app_files in files_by_app.items()}
        leftovers = find_leftover_lines(self._host_files, projects_by_app, self._projects)
        places = [leftover.place for leftover in leftovers if leftover.harm is not Harm.OVERWRITES]
        timers = offer_timers(self._host_files, projects_by_app, self._projects, self.inventory.system.time_zone, places)
        proposal.text += "".join(f"\n{sections}" for sections in timers.sections.values())
        cron_notes = [*timers.notes, *describe_coming_leftovers(leftovers)]
        proposal.notes[""] = [*self._compose_warnings, *self._describe_skipped_projects(), *cron_notes]
        proposal.notes[""] = [*proposal.notes[""], *describe_localhost(proposal.inventory, files_by_app)]
        return proposal

    def settle_old_address(self, proposal: Proposal, *, asks: bool) -> str:
        with_ports = replace(proposal, text=list_forwarded_ports(proposal, self._host, self._machine, asks=asks))
        return offer_floating(with_ports, self._host, self._machine_address, asks=asks)

    def write_files(self, proposal: Proposal) -> None:
        """Write the proposal's secrets and a record of each app's Docker settings, and keep the apps' fetched files.

        The records replace earlier ones, and are added to the proposal's secrets. The apps are remembered as added, so that
        `delete_unused_files` spares them.
        """
        for app in proposal.apps:
            record_path = locate_settings_record(self.path, app.name)
            record_path.unlink(missing_ok=True)  # an app of this name may have been removed
            proposal.sites.secrets[record_path] = json.dumps(digest_settings(self._files[app.name].facts), indent=1)
        super().write_files(proposal)
        self._added_apps = [app.name for app in proposal.apps]

    def delete_unused_files(self) -> None:
        """Delete the fetched files of all projects that were not added."""
        for name, folder in self._fetcher.folders.items():
            if name not in self._added_apps:
                shutil.rmtree(folder, ignore_errors=True)
            elif not any((folder / OUTSIDE).iterdir()):
                (folder / OUTSIDE).rmdir()

    def _check_images(self, apps: Sequence[PlannedApp]) -> ImageFindings:
        skipped = {app.name: list_parts_with_own_images(self._files[app.name].facts, self._architecture) for app in apps}
        return self._image_check.judge_apps(apps, skipped, self._architecture)

    def _rank_project(self, project: OldProject) -> tuple[bool, int]:
        """Return a sort key that puts reverse proxies first, and then the projects that use the most memory."""
        is_proxy = any(find_known_image(container.image).role is ImageRole.PROXY for container in project.containers)
        return not is_proxy, -self._memory_mb.get(join_name_parts(project.name, ""), 0)

    def _describe_skipped_projects(self) -> list[str]:
        """Return a line that names the stopped `docker run` containers that are not offered, if there are any."""
        if not self._skipped_projects:
            return []
        fix = f"To add one, specify it: --from {self._host.name}:{self._skipped_projects[0]}"
        return [f"Skipped (stopped, with no Compose file): {', '.join(self._skipped_projects)}. {fix}"]

    def _survey_folders(self, project_names: Sequence[str]) -> OldFolders:
        return replace(self._folders, moving=frozenset(project_names))

    def _open_project(self, project_name: str) -> tuple[ComposeProject, AppFacts]:
        """Return a project's Compose files, fetched on first use, and what Docker knows about the project.

        Raises PiclusterError, as when the app's name is taken.
        """
        name = join_name_parts(project_name, "")
        if name in apps_of(self.inventory):
            raise PiclusterError("it is already in the inventory")
        if name not in self._files:
            [whole_project] = (project for project in self._projects if project.name == project_name)
            self._files[name] = self._fetcher.fetch(whole_project, name)
        files = self._files[name]
        project = files.facts.project
        if project.name != project_name:
            raise PiclusterError(f"{project_name} would get the same name as {project.name}. Rename one of them in Docker")
        return files.compose, AppFacts(
            origin=f"{self._host.name}:{project.name}",
            url=self._urls.get(project.name, ""),
            images=files.built_images,
            exposed={container.part: container.exposed for container in project.containers},
            read_file=partial(_read_container_file, self._host, project),
        )


def _select_projects(projects: Sequence[OldProject], selection: str, host_name: str) -> list[OldProject]:
    """Return the project named `selection`, or all projects if that is empty. Raises PiclusterError if none is left.

    A stopped container of `docker run` is mostly a leftover, so it is selected only by name. `host_name` serves only for the
    error message.
    """
    if selection:
        selected = [project for project in projects if project.name == selection]
    else:
        selected = [
            project
            for project in projects
            if project.is_compose or any(container.is_running for container in project.containers)
        ]
    if not selected:
        names = ", ".join(project.name for project in projects) or "none"
        missing = f"project {selection}" if selection else "Compose project and no running container"
        raise PiclusterError(f"Docker on {host_name} has no {missing}. Available: {names}")
    return selected


def _warn_of_missing_compose(host: DockerHost) -> list[str]:
    """Return a warning line if the host has no Compose, and otherwise an empty list."""
    try:
        host.find_compose()
    except PiclusterError as error:
        return [f"! {error}"]
    return []


def _measure_memory(host: DockerHost, projects: Sequence[OldProject]) -> dict[str, int]:
    """Ask Docker how many megabytes each project uses now, and return them by app name. They are 0 if Docker cannot
    tell."""
    used_mb = {}
    with suppress(PiclusterError):  # a kernel may count none
        for name, amount, *_ in map(str.split, host.run_script(PRINT_MEMORY_USE).splitlines()):
            used_mb[name] = parse_megabytes(amount.replace("iB", "")) or 0
    return {
        join_name_parts(project.name, ""): sum(used_mb.get(container.name, 0) for container in project.containers)
        for project in projects
    }


def _read_container_file(host: DockerHost, project: OldProject, part: str, path: str) -> str:
    """Return the text of a file in the container of the Compose service `part`.

    The text is empty if the file cannot be read: the owner is then warned of the program's defaults.
    """
    container = project.container_of(part)
    with suppress(PiclusterError):
        return b"".join(host.read_files(container.id, path).values()).decode(errors="replace") if container else ""
    return ""


def survey_folders(host: DockerHost, projects: Sequence[OldProject], selected: Sequence[OldProject]) -> OldFolders:
    """Return the folders that the host's containers mount, with sizes for those of the selected projects.

    Raises PiclusterError.
    """
    selected_names = frozenset(project.name for project in selected)
    folders = OldFolders(
        host.name, host.node, projects, resolve_paths(host, projects), read_mount_points(host), moving=selected_names
    )
    paths = sorted(
        {use.path for use in folders.uses if use.project in selected_names and not folders.is_on_file_server(use.path)}
    )
    measures = {}
    for path, line in zip(paths, host.run_script(MEASURE_PATHS, *paths).splitlines(), strict=True):
        kind, stored_bytes, full_bytes = line.split()
        measures[path] = PathSize(kind == "file", min(int(stored_bytes), int(full_bytes)), int(full_bytes))
    return replace(folders, measures=measures)
