"""The inventory for verbs that change nodes and not services: `recover`, `node` for a new card, and `up NAME`.

The owner's file may be an old copy, or have edits that nobody has seen in a plan. So these verbs take the nodes, the votes
and the logins from that file, and all that is about services from the Pis.
"""

from __future__ import annotations

import tomllib
from collections.abc import Callable, Collection, Iterable, Mapping
from dataclasses import dataclass, replace
from functools import partial

from picluster.controller.edits.holdings import Holdings, read_installed
from picluster.core.model.inventory import Inventory
from picluster.errors import InventoryError, PiclusterError
from picluster.inventory import load
from picluster.inventory.apps import COMPOSE_LINE, apps_of
from picluster.inventory.toml.positions import KeyPath, Statement, statements
from picluster.sites.settings import Sites

OF_SERVICES = ("addresses", "services", "volumes", "backup", "sites", "certificates")
WITH_EDITS = "Use the computer with the newest inventory, or add --with-edits to install this one"


@dataclass(frozen=True, slots=True)
class Installed:
    """What the Pis run."""

    text: str = ""
    """Empty: the owner's file counts."""
    differences: tuple[str, ...] = ()
    """The sections in which the file differs, such as `services.notes`."""
    edited: frozenset[KeyPath] = frozenset()
    """Sections that come from the owner's file nevertheless."""

    def merged(self, inventory: Inventory, content: bytes) -> tuple[Inventory, bytes]:
        """The owner's inventory, as nodes get it, with the services of the Pis. Raises PiclusterError."""
        if not self.text:
            return inventory, content
        own = COMPOSE_LINE.sub("", content.decode(errors="surrogateescape"))
        [(own_top, own_rest), (top, rest)] = (
            _only(text, self.edited, services=text is self.text) for text in (own, self.text)
        )
        text = "\n".join((own_top, top, own_rest, rest))
        try:
            text = self.text if tomllib.loads(text) == tomllib.loads(self.text) else text
            found = load(text, "the inventory of the Pis")
        except (InventoryError, tomllib.TOMLDecodeError) as error:
            fix = "Run picluster up without a name" if self.edited else WITH_EDITS
            raise PiclusterError(f"the services of the Pis do not fit this inventory:\n{error}\n{fix}") from error
        return replace(found, settings=(*found.settings, *apps_of(inventory).values())), text.encode(
            errors="surrogateescape"
        )

    @property
    def told(self) -> tuple[str, ...]:
        listed = ", ".join(f"[{name}]" for name in self.differences)
        return (f"This inventory differs from what the Pis run, in {listed}. That is left to picluster up.",) * bool(
            self.text
        )


def installed_on(nodes: Iterable[Holdings], content: bytes) -> Installed:
    """From the node that got its inventory last. `content` is the owner's, as nodes would get it."""
    newest = max((has for has in nodes if has.inventory), key=lambda has: has.installed_s, default=None)
    if newest is None:
        return Installed()
    running = _running(newest)
    own, theirs = (_sections(tomllib.loads(text)) for text in (content.decode(errors="replace"), running))
    differences = tuple(name for name in {**own, **theirs} if own.get(name) != theirs.get(name))
    return Installed(f"{running}\n", differences) if differences else Installed()


def installed_but(names: Collection[str], nodes: Iterable[Holdings], inventory: Inventory, content: bytes) -> Installed:
    """For `up NAME`: as `installed_on`, but these apps or services are the owner's, with their volumes and sites."""
    installed = installed_on(nodes, content)
    edited: set[KeyPath] = {("sites",), ("sites", "address")}
    for one in filter(None, (inventory, read_installed(installed.text))):
        own = [service for service in one.services if {service.title, service.name} & {*names}]
        edited |= {("services", service.name) for service in own} | {("addresses", service.address or "") for service in own}
        edited |= {("volumes", volume.name) for service in own for volume in service.volumes}
        for sites in (sites for sites in one.settings if isinstance(sites, Sites)):
            edited |= {("sites", site.name) for site in sites.sites if ("services", site.service) in edited}
            edited.add(("addresses", sites.address))
    return replace(installed, edited=frozenset(edited))


def undone_sections(nodes: Iterable[Holdings], services: Collection[str], text: str) -> dict[str, list[str]]:
    """For an `up` with this text whose update of these services has failed: the section of each, and the one that it still
    runs by. `nodes` are as they were before it."""
    newest = max((has for has in nodes if has.inventory), key=lambda has: has.installed_s, default=Holdings())
    found = {name: [_section(text, name), _section(_running(newest), name)] for name in services}
    return {name: pair for name, pair in found.items() if pair[0] != pair[1] and all(one[:1] == "[" for one in pair)}


def _running(has: Holdings) -> str:
    """Its inventory names the versions that the owner wants, also those that have failed."""
    sections = {name: running for name, (failed, running) in has.undone.items() if failed == _section(has.text, name)}
    others = _statements(has.text, lambda one: not _is_of(sections, one))
    text = "\n".join([others, *sections.values(), *(line[0] for line in COMPOSE_LINE.finditer(has.text))])
    return text if sections and read_installed(text) else has.text


def _section(text: str, service: str) -> str:
    return _statements(text, partial(_is_of, [service]))


def _is_of(services: Collection[str], statement: Statement) -> bool:
    return statement.path[0] == "services" and any(name in services for name in statement.path[1:2])


def _statements(text: str, is_wanted: Callable[[Statement], bool]) -> str:
    return "\n".join(text[one.begin : one.end] for one in statements(text) if is_wanted(one))


def _sections(content: Mapping[str, object]) -> dict[str, object]:
    found: dict[str, object] = {}
    for kind in (kind for kind in OF_SERVICES if kind in content):
        table = content[kind]
        is_named = kind in OF_SERVICES[:3] and isinstance(table, dict)
        found |= {f"{kind}.{name}": keys for name, keys in table.items()} if is_named else {kind: table}  # type: ignore[attr-defined]
    return found


def _only(text: str, others: Collection[KeyPath], *, services: bool) -> tuple[str, str]:
    """The statements that are about services, or all others: those above the first header, and the rest."""
    chosen = [one for one in statements(text) if (one.path[0] in OF_SERVICES and one.path[:2] not in others) is services]
    top, rest = ([text[one.begin : one.end] for one in chosen if (one.header == ()) is is_top] for is_top in (True, False))
    return "\n".join(top), "\n".join([*rest, *(line[0] for line in COMPOSE_LINE.finditer(text)), ""])
