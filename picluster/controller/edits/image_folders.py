"""Moves the data of an image's VOLUME from a folder of one node into a volume.

Without a volume, as in 0.9.0, each node has its own folder. The one that is in use counts. The container's next start on
that node copies it (`picluster.runtime.system.mounts.first_files`).
"""

from __future__ import annotations

import json
from collections.abc import Iterator

from picluster.controller.edits.findings import Finding, Notice, RefusalCode, RequiredNodes, RequiredStop, join_unique_names
from picluster.controller.edits.holdings import EditSituation, FirstStart
from picluster.controller.edits.renames import map_mounted_folders
from picluster.core.model.containers import LOCAL_DATA, Volume
from picluster.core.model.services import RunMode, Service
from picluster.inventory.apps import apps_of
from picluster.provision.plan import Refusal


def judge_node_folders(situation: EditSituation, old: Service, new: Service, nodes: tuple[str, ...]) -> Iterator[Finding]:
    """Yield the findings that move such files for each new mount of a service, or that refuse to. `nodes` could run it."""
    journals = (holdings.journal for holdings in situation.seen.values() if holdings.journal)
    is_decided = any(start.service == new.name for journal in journals for start in journal.first_starts)
    if is_decided or new.run is not RunMode.ONCE or old.name != new.name:
        return
    for target, place in map_mounted_folders(new).items():
        if (volume := place.volume) is None or target in map_mounted_folders(old):
            continue
        folder = f"{LOCAL_DATA}/{old.name}{target}"
        nodes_with_data = [node for node in nodes if node in situation.seen and situation.seen[node].has_data(folder)]
        is_running = any(old.name in holdings.containers for holdings in situation.seen.values())
        is_new = volume.is_copied and new.app not in apps_of(situation.asked) and not situation.locate_data(volume.name)
        if nodes_with_data or is_new or not (is_running or situation.seen.keys() >= {*nodes}):
            # A new volume waits for all voters, and the service with it.
            voters = situation.asked.configuration.voters if is_new else ()
            needed = tuple(dict.fromkeys((*nodes, *voters)))
            yield RequiredNodes(new.name, f"moving {target} of {new.name} into its volume", needed)
        if nodes_with_data and not place.folder:
            reason = f"{new.name} would not find its files in {target}, which are in {folder} on {nodes_with_data[0]}"
            advice = "Run picluster up without this mount first, which puts them into a volume. Then add it again"
            yield Refusal(RefusalCode.FOLDER_CHANGED, new.name, reason, advice)
        elif nodes_with_data:
            yield from _move_files(situation, new, target, volume, nodes_with_data)


def _move_files(
    situation: EditSituation, service: Service, target: str, volume: Volume, nodes_with_data: list[str]
) -> Iterator[Finding]:
    name = service.name
    folder = f"{LOCAL_DATA}/{name}{target}"
    running = [node for node in nodes_with_data if name in situation.seen[node].containers]
    source, *rivals = running or nodes_with_data
    if rivals:
        reason = f"{join_unique_names(nodes_with_data)} each have their own files for {name} in {folder}"
        advice = f"Start it to see which ones it uses: picluster services start {service.app_name}"
        yield Refusal(RefusalCode.DATA_ELSEWHERE, name, reason, advice)
    elif source not in (volume.nodes if situation.locate_data(volume.name) else volume.nodes[:1]):
        reason = f"{name} keeps the files in {target} on {source}, and they would be left behind"
        yield Refusal(RefusalCode.DATA_ELSEWHERE, name, reason, _advise_on_first_node(situation, service, volume, source))
    else:
        yield from (RequiredStop(part.name) for part in situation.installed_services if part.app_name == service.app_name)
        yield FirstStart(name, str(service.address), source)
        yield Notice(f"the files of {name} in {target} move from {source} into the volume {volume.name}")
        if others := [node for node in nodes_with_data if node != source]:
            yield Notice(f"other files that {name} wrote on {join_unique_names(others)} stay there, in {folder}")


def _advise_on_first_node(situation: EditSituation, service: Service, volume: Volume, node: str) -> str:
    if service.app in apps_of(situation.asked):
        return f"List {node} first in the nodes of [apps.{service.app}]"
    keep = f' and keep = "{volume.copy_s} s"' if volume.copy_s else ""
    nodes = json.dumps(list(dict.fromkeys((node, *volume.nodes))))
    return f"List {node} first: write a section [volumes.{volume.name}] with nodes = {nodes}{keep}"
