"""Refuses to start an app on an empty folder in the place of an external volume, as Docker does."""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from picluster.controller.edits.findings import RefusalCode
from picluster.controller.edits.holdings import EditSituation
from picluster.controller.edits.renames import map_mounted_folders
from picluster.core.model.containers import is_within
from picluster.core.model.services import Service
from picluster.inventory.apps import apps_of, explain_external_volume
from picluster.provision.plan import Refusal


def refuse_external_volumes(situation: EditSituation, successors: Mapping[Service, Service]) -> Iterator[Refusal]:
    """Yield a refusal for each unexplained folder that is new to the Pis. One that they have had is left to the rules for
    volumes, which also keep an app from starting empty on new cards."""
    if situation.is_recovery or (situation.expects_data and not any(situation.list_inventories())):
        return
    in_use = [place.key for old in situation.installed_services for place in map_mounted_folders(old).values()]
    for old, new in successors.items():
        in_use += [place.key for target, place in map_mounted_folders(new).items() if target in map_mounted_folders(old)]
    asked_apps = {service.app for service in situation.asked.services}
    for app in (app for app in apps_of(situation.asked).values() if app.name in asked_apps):
        for folder in (folder for folder in app.data if folder.is_unexplained):
            is_used = any(volume == folder.volume and is_within(path, f"/{folder.path}") for volume, path in in_use)
            returns = not situation.list_volume_versions(folder.volume) and situation.locate_data(folder.volume)
            if not (is_used or returns):
                problem, fix = explain_external_volume(app.name, folder)
                yield Refusal(RefusalCode.EXTERNAL_VOLUME, app.name, f"{app.name} cannot start yet: {problem}", fix)
