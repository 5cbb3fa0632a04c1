"""Judges the edits of apps that come from Docker, or that were given away to it."""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from picluster.controller.edits.findings import Finding, Notice, RefusalCode
from picluster.controller.edits.holdings import EditSituation
from picluster.core.app_marks import AppPlace, advise_on_absence, describe_absence, describe_refusal
from picluster.core.model.services import Service
from picluster.provision.plan import Refusal


def judge_origins(situation: EditSituation) -> Iterator[Refusal]:
    """Yield a refusal for each app that is to get its data from Docker although the Pis have run it, or are exporting it.
    Docker's data would replace the newer one."""
    marks = situation.find_app_marks()
    installed = [service for _, inventory in situation.list_inventories() for service in inventory.services]
    started_apps = {service.app_name for service in installed if not service.is_held}
    asked_apps = {service.app_name for service in situation.asked.services}
    # An app that takes one of these volumes is the same app under another name.
    removed_apps = (started_apps | {app for app, mark in marks.items() if mark.place.admits_start}) - asked_apps
    removed_volumes = {
        volume.name for service in installed if service.app_name in removed_apps for volume in service.volumes
    }
    for service in (service for service in situation.asked.services if service.is_held):
        name = service.app_name
        mark = marks.get(name)
        if mark and mark.place.is_in_export:
            advice = f"Remove `from` in [apps.{name}], and finish the export: {advise_on_absence(mark)[1]}"
            yield Refusal(RefusalCode.MOVED_IN, name, f"{name} {describe_absence(mark)}", advice)
        elif mark and not mark.place.admits_start:
            continue
        elif name in started_apps or any(removed_volumes & {volume.name, volume.was} for volume in service.volumes):
            reason = f"{name} already runs on the Pis, and its data there is newer than Docker's"
            advice = f"Remove `from` in [apps.{name}]. To copy Docker's data again, remove the app and run up first"
            yield Refusal(RefusalCode.MOVED_IN, name, reason, advice)


def judge_absent_apps(situation: EditSituation, successors: Mapping[Service, Service]) -> Iterator[Finding]:
    """Refuse an edit by which an app that Docker has would start under another name, and tell which apps stay stopped."""
    absent = {app: mark for app, mark in situation.find_app_marks().items() if not mark.place.admits_start}
    asked_apps = {service.app_name for service in situation.asked.services}
    for service in (service for service in situation.asked.services if not service.is_held):
        name = service.app_name
        if mark := absent.get(name):
            if mark.place is AppPlace.AWAITED:
                advice = (
                    f'Set from = "{mark.host}" in [apps.{name}], '
                    f"or continue without that data: picluster services accept {name}"
                )
                yield Notice(f"{name} {describe_absence(mark)}, and stays stopped. {advice}")
            elif mark.place.is_in_export or name not in list_installed_apps(situation):
                yield Notice(describe_refusal(mark))
            continue
        earlier_names = {old.app_name for old, new in successors.items() if new == service}
        if name not in list_installed_apps(situation):  # an app's volume has the app's name
            earlier_names |= {alias for volume in service.volumes for alias in (volume.name, volume.was) if alias}
        for earlier in sorted(earlier_names.intersection(absent) - asked_apps):
            reason = f"{earlier} {describe_absence(absent[earlier])}, and would also run on the Pis as {name}"
            yield Refusal(RefusalCode.WITH_DOCKER, name, reason, f"Keep the name {earlier} until the app is on the Pis")


def list_installed_apps(situation: EditSituation) -> set[str]:
    """Return the names of the apps and services in the inventories that the nodes have."""
    return {service.app_name for _, inventory in situation.list_inventories() for service in inventory.services}


def list_apps_to_await(situation: EditSituation) -> list[str]:
    """Name the apps that were removed, and are added from Docker again. Their old marks would let them start."""
    new_apps = {service.app_name for service in situation.asked.services if service.is_held} - list_installed_apps(situation)
    return [app for app, mark in situation.find_app_marks().items() if app in new_apps and mark.place.admits_start]
