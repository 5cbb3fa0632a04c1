"""Gets Compose files that say what Docker runs: the owner's, with Docker's values where they differ, or new ones."""

from __future__ import annotations

import posixpath
import re
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import Any, cast

from picluster.apps.compose.draft import join_name_parts, normalize_project_name
from picluster.apps.compose.environment import list_env_files
from picluster.apps.compose.project import COMPOSE_FILE_NAMES, ComposeProject
from picluster.apps.compose.variables import parse_environment_file, set_variables
from picluster.apps.moves.commands.image_pinning import BUILT_IMAGE_PREFIX
from picluster.apps.moves.commands.settings_check import (
    check_movable,
    create_content_reader,
    create_project_reader,
    describe_differences,
    describe_unenforced_limits,
    describe_unknown_settings,
    fetch_docker_facts,
    find_differences,
    find_docker_tools,
)
from picluster.apps.moves.projects import OldProject
from picluster.apps.moves.settings.comparison import DockerFacts
from picluster.apps.moves.settings.corrections import Correction, format_compose_text
from picluster.apps.moves.settings.docker_services import IMAGE_ID, convert_project
from picluster.apps.moves.settings.lost_variables import infer_variables
from picluster.apps.moves.system.docker_host import THIS_MACHINE, DockerHost
from picluster.apps.moves.system.fetched_folder import FetchedFolder, find_manager_mount
from picluster.core.frozen import frozen_dataclass
from picluster.core.model.text_encoding import decode
from picluster.errors import PiclusterError


@frozen_dataclass
class OldFiles:
    """The Compose files of a Docker project, made to agree with what Docker runs."""

    compose: ComposeProject
    facts: DockerFacts
    """What Docker says about the project, limited to the containers that move."""
    built_images: Mapping[str, str]
    """The names for images that Docker has built, by service of the file."""
    notes: tuple[str, ...]


class FileFetcher:
    """Fetches the Compose files of Docker projects, each into a new folder beside the inventory.

    No file of the owner's is changed.
    """

    def __init__(self, host: DockerHost, projects: list[OldProject], inventory_folder: Path) -> None:
        self._host = host
        self._projects = projects
        self._inventory_folder = inventory_folder
        self.folders: dict[str, Path] = {}
        """The folders that were created, by app."""

    def fetch(self, project: OldProject, app_name: str) -> OldFiles:
        """Return Compose files that describe what Docker runs for the project. Raises PiclusterError.

        The files are copied beside the inventory and corrected, unless they can be used in place. Idle services and tools
        that manage Docker are left out. `app_name` names the folder of the copies, and the images that Docker has built.
        """
        tools = find_docker_tools(project)
        moving_project = project.select_parts({container.part for container in project.containers} - set(tools))
        if not moving_project.containers:
            raise PiclusterError(next(iter(tools.values())))
        check_movable(moving_project)
        facts = fetch_docker_facts(self._host, moving_project)
        notes: list[str] = []
        compose = self._open_in_place(facts)
        if compose is None:
            copy = _ComposeCopy(self._create_folder(project, app_name, facts.home), facts)
            compose = copy.fetch_and_correct()
            notes = copy.notes
        idle_parts = [part for part in _find_idle_parts(compose, facts) if part not in tools]
        notes += [f"{part} is skipped because Docker does not run it" for part in idle_parts]
        notes += [f"{part} is skipped and stays with Docker because {reason}" for part, reason in tools.items()]
        compose = compose.leave_out([*idle_parts, *(part for part in tools if part in compose.parts)])
        facts = replace(facts, project=moving_project.select_parts(_list_active_parts(compose, facts)))
        notes += describe_unenforced_limits(compose, facts)
        lines = (*describe_unknown_settings(app_name, facts.project), *(f"{app_name}: {note}." for note in notes))
        return OldFiles(compose, facts, _name_built_images(app_name, compose, facts), lines)

    def _open_in_place(self, facts: DockerFacts) -> ComposeProject | None:
        """Return the owner's own Compose files if they are on this machine and say all that Docker runs; otherwise None."""
        project = facts.project
        if self._host.name != THIS_MACHINE or not project.files:
            return None
        with suppress(PiclusterError):  # root may be able to fetch the files; any other mistake shows in the copy too
            compose = ComposeProject(Path(project.folder, project.files[0]))
            is_complete = compose.names == list(project.files) and not _find_project_variables(compose, facts)
            if is_complete and not _find_orphans(compose, facts) and not find_differences(compose, facts):
                return compose
        return None

    def _create_folder(self, project: OldProject, app_name: str, home: str) -> FetchedFolder:
        """Create the folder beside the inventory into which the project's files are fetched.

        Raises PiclusterError if it exists already. It is named `app_name`, with `-moved` appended if that is taken and
        Docker runs on this machine, and is remembered in `folders`. `home` is the login user's home on the host.
        """
        folder = self._inventory_folder / app_name
        if self._host.name == THIS_MACHINE and folder.exists():
            folder = folder.with_name(f"{app_name}-moved")
        if folder.exists():
            raise PiclusterError(f"its files would go into {folder}, which already exists. Move or rename that folder")
        self.folders[app_name] = folder
        return FetchedFolder(folder, self._host, project, home, find_manager_mount(self._host, project, self._projects))


class _ComposeCopy:
    """The files of one project in their new folder."""

    def __init__(self, files: FetchedFolder, facts: DockerFacts) -> None:
        self._files = files
        self._facts = facts
        self._file = files.path / COMPOSE_FILE_NAMES[0]
        self._docker_content = convert_project(facts.project, facts.images)
        self.notes: list[str] = []

    def fetch_and_correct(self) -> ComposeProject:
        """Fetch the Compose files, or generate one if there is none; correct them to match Docker, and return them.

        Raises PiclusterError if a difference remains.
        """
        names = self._facts.project.files
        if names and self._files.is_file(names[0]):
            self._fetch_files([name for name in names if self._files.is_file(name)])
            self._recover_variables()
        else:
            self._generate_compose_file()
        self._set_variables(_find_project_variables(self._read_compose(), self._facts))
        for _ in range(2):  # the removal of a variable may uncover one of an `env_file`
            self._correct_compose_file()
        compose = self._read_compose()
        if differences := find_differences(compose, self._facts):
            problem = f"Docker's containers differ from the Compose file in {describe_differences(differences)}"
            raise PiclusterError(f"{problem}. Update the file to the settings you want, then run docker compose up -d there")
        services = (keys for keys in _get_services(compose).values() if isinstance(keys, dict))
        self._files.ignore_variables_in_git(path for keys in services for path in list_env_files(keys))
        return compose

    def _read_compose(self) -> ComposeProject:
        return ComposeProject(self._file, self._files)

    def _fetch_files(self, names: list[str]) -> None:
        """Make the named Compose files those of the local copy, with the first as its main file.

        A first file from another folder is copied into the project's folder, at which the relative paths of all files start.
        Its new name then replaces `names[0]`.
        """
        if "/" in names[0]:
            content = self._files.resolve_path(names[0]).read_bytes()
            name = posixpath.basename(names[0])
            names[0] = f"first-{name}" if name in names else name
            self._files.write(names[0], content)
        self._file = self._files.path / names[0]
        self._select_files(names)

    def _select_files(self, names: list[str]) -> None:
        """Set `COMPOSE_FILE` in `.env` to these files, unless Compose would choose exactly them anyway."""
        if len(names) > 1 or self._read_compose().names != names:
            with suppress(PiclusterError):  # the first file alone may have no services
                if self._read_compose().names == names:
                    return
            self._set_variables({"COMPOSE_FILE": ":".join(names)})

    def _recover_variables(self) -> None:
        """Write into `.env` the variables that Compose had from `--env-file`, or that the containers reveal.

        A file of `--env-file` may serve many projects, so only the variables that this project names are taken.
        """
        compose = self._read_compose()
        file_variables: dict[str, str | None] = {}
        for path in self._facts.project.environment_files:
            with suppress(ValueError):  # it has been edited since, and the containers still have the values
                file_variables |= parse_environment_file(self._files.read_remote_text(path), {}, file_variables)
        words_in_file = set(re.findall(r"\w+", str(compose.merged_document.content)))
        variables = {name: value for name, value in file_variables.items() if name in words_in_file and value is not None}
        variables |= infer_variables(_get_services(compose), compose.variables | variables, self._facts.project)
        if changed_variables := {name: value for name, value in variables.items() if compose.variables.get(name) != value}:
            self._set_variables(changed_variables)
            self.notes.append(f"{self._files.path.name}/.env gets Docker's values for {', '.join(changed_variables)}")

    def _generate_compose_file(self) -> None:
        """Write a Compose file from the settings of Docker's containers, for a project that has none."""
        project = self._facts.project
        content = {"services": dict[str, Any]()}
        correction = Correction(content, {}, create_content_reader(content, self._facts), self._docker_content)
        for container in project.containers:
            correction.add_service(container)
        self._write_correction(correction, "")
        cause = (
            f"{posixpath.join(project.folder, project.files[0])} no longer exists"
            if project.files
            else "it has no Compose file"
        )
        self.notes.append(f"{cause}, so {self._files.path.name}/{self._file.name} is generated from Docker's containers")

    def _correct_compose_file(self) -> None:
        """Rewrite the copied Compose file with Docker's values where they differ, and add running services that it lacks.

        The owner's text is kept with the suffix `.original`, and `notes` gets a line about the change.
        """
        compose = self._read_compose()
        differences = find_differences(compose, self._facts)
        orphans = _find_orphans(compose, self._facts)
        if not differences and not orphans:
            return
        reader = create_project_reader(compose, self._facts)
        correction = Correction(compose.merged_document.content, compose.variables, reader, self._docker_content)
        for container in self._facts.project.containers:
            if container.part in orphans:
                correction.add_service(container)
            elif container.part in differences:
                correction.correct(container, differences[container.part])
        earlier_bytes = self._file.read_bytes()
        backup_name = f"{self._file.name}.original"
        if not self._file.with_name(backup_name).exists():
            self._files.write(backup_name, earlier_bytes)
        self._write_correction(correction, decode(earlier_bytes, str(self._file)).text)
        corrected_settings = describe_differences({**differences, **{part: ["all settings"] for part in orphans}})
        merge_remark = f"includes {', '.join(compose.names[1:])}, and " if compose.names[1:] else ""
        file = f"{self._files.path.name}/{self._file.name}"
        self.notes.append(
            f"{file} {merge_remark}gets Docker's values for {corrected_settings}. The original is saved as {backup_name}"
        )
        self.notes += correction.notes

    def _write_correction(self, correction: Correction, earlier_text: str) -> None:
        """Write the corrected content as the project's only Compose file, and its new variables into `.env`.

        `earlier_text` is the file before the correction, whose comments and layout are kept if possible.
        """
        self._files.write(self._file.name, format_compose_text(correction.content, earlier_text).encode())
        self._set_variables(correction.new_variables)
        self._select_files([self._file.name])

    def _set_variables(self, variables: Mapping[str, str]) -> None:
        """Add or replace variables in the local copy's `.env`. Raises PiclusterError."""
        if not variables:
            return
        file = self._files.resolve_path(".env")
        try:
            text = decode(file.read_bytes(), str(file)).text if file.exists() else ""
            self._files.write(".env", set_variables(text, variables).encode())
        except (OSError, ValueError) as error:
            raise PiclusterError(f"its .env cannot be changed: {error}. Correct that file") from error


def _get_services(compose: ComposeProject) -> dict[str, Any]:
    return cast("dict[str, Any]", compose.merged_document.content["services"])


def _list_wanted_parts(project: OldProject) -> list[str]:
    """Return the services that run. If the whole project is stopped, return all that have a container."""
    running = [container.part for container in project.containers if container.is_running]
    return running or [container.part for container in project.containers]


def _list_profiles(compose: ComposeProject) -> list[str]:
    """Return the profiles that the variable `COMPOSE_PROFILES` enables."""
    return compose.variables.get("COMPOSE_PROFILES", "").replace(",", " ").split()


def _list_active_parts(compose: ComposeProject, facts: DockerFacts) -> list[str]:
    """Return the services that `docker compose up` would start."""
    enabled_profiles = _list_profiles(compose)
    profiles = {
        part: section.read_texts("profiles") for part, section in create_project_reader(compose, facts).services.items()
    }
    return [part for part, names in profiles.items() if not names or {"*", *names}.intersection(enabled_profiles)]


def _find_orphans(compose: ComposeProject, facts: DockerFacts) -> list[str]:
    """Return the services that run, although the file lacks them."""
    running = (container.part for container in facts.project.containers if container.is_running)
    return [part for part in running if part not in compose.parts]


def _find_project_variables(compose: ComposeProject, facts: DockerFacts) -> dict[str, str]:
    """Return the variables that `.env` needs in place of the options `--project-name` and `--profile`."""
    variables = {}
    name = (
        compose.variables.get("COMPOSE_PROJECT_NAME") or compose.merged_document.content.get("name") or compose.folder.name
    )
    if normalize_project_name(str(name)) != facts.project.name:
        variables["COMPOSE_PROJECT_NAME"] = facts.project.name
    services = create_project_reader(compose, facts).services
    inactive = services.keys() - _list_active_parts(compose, facts)
    if profiles := [
        services[part].read_texts("profiles")[0] for part in _list_wanted_parts(facts.project) if part in inactive
    ]:
        variables["COMPOSE_PROFILES"] = ",".join(dict.fromkeys([*_list_profiles(compose), *profiles]))
    return variables


def _find_idle_parts(compose: ComposeProject, facts: DockerFacts) -> list[str]:
    """Return the services that have no container, or were stopped by hand, and that no other one needs."""
    services = create_project_reader(compose, facts).services
    needed_parts = _list_wanted_parts(facts.project)
    if facts.project.is_compose:  # `docker compose up` would run a job again that has ended by itself
        needed_parts += [
            container.part for container in facts.project.containers if container.restart not in ("always", "unless-stopped")
        ]
    for section in (services[part] for part in needed_parts if part in services):  # the list grows meanwhile
        dependencies = [
            link.partition(":")[0] for link in (*section.read_texts("links"), *section.read_texts("volumes_from"))
        ]
        dependencies += [
            *section.read_sections("depends_on"),
            (section.read_text("network_mode") or "").partition("service:")[2],
        ]
        needed_parts += [dependency for dependency in dependencies if dependency not in needed_parts]
    return [part for part in _list_active_parts(compose, facts) if part not in needed_parts]


def _name_built_images(app_name: str, compose: ComposeProject, facts: DockerFacts) -> dict[str, str]:
    """Return a `localhost/` image name for each service whose image Docker has built, or that is given only by its ID.

    The name is made of `app_name` and the service's, with the tag `built`. Services without a container are left out.
    """
    services = create_project_reader(compose, facts).services
    return {
        part: f"{BUILT_IMAGE_PREFIX}{join_name_parts(app_name, part)}:built"
        for part, section in services.items()
        if facts.project.container_of(part) and ("build" in section or IMAGE_ID.fullmatch(section.read_text("image") or ""))
    }
