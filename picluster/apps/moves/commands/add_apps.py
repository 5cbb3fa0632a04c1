"""`picluster services add` for many apps: the Compose projects of a Docker, or the stacks in a folder."""

from __future__ import annotations

import json
import shutil
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, suppress
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path

from picluster.apps.commands.add_app import PROXIES, Added, Known, added_app, check_answers, find_new_warnings
from picluster.apps.commands.import_services import notes_of
from picluster.apps.commands.site_plan import SitePlan
from picluster.apps.compose.apps import DOCKER_TOOLS
from picluster.apps.compose.draft import Target, joined
from picluster.apps.compose.mounts import SYSTEM
from picluster.apps.compose.project import OUTSIDE, ComposeProject, compose_file, stacks_in
from picluster.apps.moves.commands.hosts import host_and_rest, logged_in
from picluster.apps.moves.commands.old_versions import BUILT
from picluster.apps.moves.old_routes import choose_machine_address, read_old_routes
from picluster.apps.moves.projects import OldProject
from picluster.apps.moves.system.docker_host import THIS_MACHINE, DockerHost
from picluster.apps.moves.system.fetched_folder import FetchedFolder
from picluster.apps.recipes.commands.usual_keep import describe_keep, find_ssd_nodes
from picluster.apps.routes.fates import Outcome, describe_fates, qualify_verdict
from picluster.apps.routes.reading import read_routes
from picluster.apps.routes.route import Route
from picluster.core.console.dialogue import show_lines, show_message, typed
from picluster.core.model.containers import is_within
from picluster.core.model.readable_sizes import size
from picluster.core.placement import estimate_loads, rank_nodes
from picluster.core.system.files import replace_file
from picluster.errors import InventoryError, PiclusterError
from picluster.inventory import load
from picluster.inventory.apps import Weight, apps_of, services_named
from picluster.inventory.files import read_document
from picluster.inventory.survival import describe_survival, program_of, survives
from picluster.services.containers.limits import megabytes

MEASURE = r"""for path; do
    case $(findmnt --noheadings --output=FSTYPE --target "$path" | tail -n 1) in
    nfs*|cifs|smb*|fuse.sshfs|fuse.rclone|glusterfs|fuse.glusterfs|ceph) echo share ;;
    *) bytes=$(du -sbH "$path" 2>/dev/null); echo "0${bytes%%[!0-9]*}" ;;
    esac
done"""
ADDRESSES = 'set -- $SSH_CONNECTION; echo "$3"; hostname -I 2>/dev/null || :'
MEMORY = "docker stats --no-stream --format '{{.Name}} {{.MemUsage}}'"


@dataclass
class _Found:
    name: str
    added: Added | None = None
    why_not: str = ""


@dataclass
class _Survey:
    """Each app is added to the text of those before it."""

    path: Path
    text: str
    answers: Mapping[str, str]
    host: DockerHost | None = None
    projects: Sequence[OldProject] = ()
    routes: Sequence[Route] = ()
    machine_address: str = ""
    ssd_nodes: frozenset[str] = frozenset()
    memory_mb: dict[str, int] = field(default_factory=dict)
    fetched: dict[str, Path] = field(default_factory=dict)
    _read: dict[str, tuple[ComposeProject, Known]] = field(default_factory=dict)

    def of(self, sources: Sequence[OldProject | Path]) -> Iterator[_Found]:
        text = self.text
        secrets: Mapping[Path, str] = {}
        for source in sources:
            name = joined(source.name, "")
            try:
                if name not in self._read:
                    self._read[name] = (
                        (ComposeProject(compose_file(source)), Known())
                        if isinstance(source, Path)
                        else self._of(source, name)
                    )
                project, known = self._read[name]
                loads = estimate_loads(load(text, str(self.path)), self.memory_mb)
                known = replace(known, nodes=rank_nodes(loads)[:2], ssd_nodes=self.ssd_nodes)
                known = replace(
                    known,
                    project=source.name,
                    routes=self.routes,
                    machine_address=self.machine_address,
                    site_secrets=secrets,
                )
                given = {**self.answers, "name": name} if len(sources) == 1 else {"name": name}
                check_answers(given)
                added = added_app(project, text, self.path, given, known, asks=False)
            except PiclusterError as error:
                yield _Found(name, why_not=str(error.mistakes[0] if isinstance(error, InventoryError) else error))
                continue
            weight, note = apps_of(added.after)[name].heaviest or (None, "")
            yield _Found(name, why_not=note) if weight is Weight.DOES_NOT_WORK else _Found(name, added)
            if weight is not Weight.DOES_NOT_WORK:
                text = added.text
                secrets = added.sites.secrets

    def plan_sites(self, apps: Sequence[_Found]) -> SitePlan:
        """Return the inventory with these apps, and with sites for what stays behind. It has one fate for each route."""
        plans = [app.added.sites for app in apps if app.added]
        fates = {fate.route.key: fate for plan in plans for fate in plan.fates}
        plan = SitePlan(self.path, self.text, self.routes, self.machine_address, fates=list(fates.values()))
        if plans:
            plan = replace(plan, text=plans[-1].text, secrets=dict(plans[-1].secrets))
        others = [route for route in self.routes if route.key not in fates]
        plan.add_staying_routes(
            [route.close("--set site does not name it") for route in others] if "site" in self.answers else others
        )
        return plan

    def _of(self, old: OldProject, name: str) -> tuple[ComposeProject, Known]:
        assert self.host is not None
        project = self._files_of(old, name, self.host)
        services = project.whole.content.get("services")
        built = [part for part, keys in services.items() if "build" in (keys or ())] if isinstance(services, dict) else []
        sources = sorted(
            {mount.source for one in old.containers for mount in one.mounts if not SYSTEM.fullmatch(mount.source)}
        )
        sources = [path for path in sources if not any(is_within(path, outer) for outer in sources if outer != path)]
        found = dict(zip(sources, self.host.output(MEASURE, *sources).split(), strict=True))
        return project, Known(
            f"{self.host.name}:{old.name}",
            [path for path, answer in found.items() if answer == "share" and not is_within(path, "/var/lib/docker")],
            sum(int(answer) for answer in found.values() if answer != "share"),
            {part: f"{BUILT}{joined(name, part)}:built" for part in built if old.container(part)},
            {one.part: one.exposed for one in old.containers},
            read_file=partial(_read_in_container, self.host, old),
        )

    def _files_of(self, old: OldProject, name: str, host: DockerHost) -> ComposeProject:
        if name in apps_of(load(self.text, str(self.path))):
            raise PiclusterError("the inventory has it already")
        if not old.files:
            raise PiclusterError("Docker does not know its Compose file")
        if host.name == THIS_MACHINE:
            return ComposeProject(Path(old.folder, old.files[0]))
        if (folder := self.path.parent / name).exists():
            raise PiclusterError(f"its files would go into {folder}, which exists. Move that away")
        self.fetched[name] = folder
        files = FetchedFolder(folder, host, old, host.output('printf %s "$HOME"', as_login=True))
        if not files.is_file(old.files[0]) or "/" in old.files[0]:
            problem = f"{old.files[0]} is not in {old.folder}"
            raise PiclusterError(f"{problem}. Put it there, and run docker compose up -d in that folder")
        if (project := ComposeProject(folder / old.files[0], files)).names != list(old.files):
            with files.place(".env").open("a", encoding="utf-8") as variables:
                variables.write(f"\nCOMPOSE_FILE={':'.join(old.files)}\n")
            project = ComposeProject(folder / old.files[0], files)
        return project


def _read_in_container(host: DockerHost, project: OldProject, part: str, path: str) -> str:
    """Return nothing if the file cannot be read: the owner is then warned of the program's defaults."""
    container = project.container(part)
    with suppress(PiclusterError):
        return b"".join(host.read_files(container.id, path).values()).decode(errors="replace") if container else ""
    return ""


def add_apps(
    path: Path,
    docker_host: str | None,
    selection: str,
    given: Mapping[str, str],
    *,
    asks: bool,
    dry_run: bool,
    as_json: bool,
) -> int:
    """Add the projects of a Docker, or only the one that `selection` names. Without a host, that is a folder of stacks."""
    document = read_document(path)
    survey = _Survey(path, document.text, given)
    taken: list[_Found] = []
    with ExitStack() as stack:
        stack.callback(lambda: _tidy(survey, [] if dry_run else [one.name for one in taken]))
        sources = _sources(survey, stack, docker_host, selection)
        survey.ssd_nodes = find_ssd_nodes(load(document.text, str(path)), path)
        found = list(survey.of(sources))
        proposal = survey.plan_sites(found)
        if not as_json:
            show_lines(*_table(found, proposal), *_loose(survey.projects), *_describe_sites(proposal, document.text))
        wanted = _chosen([one.name for one in found if one.added], asks=asks)
        chosen = [one for one in survey.of([one for one in sources if joined(one.name, "") in wanted]) if one.added]
        plan = survey.plan_sites(chosen)
        if chosen and not dry_run:
            plan.write_secrets()
            replace_file(path, document.encode(plan.text))
        taken += chosen
    if as_json:
        print(json.dumps([_fields(next((own for own in taken if own.name == one.name), one)) for one in found], indent=2))
    elif taken:
        if changed_fates := [fate for fate in plan.fates if fate not in proposal.fates]:
            show_lines(*describe_fates(changed_fates))
        show_lines(*_describe_projects(taken, plan, docker_host, dry_run=dry_run))
    return 0 if taken or any(one.added for one in found) else 1


def _sources(survey: _Survey, stack: ExitStack, docker_host: str | None, selection: str) -> Sequence[OldProject | Path]:
    """Proxies come first, since other apps may have to share their address; then those with the most memory."""
    if not docker_host:
        folders = stacks_in(Path(selection))
        survey.routes = _read_folder_routes(folders, survey.path)
        return sorted(folders, key=lambda folder: not any(word in folder.name for word in ("proxy", "npm", *PROXIES)))
    name, only = host_and_rest(docker_host)
    host = survey.host = stack.enter_context(logged_in(name, load(survey.text, str(survey.path)), survey.path))
    survey.projects, only = host.projects(), only or selection
    projects = [project for project in survey.projects if project.name and (not only or project.name == only)]
    if not projects:
        names = ", ".join(project.name for project in survey.projects if project.name) or "none"
        raise PiclusterError(f"Docker on {name} has no Compose project{f' {only}' * bool(only)}. It has: {names}")
    addresses = host.output(ADDRESSES, as_login=True).split()
    survey.machine_address = choose_machine_address(addresses, load(survey.text, str(survey.path)))
    survey.routes = read_old_routes(survey.projects, host.read_files, survey.machine_address)
    with suppress(PiclusterError):  # a kernel may count none
        used = {
            words[0]: megabytes(words[1].replace("iB", "")) for words in map(str.split, host.output(MEMORY).splitlines())
        }
        survey.memory_mb = {joined(one.name, ""): sum(used.get(x.name) or 0 for x in one.containers) for one in projects}

    def order(project: OldProject) -> tuple[bool, int]:
        is_proxy = any(program_of(one.image) in PROXIES[:4] for one in project.containers)
        return not is_proxy, -survey.memory_mb.get(joined(project.name, ""), 0)

    return sorted(projects, key=order)


def _read_folder_routes(folders: Sequence[Path], path: Path) -> list[Route]:
    """The labels of all stacks are read together, since one can define the login of another."""
    containers = []
    for folder in folders:
        with suppress(PiclusterError):  # the table names the mistake
            imported = ComposeProject(compose_file(folder)).converted(Target(joined(folder.name, ""), "", is_app=True), path)
            containers += [replace(container, project=folder.name) for container in imported.labelled]
    return read_routes(containers)


def _describe_sites(plan: SitePlan, earlier_text: str) -> Iterator[str]:
    yield from describe_fates(plan.fates)
    warnings = find_new_warnings(plan.text, earlier_text, str(plan.path))
    yield from (
        f"! {warning.key}: {warning.wrong}. {warning.mend}" for warning in warnings if warning.key.startswith("sites.")
    )


def _chosen(names: Sequence[str], *, asks: bool) -> Sequence[str]:
    if not asks or not names:
        return names
    while True:
        answer = typed("Which of them? Names, or none [all]: ", secret=False).replace(",", " ").split()
        if not (unknown := [word for word in answer if word not in (*names, "none", "all")]):
            return names if answer in ([], ["all"]) else answer
        show_message(f"{unknown[0]} is none of {', '.join(names)}")


def _table(found: Sequence[_Found], plan: SitePlan) -> Iterator[str]:
    has_closed_routes = any(fate.outcome is Outcome.CLOSED for fate in plan.fates)
    proxy_fate = "stays: some of its routes become no sites" if has_closed_routes else "not needed: its routes become sites"
    width = max(len(name) for name in ("found", *(one.name for one in found)))
    yield f"{'found':<{width}}  would become"
    for one in found:
        if (added := one.added) is None:
            tools = [job for program, job in DOCKER_TOOLS.items() if one.why_not.startswith(f"{program} ")]
            fate = proxy_fate if "sites" in tools else f"stays: {one.why_not}"
            yield f"{one.name:<{width}}  {fate}"
            continue
        parts = services_named(added.after, one.name)
        places = ", ".join([str(added.keys["address"]), *(site for part in parts for site in part.sites)])
        nodes = "".join(f" on {' and '.join(volume.nodes)}" for volume in {v for part in parts for v in part.volumes})
        facts = [size(added.data_bytes)] if added.data_bytes else []
        facts += [f"{share} stays where it is" for part in parts if part.container for share in part.container.shares]
        facts += [] if survives(added.after, one.name, parts) else [describe_survival(added.after, one.name, parts)]
        yield f"{one.name:<{width}}  {places}{nodes}   {'; '.join(dict.fromkeys(facts))}".rstrip()


def _loose(projects: Sequence[OldProject]) -> Iterator[str]:
    if names := [one.name for project in projects if not project.name for one in project.containers]:
        yield f"Without a Compose file, and so left with Docker: {', '.join(names)}"


def _describe_projects(taken: Sequence[_Found], plan: SitePlan, docker_host: str | None, *, dry_run: bool) -> Iterator[str]:
    apps = [one.added for one in taken if one.added]
    for added in apps:
        yield from ("", *(f"    {line}" for line in added.sections.splitlines()), *notes_of(added.imported), *added.notes)
    if plan.sections:
        yield from ("", *(f"    {line}" for line in plan.sections.splitlines()))
    yield from ("", f"{plan.path}  {'would get' if dry_run else 'has'} {', '.join(one.name for one in taken)}")
    yield from describe_keep(part for app in apps if app.is_keep_chosen for part in services_named(app.after, app.name))
    if not dry_run:
        how = "copies their data while they run, asks, and moves them in" if docker_host else "brings them to the Pis"
        yield from ("Next:", f"  picluster up     {how}")
    for app in apps:
        verdict = describe_survival(apps[-1].after, app.name, services_named(apps[-1].after, app.name))
        yield qualify_verdict(verdict, app.sites.fates)


def _fields(found: _Found) -> dict[str, object]:
    if (added := found.added) is None:
        return {"app": found.name, "why_not": found.why_not}
    parts = services_named(added.after, found.name)
    sites = [site for part in parts for site in part.sites]
    return {
        "app": found.name,
        "keys": added.keys,
        "sites": sites,
        "routes": [fate.as_json() for fate in added.sites.fates],
        "survives": survives(added.after, found.name, parts),
    }


def _tidy(survey: _Survey, kept: Sequence[str]) -> None:
    for name, folder in survey.fetched.items():
        if name not in kept:
            shutil.rmtree(folder, ignore_errors=True)
        elif not any((folder / OUTSIDE).iterdir()):
            (folder / OUTSIDE).rmdir()
