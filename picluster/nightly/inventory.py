"""The section `[nightly]`, which turns the nightly run on."""

from __future__ import annotations

from dataclasses import replace

from picluster.backup.inventory import TIME_OF_DAY
from picluster.core.model.inventory import Inventory, Role
from picluster.core.model.nightly import Nightly
from picluster.inventory.section import Section
from picluster.inventory.value_reader import Table, quote_value, suggest_option

DEFAULTS = Nightly("")


def add_nightly_settings(root: Table, inventory: Inventory) -> Inventory:
    """A name that the inventory lacks is only a warning, so that it stands in the way of no removal of a node or an app."""
    section = root.find_section("nightly")
    members = [node.name for node in inventory.nodes if node.role is Role.MEMBER]
    if section is None or not members:
        return inventory
    node = section.read_string("node", quote_value(members[0])) or members[0]
    if node not in members:
        problem = f"{quote_value(node)} is not a member of the cluster, so {members[0]} is in charge"
        section.warn("node", problem, "Delete the line, or name another node")
        node = members[0]
    at = section.read_string("at", quote_value(DEFAULTS.at)) or DEFAULTS.at
    if not TIME_OF_DAY.fullmatch(at):
        section.add("at", f"{quote_value(at)} is not a time of day", f"Use a time such as {quote_value(DEFAULTS.at)}")
    apps = _read_known_names(section, "apps", list_apps(inventory), "a Compose app")
    may_pause = _read_known_names(section, "may_pause", list_workload_names(inventory), "an app or a service")
    return replace(inventory, settings=(*inventory.settings, Nightly(node, at, apps, may_pause)))


def list_apps(inventory: Inventory) -> list[str]:
    return list(dict.fromkeys(service.app for service in inventory.services if service.app))


def list_workload_names(inventory: Inventory) -> list[str]:
    return list(dict.fromkeys(service.app_name for service in inventory.services))


def _read_known_names(section: Table, key: str, known: list[str], kind: str) -> tuple[str, ...]:
    names = section.read_names(key, '["wiki"]') or ()
    for name in names:
        if name not in known:
            section.warn(key, f"{quote_value(name)} is not {kind}", suggest_option(name, known) if known else "Remove it")
    return tuple(name for name in names if name in known)


PART = Section(
    keys={"": ("nightly",), "nightly": ("node", "at", "apps", "may_pause")},
    kind=Nightly,
    exported="nightly",
    complete=add_nightly_settings,
)
