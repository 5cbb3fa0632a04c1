"""Plans many new apps, one after the other.

Planning an app reads its inventory several times. So each is planned in an inventory that has only those of the earlier new
apps that can matter to it. Of many that matter in the same way, as by sharing one folder, the first stands for all. The time
then grows with the number of apps, and not with its square.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import Path
from typing import cast

from picluster.apps.commands.app_plan import plan_app
from picluster.apps.commands.planned_app import AppFacts, PlannedApp
from picluster.apps.compose.conversion import ConvertedProject
from picluster.apps.compose.draft import ConversionTarget, join_name_parts
from picluster.apps.compose.project import ComposeProject
from picluster.apps.mounts.old_folders import OldFolders
from picluster.core.frozen import frozen_dataclass
from picluster.core.model.containers import is_within
from picluster.core.model.inventory import Inventory
from picluster.core.placement import NodeLoad, estimate_loads, rank_nodes
from picluster.errors import PiclusterError
from picluster.inventory.apps import apps_of
from picluster.inventory.images.known_images import find_known_image
from picluster.inventory.loader import load, reusing_loads
from picluster.inventory.toml.writer import write_section

Trait = tuple[str, ...]
"""A kind and its values, such as ("host", NETWORK, NAME)."""


@frozen_dataclass
class _Footprint:
    """All by which an app can affect the plan of another."""

    names: frozenset[str] = frozenset()
    """The names of its sections and its sites, and of the projects whose folders it mounts whole."""
    traits: frozenset[Trait] = frozenset()
    """What it may have in common with other apps."""
    offers: frozenset[Trait] = frozenset()
    """What other apps may call."""
    calls: frozenset[Trait] = frozenset()
    """What it looks for in other apps. Each word of its settings may be a host."""
    ports: frozenset[str] = frozenset()


@dataclass(eq=False, slots=True)
class _Entry:
    name: str
    address: str
    """The name of its floating address."""
    text: str
    """What the app has appended to the inventory."""
    footprint: _Footprint
    needed: list[_Entry]
    """The earlier apps whose address or sites it uses."""
    used_volumes: frozenset[str]
    volume_section: str
    """The section that stands in for it, where only its volume is needed."""
    is_for_all: bool
    """Whether it has brought the reverse proxy."""


class AppBatch:
    """The apps that are added to one inventory together. With `is_exact`, each is planned with all earlier ones."""

    def __init__(self, path: Path, text: str, memory_mb: Mapping[str, int], *, is_exact: bool = False) -> None:
        self._path = path
        self._text = text
        self._memory_mb = memory_mb
        self._is_exact = is_exact
        self._entries: list[_Entry] = []
        self._firsts: dict[Trait, _Entry] = {}
        self._inventory = load(text, str(path))
        self._loads = estimate_loads(self._inventory, memory_mb)
        self._planned_bytes = Counter[str]()
        self._addresses: set[str] = set()
        self._secrets: Mapping[Path, str] = {}
        self._has_sites = False

    @property
    def text(self) -> str:
        """The inventory with all accepted apps."""
        return self._join(self._entries)

    @reusing_loads()
    def add(self, project: ComposeProject, presets: Mapping[str, str], facts: AppFacts) -> PlannedApp:
        """Plan one more app, and accept it unless it cannot work. Its `text` and `after` may lack unrelated apps.

        Raises PiclusterError.
        """
        room_bytes = {node: free_bytes - self._planned_bytes[node] for node, free_bytes in facts.room_bytes.items()}
        facts = replace(
            facts,
            nodes=rank_nodes(self._loads),
            room_bytes=room_bytes,
            site_secrets=self._secrets,
            taken_addresses=frozenset(self._addresses),
        )
        footprint = _measure_footprint(project, presets["name"], facts, self._path)
        context = self._entries if self._is_exact else self._select_context(footprint)
        text = self._join(context)
        planned = plan_app(project, text, self._path, presets, facts, asks=False)
        if is_edit := not planned.text.startswith(text.rstrip("\r\n")):  # it edits a site, an import or an app
            text = self.text
            planned = plan_app(project, text, self._path, presets, facts, asks=False)
        if planned.obstacle:
            return planned
        self._add_loads(load(text, str(self._path)) if text != self._text else self._inventory, planned.after)
        self._planned_bytes.update(dict.fromkeys(cast("list[str]", planned.keys.get("nodes", [])), planned.data_bytes or 0))
        self._addresses |= {str(floating.address) for floating in planned.after.configuration.addresses}
        self._secrets = planned.sites.secrets
        if is_edit:
            self._text = planned.text
            self._inventory = planned.after
            self._entries = []
            self._firsts = {}
        else:
            app = apps_of(planned.after)[planned.name]
            volumes = (write_section(path, keys) for path, keys in app.other_sections.items() if path[0] == "volumes")
            entry = _Entry(
                planned.name,
                str(app.specs[0].address),
                planned.text.removeprefix(text.rstrip("\r\n")),
                footprint,
                [one for one in context if one.name == app.specs[0].address or one.footprint.names & footprint.names],
                frozenset(folder.volume for folder in app.data),
                "".join(f"\n\n{section}" for section in volumes),
                is_for_all=bool(planned.sites.sections) and not self._has_sites,
            )
            self._entries.append(entry)
            ports = (("port", entry.address, port) for port in footprint.ports)
            for trait in (*footprint.traits, *footprint.offers, *ports):
                self._firsts.setdefault(trait, entry)
        self._has_sites |= bool(planned.sites.sections)
        return planned

    def _select_context(self, footprint: _Footprint) -> list[_Entry]:
        """Return the earlier apps that the new one touches, with those that these need, in their order."""
        selected = {self._firsts[trait] for trait in footprint.traits | footprint.calls if trait in self._firsts}
        rivals = [("port", entry.address, port) for entry in selected for port in footprint.ports]
        selected.update(self._firsts[trait] for trait in rivals if trait in self._firsts)
        new_offers = {offer for offer in footprint.offers if offer not in self._firsts}
        for entry in reversed(self._entries):
            is_touched = entry.footprint.names & footprint.names or entry.footprint.calls & new_offers
            if is_touched or entry.is_for_all or entry in selected:
                selected.update((entry, *entry.needed))
        return [entry for entry in self._entries if entry in selected]

    def _join(self, entries: Sequence[_Entry]) -> str:
        missing = {volume for entry in entries for volume in entry.used_volumes} - {entry.name for entry in entries}
        stand_ins = (entry.volume_section for entry in self._entries if entry.name in missing)
        text = self._text
        for addition in (*stand_ins, *(entry.text for entry in entries)):
            text = text.rstrip("\r\n") + addition
        return text

    def _add_loads(self, before: Inventory, after: Inventory) -> None:
        old_loads = estimate_loads(before, self._memory_mb)
        for node, new in estimate_loads(after, self._memory_mb).items():
            total = self._loads[node]
            old = old_loads[node]
            self._loads[node] = NodeLoad(
                total.memory_mb + new.memory_mb - old.memory_mb,
                total.reserved_mb + new.reserved_mb - old.reserved_mb,
                total.volumes + new.volumes - old.volumes,
            )


def _measure_footprint(project: ComposeProject, name: str, facts: AppFacts, inventory: Path) -> _Footprint:
    with suppress(PiclusterError):  # planning the app reports it
        imported = project.convert_to_services(ConversionTarget(name, "", is_app=True, part_images=facts.images), inventory)
        folders = facts.folders
        own_project = facts.project if folders.machine else name
        around = [use.path for use in folders.uses if use.project == own_project and use.is_around_projects]
        names = {name, *(service.name for service in imported.services)}
        names |= {join_name_parts(use.project, "") for path in around for use in folders.uses if is_within(use.path, path)}
        names |= {route.name for route in facts.routes or () if facts.project in route.projects}
        hosts = {host for _, host in (*imported.hosts, *imported.docker_names)}
        proxies = [service for service in imported.services if find_known_image(service.image).may_be_proxy]
        offers = {("host", host) for host in hosts}
        offers |= {("proxy", str(port)) for service in proxies for port in service.ports}
        calls = {("host", word) for word in _collect_words(imported) - hosts} | {("proxy", "80"), ("proxy", "443")}
        return _Footprint(
            frozenset(names),
            frozenset(_list_traits(imported, own_project, folders)),
            frozenset((*offer, network) for offer in offers for network in imported.networks),
            frozenset((*call, network) for call in calls for network in imported.networks),
            frozenset(str(port) for service in imported.services for port in service.ports),
        )
    return _Footprint(frozenset([name]))


def _list_traits(imported: ConvertedProject, project: str, folders: OldFolders) -> Iterator[Trait]:
    group = folders.find_partners(project)[0]
    yield "group", group
    yield "neighbours", folders.find_neighbours(project)[0]
    yield from (("network", network) for network in imported.networks)
    yield from (("folder", share) for service in imported.services for share in service.shares)
    for origin in (volume.origin for volume in imported.volumes if volume.origin.startswith("/")):
        yield "folder", origin
        yield "origin", origin  # the first app with that folder may mount only a part of it
    for path in (use.path for use in folders.uses if use.project == project):
        yield "folder", folders.find_outermost(path)
        yield "folder", folders.find_outermost(path), group
        for service in imported.services:  # two servers must not get the same files
            yield "program", path, find_known_image(service.image).section or service.image


def _collect_words(imported: ConvertedProject) -> frozenset[str]:
    texts = [*imported.file_texts.values(), *imported.secrets.values()]
    for service in imported.services:
        texts += (*service.environment.values(), *service.plain_command)
    return frozenset(re.findall(r"[\w.-]+", " ".join(texts)))
