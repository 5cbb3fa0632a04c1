"""Back up service data now, or list the backups.

    picluster backup                back up all services, each on the node where it runs
    picluster backup wiki           back up only this service
    picluster backup --list         list the backup versions and each service's last restore rehearsal
    picluster backup --repair       read the whole repository, and fix any damage
    picluster backup --sheet        show a printable recovery sheet, for `picluster recover` after a total loss

Backups also run every night. To set them up, or to restore without picluster, see docs/guides/backup.md.

Exit code 0: all services were backed up; 1: only some; 2: none.
"""

from __future__ import annotations

import json
import sys
import time
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from datetime import datetime
from pathlib import Path
from typing import TYPE_CHECKING, Any

from picluster.backup.commands.chosen_services import filter_backed_up_names, resolve_backup_services
from picluster.backup.commands.chosen_version import (
    PlaceOptions,
    list_service_versions,
    open_chosen_repositories,
    request_listings,
)
from picluster.backup.places import LAYER_REHEARSAL_DIRECTORY, REHEARSAL_DIRECTORY, list_backed_up_services
from picluster.backup.record_correction import list_and_correct_records
from picluster.backup.requests import BackUp, BackupListing, BackupReport, read_backup_listing
from picluster.backup.versions import ALSO_SUFFIX, Record, Version, merge_backup_records
from picluster.core.console.command import Command
from picluster.core.console.options import Completion, flag, option, words
from picluster.core.model.inventory import Inventory
from picluster.core.model.readable_sizes import format_size
from picluster.core.model.serialization import from_plain, to_plain
from picluster.core.texts.amounts import format_duration
from picluster.errors import BackupError
from picluster.inventory.commands.inventory_option import InventoryOption, find_inventory

if TYPE_CHECKING:  # the controller needs none of it
    from picluster.backup.commands.on_node import NodeBackups
    from picluster.backup.commands.over_ssh import Listings


class BackupOptions(InventoryOption, PlaceOptions):
    services: tuple[str, ...] = words(
        "SERVICE", completes=Completion.SERVICES, help="the apps or services to back up or list (default: all)"
    )
    list: bool = flag("--list", exclusive="action", help="list each service's backups instead of backing up")
    repair: bool = flag("--repair", exclusive="action", help="read the whole repository and repair any damage")
    sheet: bool = flag(
        "--sheet", exclusive="action", help="show the backup password and the steps to recover a lost cluster, for printing"
    )
    new_repository: bool = flag(
        "--new-repository", exclusive="action", help="create an empty repository if the previous one is gone"
    )
    yes: bool = flag("-y", "--yes", help="with --repair: ask nothing, and keep versions that are still damaged")
    delete_damaged: bool = flag(
        "--delete-damaged", help="with --repair: permanently delete versions that are still damaged; not implied by --yes"
    )
    step: str | None = option("--step", help="")
    delete_replaced: str | None = option("--delete-replaced", exclusive="action", help="")
    json: bool = flag("--json", help="print everything as JSON")
    nightly: bool = flag(
        "--nightly",
        help="with --here: also delete old versions and check part of the repository, as the nightly backup does",
    )


def run(options: BackupOptions) -> int:
    """Run `picluster backup`: back up, list, repair or print the recovery sheet, as the options say. Return the exit
    code."""
    if options.nightly and (not options.here or options.list or options.repair or options.sheet):
        print("! --nightly is ignored because it applies only with --here", file=sys.stderr)
    if options.sheet:
        from picluster.backup.commands.sheet import sheet  # noqa: PLC0415  the other options need none of it

        print("\n".join(sheet(find_inventory(options.inventory))))
        return 0
    if options.repair:
        from picluster.backup.commands.repair import repair_repositories  # noqa: PLC0415  as above

        return repair_repositories(
            options.inventory,
            options.step,
            here=options.here,
            also=options.also,
            yes=options.yes,
            deletes=options.delete_damaged,
            as_json=options.json,
        )
    if options.delete_replaced:  # `services kept --delete` asks a node for this
        open_chosen_repositories(also=options.also)[0].job.delete_replaced_data(options.delete_replaced)
        return 0
    if options.list and options.here:
        return list_here(options.services, also=options.also, as_json=options.json)
    if options.list:
        return list_all(options.inventory, options.services, also=options.also, as_json=options.json)
    if options.here:
        return back_up_here(
            options.services,
            also=options.also,
            new_repository=options.new_repository,
            nightly=options.nightly,
            as_json=options.json,
        )
    return back_up_all(
        options.inventory, options.services, also=options.also, new_repository=options.new_repository, as_json=options.json
    )


# ── on a node ───────────────────────────────────────────────────────────────────────────────────────────────────────────


def back_up_here(service_names: Sequence[str], *, also: bool, new_repository: bool, nightly: bool, as_json: bool) -> int:
    """Back up the services whose data is on this node to each chosen repository, and print the results.

    With `nightly`, also check the repositories and delete old versions. Returns the exit code: 1 if anything failed or a
    repository is damaged, else 0. Empty `service_names` mean all services. Every repository is used, or with `also` only the
    second. With `new_repository`, a missing repository is created first, even if an earlier one has vanished.
    """
    from picluster.backup.commands.node_agent import report_backups_now  # noqa: PLC0415  as above
    from picluster.backup.commands.on_node import print_notice, print_progress, print_result  # noqa: PLC0415  as above

    places = open_chosen_repositories(also=also)
    json_results: list[Any] = []
    has_failed = False
    working_places = []
    for node in places:
        results = []
        if new_repository:
            try:
                node.job.begin_repository()
                if node is places[0] and not also:
                    list_and_correct_records(node.list_versions_by_name, node.records, time.time())
            except BackupError as error:
                print_notice(str(error))
        for service in node.list_local_services(service_names):
            print_progress(f"{service.app_name}: starting the backup")
            results.append(node.job.back_up(service, nightly=nightly))
        place_field = {"place": node.job.place} if node.backup.also else {}
        json_results += [
            {**json_data, **place_field} for result in results if isinstance(json_data := to_plain(result), dict)
        ]
        has_failed |= any(result.failure for result in results)
        if any(not result.failure for result in results):
            working_places.append(node)
        elif nightly:
            with suppress(BackupError):  # a node that has seen the repository notices if it vanishes
                node.job.list_all_versions()
    for node in working_places if nightly else ():
        has_failed |= not run_nightly_maintenance(node)
    report_backups_now([result["service"] for result in json_results], places[0].backup.places)
    damage = list_recorded_damage(places[0])
    left_out = places[0].find_paths_not_backed_up(service_names)
    lines = [describe_backup_result(result, places[0].backup.to) for result in json_results] or [
        "no service with data runs here"
    ]
    json_data = {"results": json_results, "not_backed_up": to_plain(left_out), "damage": to_plain(damage)}
    print_result(
        json_data, [*lines, *describe_paths_not_backed_up(left_out), *(f"✗ {text}" for text in damage)], as_json=as_json
    )
    return 1 if has_failed or damage else 0


def run_nightly_maintenance(node: NodeBackups) -> bool:
    """Delete leftovers of interrupted restores and rehearsals, check a share of the repository, and delete old versions.

    Returns False if the check or the deletion could not run. A damaged repository keeps all its versions.
    """
    from picluster.backup.commands.on_node import print_notice  # noqa: PLC0415  as above

    for directory in (REHEARSAL_DIRECTORY, LAYER_REHEARSAL_DIRECTORY):  # of a rehearsal that was interrupted
        node.data.remove(directory)
    for service in list_backed_up_services(node.place.inventory, node.name):
        with suppress(BackupError), node.data.lock_volumes(service):
            node.restoring.discard_downloads(service.volumes, in_use=True)  # of a restore that was interrupted
    try:
        node.damage.check_next_share()
        if not node.records.read_places()[node.job.place].damage:
            node.job.delete_old_versions()
    except BackupError as error:
        print_notice(f"the repository was not checked, or old versions could not be deleted: {error}")
        return False
    return True


def list_recorded_damage(node: NodeBackups) -> list[str]:
    """Return a message for each repository of the inventory in which this node has found damage."""
    inventory_places = node.place.inventory.backup.places if node.place.inventory.backup else ()
    return [
        record.damage for place, record in node.records.read_places().items() if record.damage and place in inventory_places
    ]


def list_here(service_names: Sequence[str], *, also: bool, as_json: bool) -> int:
    """Print the backup versions, records and damage that this node knows of, and return exit code 0.

    Listing the first repository also corrects the node's records. With `also`, the second repository is listed instead.
    `service_names` limits the versions to those services; empty means all.
    """
    from picluster.backup.commands.node_agent import can_open_volumes, report_backups_now  # noqa: PLC0415  as above
    from picluster.backup.commands.on_node import open_node_backups, print_result  # noqa: PLC0415  as above

    node = open_node_backups(also=also)
    inventory = node.place.inventory
    versions_by_name = (
        node.list_versions_by_name()
        if also
        else list_and_correct_records(node.list_versions_by_name, node.records, time.time())
    )
    names = [*service_names, *filter_backed_up_names(inventory, service_names)]
    candidates = [service for service in list_backed_up_services(inventory, node.name) if not names or service.name in names]
    if not also:
        report_backups_now([service.name for service in candidates], node.backup.places)
    listing: dict[str, Any] = {
        "here": [service.name for service in node.list_local_services() if service in candidates],
        "able": [service.name for service in candidates if can_open_volumes(service)],
        "former": [name for name in versions_by_name if not filter_backed_up_names(inventory, [name])],
        "versions": [
            to_plain(version)
            for name, versions in versions_by_name.items()
            if not names or name in names
            for version in versions
        ],
        "records": {name: to_plain(record) for name, record in node.records.read_all().items()},
        "damage": list_recorded_damage(node),
    }
    text_lines = [
        *describe_backup_list(summarise_listings({node.name: read_backup_listing(listing)})),
        *(f"✗ {text}" for text in listing["damage"]),
    ]
    print_result(listing, text_lines, as_json=as_json)
    return 0


# ── on the controller ───────────────────────────────────────────────────────────────────────────────────────────────────


def back_up_all(
    inventory_path: Path | None, service_names: Sequence[str], *, also: bool, new_repository: bool, as_json: bool
) -> int:
    """Ask the nodes over SSH to back up the named services, or all, and print the results.

    Returns the exit code: 0 if all succeeded, 1 if only some did or a repository is damaged, 2 if none did. Every repository
    is used, or with `also` only the second. With `new_repository`, the nodes work in turn and create a missing repository,
    even if an earlier one has vanished.
    """
    from picluster.backup.commands.over_ssh import connect_to_data_nodes  # noqa: PLC0415  SSH is loaded where it is wanted
    from picluster.core.console.dialogue import show_lines  # noqa: PLC0415  as above

    with connect_to_data_nodes(inventory_path, service_names) as data_nodes:
        request = BackUp(service_names, also, new_repository)
        answers, failures = data_nodes.ask(request, data_nodes.nodes, in_turn=new_repository)
        requested_names = [service.name for service in resolve_backup_services(data_nodes.inventory, service_names)]
    results = [{"node": node, **result} for node, answer in answers.items() for result in answer.results]
    excluded_names = data_nodes.inventory.backup.without if data_nodes.inventory.backup else ()
    for name in requested_names:
        if name not in excluded_names and not any(result["service"] == name for result in results):
            reason = "; ".join(f"{node}: {failure}" for node, failure in failures.items()) or "it is not running on any node"
            results.append({"node": None, "service": name, "failure": f"{reason}. See picluster services"})
    left_out = {name: paths for answer in answers.values() for name, paths in answer.not_backed_up.items()}
    damage = collect_damage_messages(answers)
    if as_json:
        print(json.dumps({"results": results, "not_backed_up": left_out, "damage": damage}, indent=2))
    else:
        place = data_nodes.inventory.backup.to if data_nodes.inventory.backup else ""
        show_lines(
            *(describe_backup_result(result, place) for result in _merge_entries_by_app(data_nodes.inventory, results)),
            *describe_paths_not_backed_up(left_out),
            *(f"✗ {text}" for text in damage),
        )
    successes = [not result["failure"] for result in results]
    if all(successes) and not damage:
        return 0
    return 1 if any(successes) else 2


def list_all(inventory_path: Path | None, service_names: Sequence[str], *, also: bool, as_json: bool) -> int:
    """Ask the nodes over SSH for their backups, and print them by service.

    Returns the exit code: 1 if a node did not answer or a repository is damaged, else 0. Empty `service_names` mean all
    services. With `also`, the second repository is listed instead of the first. Raises BackupError if no node answers.
    """
    from picluster.backup.commands.over_ssh import connect_to_data_nodes  # noqa: PLC0415  as above
    from picluster.core.console.dialogue import show_lines  # noqa: PLC0415  as above

    with connect_to_data_nodes(inventory_path, service_names, former=True, only_looks=True) as data_nodes:
        answers, failures = request_listings(data_nodes, service_names, also=also)
    summaries = summarise_listings(answers)
    damage = collect_damage_messages(answers)
    if as_json:
        print(json.dumps({"services": summaries, "unreached": failures, "damage": damage}, indent=2))
    else:
        unreached = (f"! {node}: {failure}" for node, failure in failures.items())
        show_lines(
            *describe_backup_list(_merge_entries_by_app(data_nodes.inventory, summaries)),
            *(f"✗ {text}" for text in damage),
            *unreached,
        )
    return 1 if failures or damage else 0


def collect_damage_messages(answers: Mapping[str, BackupListing | BackupReport]) -> list[str]:
    """Return the messages about damaged repositories from the nodes' answers, without duplicates."""
    return list(dict.fromkeys(text for answer in answers.values() for text in answer.damage))


# ── in words ────────────────────────────────────────────────────────────────────────────────────────────────────────────


def _merge_entries_by_app(inventory: Inventory, entries: Sequence[Mapping[str, Any]]) -> list[Mapping[str, Any]]:
    """Rename each service's entry after its app, and keep one entry for each app, node, repository and failure.

    A backup has all parts of an app, so one entry is enough for the parts that went well. `entries` are backup results or
    summaries in their JSON form. The first of each group is copied, and nothing is added up.
    """
    app_names = {service.name: service.app_name for service in inventory.services}
    merged_entries: dict[object, Mapping[str, Any]] = {}
    for entry in entries:
        app_name = app_names.get(entry["service"], entry["service"])
        merged_entries.setdefault(
            (app_name, entry["node"], entry.get("place"), entry["failure"]), {**entry, "service": app_name}
        )
    return list(merged_entries.values())


def describe_backup_result(result: Mapping[str, Any], main_place: str) -> str:
    """A result names its place only if there are two; otherwise it has gone to `main_place`."""
    if result["failure"]:
        to_place = f" to {result['place']}" if result.get("place") else ""
        return f"✗ {result['service']}{to_place}: {result['failure']}"
    amount = f"{format_size(result['bytes'])} in {result['files']} files, {result['changed_files']} new or changed"
    note = f"\n    ! {result['note']}" if result["note"] else ""
    from_node = f" from {result['node']}" if result.get("node") else ""
    place = result.get("place") or main_place
    return f"✓ {result['service']}{from_node} to {place}: {amount}, {result['took_s']:.1f} s{note}"


def describe_paths_not_backed_up(paths_by_service: Mapping[str, list[str]]) -> Iterator[str]:
    """Yield a warning for each service that keeps data outside of its volumes, where backups miss it."""
    for name, paths in paths_by_service.items():
        problem = f"{name} keeps data in {' and '.join(paths)} outside any volume, so that data is not backed up"
        yield f'! {problem}. Add "VOLUME:{paths[0]}" to its volumes, or "--tmpfs={paths[0]}" to its options'


def summarise_listings(answers: Listings) -> list[dict[str, Any]]:
    """Merge the nodes' listings into one JSON object for each service, with its versions, last backup and last
    rehearsal."""
    node_by_service = {version.service: node for node, answer in answers.items() for version in answer.versions}
    node_by_service |= {name: node for node, answer in answers.items() for name in answer.here}
    summaries = []
    for name, node in sorted(node_by_service.items()):
        versions = to_plain(list_service_versions(answers[node], name))
        holders = [other for other, answer in answers.items() if name in answer.here]
        record, second_record = (
            merge_backup_records(_collect_records_by_node(answers, key), time.time(), holders)
            for key in (name, name + ALSO_SUFFIX)
        )
        record_fields: Any = to_plain(record)
        extra_fields = {"former": name in answers[node].former, "also_failure": second_record.failure}
        summaries.append(
            {"service": name, "node": node if holders else None, "versions": versions, **record_fields, **extra_fields}
        )
    return summaries


def _collect_records_by_node(answers: Listings, key: str) -> dict[str, Record]:
    """Return each node's backup record under `key`, which is a service's name, with `ALSO_SUFFIX` for the second
    repository."""
    return {node: answer.records[key] for node, answer in answers.items() if key in answer.records}


def describe_backup_list(services: Iterable[Mapping[str, Any]]) -> Iterator[str]:
    """Yield the lines of `picluster backup --list`: each service's state, and then its versions, the newest first."""
    now_s = time.time()
    for service in services:
        last_backup_s = max((version["time_s"] for version in service["versions"] if not version["wrong_date"]), default=0.0)
        backup_text = f"last backup {format_duration(now_s - last_backup_s)} ago" if last_backup_s else "no backup yet"
        if service["versions"] and service["versions"][-1]["wrong_date"]:
            last_backup_s = 0.0
            backup_text = "the last backup has the wrong date; check its node's clock"
        rehearsal_text = (
            f"rehearsed {format_duration(now_s - service['rehearsed_s'])} ago"
            if service["rehearsed_s"]
            else "never rehearsed"
        )
        is_well = last_backup_s and not service["failure"] and (service["rehearsed_well"] or not service["rehearsed_s"])
        versions = [from_plain(Version, version) for version in service["versions"]]
        if service["former"]:
            fix = (
                f"picluster restore SERVICE --from {service['service']}, or picluster restore {service['service']} --to DIR"
            )
            yield f"  {service['service']}: no longer backed up. To get its data: {fix}"
        else:
            is_well = is_well and not service["also_failure"] and not (versions and versions[-1].doubts)
            yield f"{'✓' if is_well else '!'} {service['service']}: {backup_text}, {rehearsal_text}"
            if service["failure"]:
                yield f"    the last attempt, {format_duration(now_s - service['failed_s'])} ago: {service['failure']}"
            if service["also_failure"]:
                yield f"    the last attempt at the second destination: {service['also_failure']}"
            if service["rehearsal"]:
                yield f"    {service['rehearsal']}"
        for version in reversed(versions):
            marks = (*version.marks, *(["clock was wrong"] if version.wrong_date else []))
            date = f"{datetime.fromtimestamp(version.time_s).astimezone():%Y-%m-%d %H:%M}"
            yield f"    {version.short_id}  {', '.join([date, *marks])}"


COMMAND = Command(BackupOptions, run, only_looks=lambda options: options.list)
