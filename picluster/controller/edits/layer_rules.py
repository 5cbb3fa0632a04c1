"""Judges what an edit does to the layers of containers. Each follows its container, or the plan says where it stays."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping

from picluster.controller.edits.findings import Finding, Notice, RenamedContainer
from picluster.controller.edits.holdings import DataLocation, EditSituation, collect_used_volumes, find_newest_values
from picluster.controller.edits.renames import MountedFolder, find_replaced_services
from picluster.controller.edits.volume_migrations import judge_incoming_folder
from picluster.core.model.services import Service
from picluster.provision.plan import Refusal
from picluster.services.containers.private_values import reveal_service
from picluster.services.layers.places import LAYER_FOLDERS


def judge_layers(
    situation: EditSituation,
    successors: Mapping[Service, Service],
    homes: Mapping[str, DataLocation | None],
    refilled: Collection[str],
) -> Iterator[Finding]:
    """`homes` tells where each requested volume has its data from. The `refilled` ones get folders of other volumes."""
    origins = {name: home.volume.name for name, home in homes.items() if home}
    in_use = {service.layer.path for service in situation.installed_services if service.layer}
    replaced = find_replaced_services(situation, successors)
    for old in situation.installed_services:
        new = None if old in replaced else successors.get(old)
        if old.layer is None:
            if old.kept_layer and new and new.kept_layer and new.name != old.name:  # it is on the cards
                yield RenamedContainer(old.name, new.name)
            continue
        if new is None or new.layer is None:
            if old.layer.volume in origins.values() and (new is None or new.name != old.name):
                yield Notice(f"the files that {old.name} has outside its mounts are kept: picluster services kept")
            elif new and old.layer.volume not in origins.values():
                yield _describe_left_layer(situation, old, new)
            continue
        if new.name != old.name:
            yield RenamedContainer(old.name, new.name)
        if new.layer.path in in_use and new.layer.path != old.layer.path:
            continue  # only a node that was off has the old place
        if origins.get(new.layer.volume) != old.layer.volume:
            if not (findings := _plan_copy(situation, old, new, homes[new.layer.volume], refilled)):
                yield _describe_left_layer(situation, old, new)
                continue
            yield from findings
        if new.name != old.name:
            values = find_newest_values(situation.seen.values()).get(old.name, {})
            yield _describe_renamed_layer(reveal_service(old, values), new)


def _plan_copy(
    situation: EditSituation, old: Service, new: Service, home: DataLocation | None, refilled: Collection[str]
) -> list[Finding]:
    """Return the findings that copy the layer into its new volume, or none if that would cost too much.

    A layer alone is no reason to refuse an edit, to copy a whole replicated volume again, or to skip the trial of an image.
    """
    volume = new.locate_layer_files()[0]
    if volume.name not in refilled and ((home and home.kind) or _has_other_image(old, new)):
        return []
    place = MountedFolder(old.locate_layer_files()[0], f"/{LAYER_FOLDERS}/{old.name}")
    findings = list(judge_incoming_folder(situation, place, volume, f"/{LAYER_FOLDERS}/{new.name}"))
    if not findings or any(isinstance(finding, Refusal) for finding in findings):
        return []
    notice = Notice(f"the files that {old.name} has outside its mounts are copied to the volume {volume.name}")
    return [*(finding for finding in findings if not isinstance(finding, Notice)), notice]


def _has_other_image(old: Service, new: Service) -> bool:
    return len({service.container.image for service in (old, new) if service.container}) > 1


def _describe_renamed_layer(old: Service, new: Service) -> Notice:
    files = f"the files that {old.name} has outside its mounts"
    if _has_other_image(old, new) or len({service.layer.settings for service in (old, new) if service.layer}) > 1:
        return Notice(
            f"{new.name} is recreated without {files}. They are kept until its next update: picluster services kept"
        )
    return Notice(f"{new.name} takes over {files}, unless its image or secrets change too")


def _describe_left_layer(situation: EditSituation, old: Service, new: Service) -> Notice:
    volume = old.locate_layer_files()[0]
    is_listed = new.layer and new.name == old.name and volume.name in collect_used_volumes(situation.asked)
    advice = "To restore them: picluster services kept" if is_listed else "To get them back, undo this edit"
    return Notice(f"{new.name} starts without the files outside its mounts. They stay in the volume {volume.name}. {advice}")
