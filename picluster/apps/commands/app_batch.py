"""Plans many new apps, one after the other.

Planning an app reads its inventory several times. So each is planned in an inventory that has only those of the earlier new
apps that can matter to it, and the time grows with the number of apps and not with its square.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import Path

from picluster.apps.commands.app_plan import plan_app
from picluster.apps.commands.planned_app import AppFacts, PlannedApp
from picluster.apps.compose.conversion import ConvertedProject
from picluster.apps.compose.draft import ConversionTarget
from picluster.apps.compose.project import ComposeProject
from picluster.apps.mounts.plan import locate_local_source
from picluster.apps.moves.folder_matching import paths_overlap
from picluster.core.frozen import frozen_dataclass
from picluster.core.model.inventory import Inventory
from picluster.core.placement import NodeLoad, estimate_loads, rank_nodes
from picluster.errors import PiclusterError
from picluster.inventory import load
from picluster.inventory.images.known_images import find_known_image


@frozen_dataclass
class _Footprint:
    """All by which an app can affect the plan of another."""

    names: frozenset[str] = frozenset()
    """The names of its sections, its sites, and the Docker projects with which it shares folders."""
    paths: frozenset[str] = frozenset()
    networks: frozenset[str] = frozenset()
    hosts: frozenset[str] = frozenset()
    words: frozenset[str] = frozenset()
    """The words of its settings, which may be the hosts of others."""
    is_proxy: bool = False

    def touches(self, earlier: _Footprint) -> bool:
        may_call = earlier.is_proxy or self.words & earlier.hosts or self.hosts & earlier.words
        return bool(
            self.names & earlier.names
            or (may_call and self.networks & earlier.networks)
            or any(paths_overlap(path, other) for path in self.paths for other in earlier.paths)
        )


@dataclass(eq=False, slots=True)
class _Entry:
    text: str
    """What the app has appended to the inventory."""
    footprint: _Footprint
    context: list[_Entry]
    """The earlier apps with which it was planned."""
    address: str
    """The name of its floating address."""
    is_for_all: bool
    """Whether it has brought the front door."""


class AppBatch:
    """The apps that are added to one inventory together. With `is_exact`, each is planned with all earlier ones."""

    def __init__(self, path: Path, text: str, memory_mb: Mapping[str, int], *, is_exact: bool = False) -> None:
        self._path = path
        self._text = text
        self._memory_mb = memory_mb
        self._is_exact = is_exact
        self._entries: list[_Entry] = []
        self._inventory = load(text, str(path))
        self._loads = estimate_loads(self._inventory, memory_mb)
        self._addresses: set[str] = set()
        self._secrets: Mapping[Path, str] = {}
        self._has_sites = False

    @property
    def text(self) -> str:
        """The inventory with all accepted apps."""
        return self._join(self._entries)

    def add(self, project: ComposeProject, presets: Mapping[str, str], facts: AppFacts) -> PlannedApp:
        """Plan one more app, and accept it unless it cannot work. Its `text` and `after` may lack unrelated apps.

        Raises PiclusterError.
        """
        facts = replace(
            facts, nodes=rank_nodes(self._loads)[:2], site_secrets=self._secrets, taken_addresses=frozenset(self._addresses)
        )
        footprint = _measure_footprint(project, presets["name"], facts, self._path)
        context = self._entries if self._is_exact else self._select_context(footprint)
        text = self._join(context)
        planned = plan_app(project, text, self._path, presets, facts, asks=False)
        if is_edit := not planned.text.startswith(text.rstrip("\r\n")):  # it replaces a site or an import
            text = self.text
            planned = plan_app(project, text, self._path, presets, facts, asks=False)
        if planned.obstacle:
            return planned
        self._add_loads(load(text, str(self._path)) if text != self._text else self._inventory, planned.after)
        self._addresses |= {str(floating.address) for floating in planned.after.configuration.addresses}
        self._secrets = planned.sites.secrets
        if is_edit:
            self._text = planned.text
            self._inventory = planned.after
            self._entries = []
        else:
            address = str(planned.keys["address"])
            address = address if planned.after.configuration.find_address(address) else planned.name
            is_first_site = bool(planned.sites.sections) and not self._has_sites
            new_text = planned.text.removeprefix(text.rstrip("\r\n"))
            self._entries.append(_Entry(new_text, footprint, list(context), address, is_first_site))
        self._has_sites |= bool(planned.sites.sections)
        return planned

    def _select_context(self, footprint: _Footprint) -> list[_Entry]:
        """Return the earlier apps that the new one touches, with those that these need, in their order."""
        selected = {entry for entry in self._entries if entry.is_for_all or footprint.touches(entry.footprint)}
        sharing = (entry for entry in selected if _Footprint(footprint.names, footprint.paths).touches(entry.footprint))
        addresses = {entry.address for entry in sharing}
        selected.update(entry for entry in self._entries if entry.address in addresses)
        for entry in reversed(self._entries):
            if entry in selected:
                selected.update(entry.context)
        return [entry for entry in self._entries if entry in selected]

    def _join(self, entries: Iterable[_Entry]) -> str:
        text = self._text
        for entry in entries:
            text = text.rstrip("\r\n") + entry.text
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
        paths = {folders.find_outermost(use.path) for use in folders.uses if use.project == facts.project}
        paths |= {locate_local_source(str(project.folder), volume.origin) for volume in imported.volumes if volume.origin}
        paths |= {share for service in imported.services for share in service.shares}
        names = {name, *(service.name for service in imported.services), *folders.find_partners(facts.project)}
        names |= {route.name for route in facts.routes or () if facts.project in route.projects}
        return _Footprint(
            frozenset(names),
            frozenset(paths),
            imported.networks,
            frozenset(host for _, host in (*imported.hosts, *imported.docker_names)),
            _collect_words(imported),
            any(find_known_image(service.image).may_be_proxy for service in imported.services),
        )
    return _Footprint(frozenset([name]))


def _collect_words(imported: ConvertedProject) -> frozenset[str]:
    texts = [*imported.file_texts.values(), *imported.secrets.values()]
    for service in imported.services:
        texts += (*service.environment.values(), *service.plain_command)
    return frozenset(re.findall(r"[\w.-]+", " ".join(texts)))
