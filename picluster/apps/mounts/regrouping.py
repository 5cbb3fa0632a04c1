"""Brings apps of the inventory to one address, and their folders into one volume, if a new app shares a folder with each."""

from __future__ import annotations

import json
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence

from picluster.apps.mounts.local_projects import PlacedFolder
from picluster.core.model.containers import is_within
from picluster.core.model.inventory import Inventory
from picluster.inventory.apps import AppSource, apps_of
from picluster.inventory.toml.editor import TomlEditor
from picluster.inventory.toml.syntax import parse_toml


class Regrouping:
    """The address that a new app shares with others, and the edits of these apps. `up` moves their data."""

    def __init__(self, inventory: Inventory, ports: Iterable[str], wanted_address: str) -> None:
        """`ports` are those of the new app. If the owner wants an address for it, no other app changes its own."""
        self._inventory = inventory
        self._ports = set(ports)
        self._wanted_address = wanted_address
        self._addresses: list[str] = []
        """The addresses that become one. The first is kept."""
        self._moves: dict[tuple[str, str], tuple[PlacedFolder, str]] = {}

    @property
    def address(self) -> str:
        """The name of the shared address; empty if there is none."""
        return self._addresses[0] if self._addresses else ""

    def try_joining(self, apps: Iterable[AppSource]) -> str:
        """Plan one address for these apps, the new one and those that it has joined before. Return the obstacle, or ""."""
        needed = {*self._addresses, *(str(app.specs[0].address) for app in apps)}
        floating = [one for one in self._inventory.configuration.addresses if one.name in needed]
        if any(self._wanted_address not in ("", one.name, str(one.address)) for one in floating):
            return "they have different addresses"
        addresses = sorted((one.name for one in floating), key=self._rank_address)
        users = Counter(port for address in addresses for port in self._list_ports(address))
        if clashes := [port for port, count in users.items() if count > 1 or port in self._ports]:
            return f"both would need port {min(clashes)} at one address"
        for address in addresses[1:]:
            nodes = self._list_nodes(address)
            if not self._is_only_for_apps(address) or (len(nodes) == 1 and nodes != self._list_nodes(addresses[0])):
                return f"neither {addresses[0]} nor {address} can give up its address and nodes"
        self._addresses = addresses
        return ""

    def gather(self, parts: Sequence[PlacedFolder], folder: str, place: str) -> None:
        """Plan to have each part of a folder below the folder's place."""
        for part in parts:
            if (new_place := place + part.source.removeprefix(folder)) != part.place and part.origin:
                self._moves[part.app.name, part.origin] = (part, new_place)

    def apply(self, text: str, source: str) -> str:
        """Return the inventory's text with the edits. It may be valid only with the new app's section."""
        editor = TomlEditor(text)
        for app in self._list_leaving_apps():
            editor.set(("apps", app.name, "address"), json.dumps(self.address))
            editor.set(("apps", app.name, "nodes"), json.dumps(self._list_nodes(self.address)))
        for (name, origin), (part, place) in self._moves.items():
            places = parse_toml(editor.text, source)["apps"][name].get("volumes", {})
            places = {key: value for key, value in places.items() if value != part.place} | {origin: place}
            pairs = ", ".join(
                f"{json.dumps(key, ensure_ascii=False)} = {json.dumps(value, ensure_ascii=False)}"
                for key, value in places.items()
            )
            editor.remove_path(("apps", name, "volumes"))
            editor.set(("apps", name, "volumes"), f"{{ {pairs} }}")
        return editor.text

    def describe(self) -> Iterator[str]:
        """Yield a sentence for each edit of another app."""
        addresses = {one.name: one.address for one in self._inventory.configuration.addresses}
        for app in self._list_leaving_apps():
            yield (
                f"{app.name} now runs at {addresses[self.address]} on {' and '.join(self._list_nodes(self.address))}. "
                f"Its clients must no longer use {addresses[str(app.specs[0].address)]}."
            )
        for part, place in self._moves.values():
            yield (
                f"{part.source} of {part.app.name} is now in the volume {place.partition('/')[0]}. "
                "To copy its files, up needs both apps on the first Pi in that volume's nodes."
            )

    def _list_leaving_apps(self) -> list[AppSource]:
        return [app for app in apps_of(self._inventory).values() if app.specs[0].address in self._addresses[1:]]

    def _list_ports(self, address: str) -> set[str]:
        return {str(port) for service in self._inventory.services_of(address) for port in service.ports}

    def _list_nodes(self, address: str) -> list[str]:
        floating = self._inventory.configuration.find_address(address)
        return list(floating.homes or floating.candidate_names[:2]) if floating else []

    def _is_only_for_apps(self, address: str) -> bool:
        """Tell whether an app's section defines the address, and nothing but apps uses it."""
        return address in apps_of(self._inventory) and all(service.app for service in self._inventory.services_of(address))

    def _rank_address(self, address: str) -> tuple[bool, bool, bool]:
        """Return a sort key that puts first the address which is hardest to give up."""
        has_devices = any(service.devices for service in self._inventory.services_of(address))
        return self._is_only_for_apps(address), len(self._list_nodes(address)) > 1, not has_devices


def find_enclosing_place(parts: Sequence[PlacedFolder], folder: str, all_folders: Sequence[PlacedFolder]) -> str:
    """Return a place for a folder around these parts at which one of them can stay, or "" if there is none.

    `up` moves files only between volumes, so all parts in that volume have to be in the right place already.
    """
    for part in parts:
        suffix = part.source.removeprefix(folder)
        place = part.place.removesuffix(suffix)
        volume = place.partition("/")[0]
        affected = [
            other
            for other in all_folders
            if is_within(other.place, place)
            or (other.place and is_within(place, other.place))
            or (other in parts and is_within(other.place, volume))
        ]
        if place != volume and all(other.place == place + other.source.removeprefix(folder) for other in affected):
            return place
    return ""
