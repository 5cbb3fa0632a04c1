"""`picluster services export`: gives apps, with their present versions and data, to a machine with Docker.

The named apps move together. If they do not answer there as before, all run on the Pis again. After an interruption, run it
again.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import nullcontext
from dataclasses import replace
from typing import Protocol

from picluster.agent.clients.cluster import Cluster
from picluster.apps.links.system.own_files import read_own_files
from picluster.apps.links.tasks import describe_tasks_after_export
from picluster.apps.migrations import may_be_exported_without_mark
from picluster.apps.moves.commands.consent import AcceptDifferencesOption, Consent
from picluster.apps.moves.commands.delivery import DockerDelivery, choose_export_folder
from picluster.apps.moves.commands.host_login import log_in_to_docker_host, split_host_argument
from picluster.apps.moves.commands.leftovers import restore_commented_lines
from picluster.apps.moves.commands.moving_group import MovingGroup
from picluster.apps.moves.commands.old_proxy import OldProxy, find_machine_address
from picluster.apps.moves.projects import OldProject
from picluster.apps.moves.sequence import Ending, Export
from picluster.apps.moves.system.docker_host import DockerHost
from picluster.core.app_marks import AppMark, AppPlace, describe_refusal
from picluster.core.console.dialogue import confirm, show_lines
from picluster.core.console.options import Completion, DryRunOption, YesOption, option, words
from picluster.core.model.inventory import FloatingAddress, Inventory, Role
from picluster.core.texts.amounts import join_with_and
from picluster.errors import PiclusterError, UnfinishedMoveError
from picluster.inventory.apps import AppSource, apps_of, suggest_whole_app
from picluster.inventory.commands.inventory_option import InventoryOption
from picluster.inventory.files import read_inventory
from picluster.inventory.value_reader import suggest_option
from picluster.provision.commands.chosen_nodes import open_inventory
from picluster.provision.commands.console import QuietWatcher
from picluster.provision.commands.ssh_session import Session, lock_cluster, open_session
from picluster.services.links.calls import describe_cut_links, form_groups
from picluster.services.links.peers import get_links
from picluster.services.old_addresses.ports import find_given_up_address
from picluster.services.orders.mark_storage import collect_marks


class ExportOptions(InventoryOption, YesOption, DryRunOption, AcceptDifferencesOption):
    apps: tuple[str, ...] = words(
        "APP",
        required=True,
        completes=Completion.SERVICES,
        if_missing="which app?",
        help="the apps to export, as named in the inventory",
    )
    to: str | None = option(
        "--to",
        metavar="USER@HOST[:FOLDER]",
        help=(
            "the Docker host to export the apps to (required). For a single app, FOLDER is where its Compose files go "
            "(default: the app's previous folder there if it is writable, otherwise ~/APP)"
        ),
    )


class ClusterChanges(Protocol):
    """The changes of the inventory and the Pis that an export may need."""

    def give_back(self, session: Session, floating: FloatingAddress) -> None:
        """Make a floating address the own address of its former node again, and edit the inventory."""

    def finish(self, session: Session, returned: Collection[str]) -> bool:
        """Delete the old address of the `returned` apps, and update all nodes. Returns whether nothing is left to do."""
        ...


def export_apps(options: ExportOptions, changes: ClusterChanges) -> int:
    """Move the named apps with their data from the Pis to the Docker host of `--to`, and return the exit code.

    It shows the plan and asks first. The cluster is locked, except in a dry run. Raises PiclusterError, as when `--to` is
    missing or names one folder for several apps.
    """
    path, inventory = open_inventory(options.inventory)
    _check_app_names(inventory, options.apps)
    if not options.to:
        command = f"picluster services export {' '.join(options.apps)} --to USER@HOST"
        raise PiclusterError(f"where to? Specify a Docker host: {command}")
    machine, folder = split_host_argument(options.to)
    if folder and len(set(options.apps)) > 1:
        raise PiclusterError(f"{folder} can hold only one app. Omit the folder, or export one app at a time")
    with (
        nullcontext() if options.dry_run else lock_cluster(path, "services export"),
        open_session(path, inventory, QuietWatcher(inventory.nodes)) as session,
        log_in_to_docker_host(machine, inventory, path, session) as host,
    ):
        return _confirm_and_export(session, host, folder, options, changes)


def _check_app_names(inventory: Inventory, names: Sequence[str]) -> None:
    """Raise PiclusterError unless each name is an app of the inventory that is not still waiting to move in."""
    apps_on_pis = [name for name, app in apps_of(inventory).items() if not app.origin]
    for name in names:
        if name not in apps_on_pis:
            fix = suggest_whole_app(inventory, name) or suggest_option(name, apps_on_pis or ["ps"])
            raise PiclusterError(f"there is no app {name} on the Pis. {fix}")


def choose_apps_to_export(names: Sequence[str], marks: Mapping[str, AppMark], host: str) -> list[str]:
    """Return the named apps, or all apps of the interrupted export to `host` that they belong to.

    Raises PiclusterError if an app is away from the Pis for another reason, or if that export has to finish first. `marks`
    says by app name where each app is; one without a mark counts as on the Pis.
    """
    absent_marks = [marks[name] for name in names if name in marks and not marks[name].place.admits_start]
    if not absent_marks:
        return list(dict.fromkeys(names))
    for mark in absent_marks:
        if not mark.place.is_in_export or mark.host != host:
            raise PiclusterError(describe_refusal(mark))
    interrupted_apps = [
        app for app, mark in marks.items() if (mark.number, mark.place) == (absent_marks[0].number, absent_marks[0].place)
    ]
    if not set(names) <= set(interrupted_apps):
        command = f"picluster services export {' '.join(interrupted_apps)} --to {host}"
        raise PiclusterError(f"the export of {join_with_and(interrupted_apps)} was interrupted. Finish it first: {command}")
    return interrupted_apps


def _confirm_and_export(
    session: Session, host: DockerHost, folder: str, options: ExportOptions, changes: ClusterChanges
) -> int:
    """Show what the export will do, ask the owner, carry it out or resume it, and return the exit code.

    A dry run or a refusal gives 0. Raises PiclusterError if the apps run on the host already. If they are also stopped on
    the Pis and have no marks, that counts as an earlier export, which only needs to be marked.
    """
    inventory = session.inventory
    apps = apps_of(inventory)
    snapshot = Cluster(session.pool, inventory).fetch_snapshot()
    marks = {app: mark for app, mark in collect_marks(snapshot).items() if app in apps}
    names = [
        name
        for linked_apps in form_groups(inventory, choose_apps_to_export(options.apps, marks, host.name))
        for name in linked_apps
    ]
    old_projects = host.read_projects()
    existing_projects = {name: _find_project(old_projects, apps[name], folder) for name in names}
    project_names = {name: project.name if project else name for name, project in existing_projects.items()}
    folders = {name: folder or choose_export_folder(host, apps[name], existing_projects[name]) for name in names}
    members = [(apps[name], host, project) for name, project in existing_projects.items() if project]
    with MovingGroup(session, host, project_names, to_docker=True) as group:
        group.pis.check_ready(must_start=False)
        if names[0] in marks and marks[names[0]].place.is_in_export:
            show_lines(f"The export of {group.names} was interrupted. Resuming.")
        elif running := group.docker.list_running_containers():
            if may_be_exported_without_mark(snapshot, names, marks):
                return _mark_earlier_export(group, options)
            fix = "To replace its data with the Pis' data, run docker compose stop there"
            raise PiclusterError(f"{running[0]} is running on {host.name}. {fix}")
        proxy_lines = OldProxy(inventory, members).describe_return()
        staying = [app for app in apps if app not in names and (app not in marks or marks[app].place.admits_start)]
        returning = _find_returning_address(inventory, host, () if proxy_lines else staying)
        address = find_machine_address(host, inventory)
        returned = list_returning_apps(inventory, names, address) if staying else []
        show_lines(
            *(f"{name} stops on the Pis and starts on {host.name} in {folders[name]}." for name in names),
            "Any files replaced there are kept.",
            *(f"! {warning}" for warning in describe_cut_links(inventory, names, {*apps} - {*names, *staying}, address)),
            *(f"{name} loses its old_address, so that the other apps find it at {address}." for name in returned),
            *_describe_left_timers(inventory, names),
            *_warn_of_stopped_name_servers(inventory, names),
            *proxy_lines,
            *([f"{host.node} first gets {returning.address} back as its own address."] if returning else []),
        )
        if options.dry_run or not confirm("Continue?", yes=options.yes):
            return 0
        session.ask_for_password(inventory.nodes)
    if returning:
        changes.give_back(session, returning)
        show_lines(f"  For apps that stay on the Pis, let it float again: picluster float {returning.address}")
        session = replace(session, inventory=read_inventory(session.path))
    with MovingGroup(session, host, project_names, to_docker=True) as group:
        _run_export(group, DockerDelivery(group, folders), Consent(options.yes, options.accept_differences))
    is_complete = changes.finish(session, returned) if returned or returning else True
    files = read_own_files(session.path, session.inventory)
    if tasks := list(describe_tasks_after_export(inventory, names, address, files)):
        show_lines(*tasks)
    _show_remarks(inventory, host, is_last=not staying)
    return 0 if is_complete else 1


def list_returning_apps(inventory: Inventory, names: Collection[str], machine_address: str) -> list[str]:
    """Return those of the apps whose old address is that of the machine. The Pis redirect calls of it to themselves."""
    services = (service for service in inventory.services if get_links(service).old_address == machine_address)
    return list(dict.fromkeys(service.app for service in services if machine_address and service.app in names))


def _show_remarks(inventory: Inventory, host: DockerHost, *, is_last: bool) -> None:
    if any(node.name == host.node and node.role is Role.MEMBER for node in inventory.nodes) and is_last:
        show_lines(f"  To also restore the previous host name and SSH settings of {host.node}: picluster reset {host.node}")


def _find_returning_address(inventory: Inventory, host: DockerHost, staying: Sequence[str]) -> FloatingAddress | None:
    """Return the host's former address, unless one of the `staying` apps still needs it to float."""
    floating = find_given_up_address(inventory, host.node)
    needed = {get_links(service).old_address for service in inventory.services if service.app_name in staying}
    return floating if floating and str(floating.address) not in needed else None


def _describe_left_timers(inventory: Inventory, apps: Sequence[str]) -> Iterator[str]:
    for app in apps:
        if timers := ", ".join(timer.name for timer in apps_of(inventory)[app].timers):
            yield f"! The timers of {app} are not exported: {timers}. Any old cron jobs for it on the Docker host work again"


def _warn_of_stopped_name_servers(inventory: Inventory, apps: Sequence[str]) -> Iterator[str]:
    for service in inventory.services:
        if len(apps) > 1 and service.app in apps and "53/udp" in map(str, service.ports):
            yield f"! {service.app} serves no DNS until all data is copied. To shorten this, export {service.app} alone"


def _find_project(projects: Sequence[OldProject], app: AppSource, folder: str) -> OldProject | None:
    """Return the host's existing Docker project for the app, matched by name or by `folder`, or None."""
    names = (app.name, app.project)
    return next((project for project in projects if project.name in names or (folder and project.folder == folder)), None)


def _mark_earlier_export(group: MovingGroup, options: ExportOptions) -> int:
    """Offer to mark apps as given away that already run under Docker. Copies no data, and returns exit code 1."""
    show_lines(
        f"! {group.host.name} already runs {group.names}, so no data is copied. The data on the Pis is probably older"
    )
    if not options.dry_run and confirm(f"Mark {group.names} as exported, so that no Pi starts it?", yes=options.yes):
        group.pis.mark(AppPlace.GIVEN_AWAY)
        show_lines(f"  The Pis keep {group.names} stopped. To undo that: picluster services accept APP")
    return 1


def _run_export(group: MovingGroup, delivery: DockerDelivery, consent: Consent) -> None:
    """Finish an interrupted export or run a new one, and print the report.

    Raises PiclusterError, which says whether the apps stay on the Pis or the export is unfinished.
    """
    export = Export(group.pis, group.docker, group, group, consent, delivery)
    host = group.host.name
    is_on_pis = False
    try:
        ending = export.resume()
        is_on_pis = ending is None
        ending = ending or export.run()
    except PiclusterError as error:
        if is_on_pis and not isinstance(error, UnfinishedMoveError):
            raise PiclusterError(
                f"{group.names} {'stay' if len(group.apps) > 1 else 'stays'} on the Pis: {error}"
            ) from error
        advice = f"Fix the problem, then run: picluster services export {' '.join(group.projects)} --to {host}"
        raise PiclusterError(f"the export of {group.names} did not finish: {error}\n{advice}") from error
    show_lines(
        *group.describe(ending, f"runs on {host} with its data"),
        *group.proxy.describe_export(),
        *restore_commented_lines(group.host, group.projects),
        f"  The previous files on {host} have the suffix .{'before-DATE' if ending is Ending.RESUMED else delivery.suffix}",
        f"  The Pis keep their copy but never start it. To remove it: picluster services remove {group.apps[0].name}",
    )
