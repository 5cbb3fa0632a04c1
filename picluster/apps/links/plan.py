"""The part of `services add --from` that decides on each port and link, and gives the apps their keys for that."""

from __future__ import annotations

import json
import re
from collections.abc import Collection, Iterator, Mapping, Sequence

from picluster.apps.compose.network import DOCKER_ADDRESS
from picluster.apps.links.decisions import (
    LinkDecision,
    LinkOutcome,
    collect_settings,
    decide_link_decision,
    find_old_links,
    is_link_preserved,
    list_port_decisions,
)
from picluster.apps.links.old_machine import OldMachine, PlacedContainer, place_containers
from picluster.core.frozen import frozen_dataclass
from picluster.core.model.inventory import Inventory
from picluster.core.texts.amounts import join_first_few
from picluster.inventory import load
from picluster.inventory.toml.editor import TomlEditor
from picluster.inventory.toml.syntax import parse_toml
from picluster.runtime.places import CONTAINERS
from picluster.services.links.calls import list_links

MOST_FILES = 12


@frozen_dataclass
class LinkPlan:
    """The effects of a move on the ports and links of a machine with Docker."""

    text: str = ""
    """The inventory with the keys for the links."""
    ports: Sequence[LinkDecision] = ()
    links: Sequence[LinkDecision] = ()
    advice: Sequence[str] = ()

    def describe(self, *, verbose: bool = True) -> Iterator[str]:
        """Yield the paragraphs "Ports:" and "Links:" of the plan, and then the advice."""
        for heading, decisions in (("Ports:", self.ports), ("Links:", self.links)):
            if lines := [decision.describe() for decision in decisions if verbose or decision.needs_attention]:
                yield from (heading, *lines)
        yield from self.advice

    def as_json(self, app: str) -> dict[str, object]:
        """Return the decisions on the ports and links that concern this app, as fields for `--json`."""
        kinds = {"ports": self.ports, "links": self.links}
        return {
            kind: [decision.as_json() for decision in decisions if app in decision.apps] for kind, decisions in kinds.items()
        }


def plan_links(text: str, source: str, apps: Collection[str], machine: OldMachine) -> LinkPlan:
    """Decide what the move makes of each port and link, and add `old_address`, `old_ports` and `calls` to the inventory
    text.

    `text` is the inventory at the path `source`, to which these apps of the machine were just added.
    """
    if not apps:
        return LinkPlan(text)
    editor = TomlEditor(text)
    for app in apps if machine.address else ():
        editor.set(("apps", app, "old_address"), json.dumps(machine.address))
    inventory = load(editor.text, source)
    containers = list(place_containers(machine, inventory))
    old_links = [link for link in find_old_links(machine, containers) if link.caller.app in apps or link.callee.app in apps]
    new_links = list_links(inventory)
    additions: dict[tuple[str, str], list[str]] = {}
    for container in containers:
        if container.app in apps and machine.address and (numbers := machine.listening.get(container.old.id)):
            additions.setdefault((container.app, "old_ports"), []).extend(map(str, numbers))
    for link in old_links:
        if link.caller.service and link.callee.service and not is_link_preserved(link, new_links):
            additions.setdefault((link.caller.app, "calls"), []).append(link.target)
    if additions:
        _append_to_app_lists(editor, additions, source)
        new_links = list_links(load(editor.text, source))
    affected_containers = [container for container in containers if container.app in apps or not container.service]
    addresses = (machine.address or machine.name, _find_sites_address(inventory))
    ports = [decision for container in affected_containers for decision in list_port_decisions(container, *addresses)]
    advice = list(_warn_of_unknown_links(machine, affected_containers))
    if any(decision.outcome is LinkOutcome.MOVES for decision in ports):
        advice += _describe_uses_of_old_address(machine, affected_containers)
    return LinkPlan(editor.text, ports, [decide_link_decision(link, new_links, machine) for link in old_links], advice)


def _append_to_app_lists(editor: TomlEditor, additions: Mapping[tuple[str, str], Sequence[str]], source: str) -> None:
    """Append values to list keys of `[apps.NAME]`, without duplicates. The keys of `additions` are pairs of app and key.

    The editor's text is changed. `source` names the inventory in error messages.
    """
    sections = parse_toml(editor.text, source)["apps"]
    for (app, key), values in additions.items():
        editor.set(("apps", app, key), json.dumps(list(dict.fromkeys((*sections[app].get(key, ()), *values)))))


def _find_sites_address(inventory: Inventory) -> str:
    """Return the IP address of the reverse proxy, the only service that has `answers_at`; or "" if there is none."""
    return next((service.answers_at for service in inventory.services if service.answers_at), "")


def _warn_of_unknown_links(machine: OldMachine, containers: Sequence[PlacedContainer]) -> Iterator[str]:
    """Yield warnings about what the search for links could not find out, and about files that trust a network of Docker."""
    if machine.unsearched:
        yield (
            "! The search for links was incomplete (timeout or missing permissions) in: "
            f"{join_first_few(machine.unsearched)}"
        )
    if not machine.address and any(container.ports for container in containers):
        yield f"! {machine.name} has no address on the Pis' network. If apps call it, set old_address on the apps it ran"
    for container in (container for container in containers if container.service):
        if container.old.host_network and not container.ports:
            yield f"! No ports were found for {container.name}. Any that it opens will be at {container.new_address}"
        for place, text in collect_settings(container.old, machine).items():
            settings = (line.partition("#")[0] for line in text.splitlines() if place.startswith("/"))
            if networks := [address for line in settings for address in DOCKER_ADDRESS.findall(line) if "/" in address]:
                fix = f"If that is a list of trusted proxies or clients, add {CONTAINERS} and the Pis' network"
                yield f"! {place} contains {networks[0]}, a Docker network. {fix}"


def _describe_uses_of_old_address(machine: OldMachine, containers: Sequence[PlacedContainer]) -> Iterator[str]:
    """Yield lines that list the files and variables that contain the old machine's address."""
    if not machine.address:
        return
    pattern = re.compile(rf"(?<![\d.]){re.escape(machine.address)}(?!\d)")
    places = sorted(path for path, text in machine.lines.items() if pattern.search(text))
    places = [*places[:MOST_FILES], *([f"{len(places) - MOST_FILES} more files"] if len(places) > MOST_FILES else [])]
    for container in containers:
        settings = collect_settings(container.old, machine)
        if names := [place for place, text in settings.items() if not place.startswith("/") and pattern.search(text)]:
            places.append(f"{container.name}{'' if container.service else ', which stays with Docker'}: {', '.join(names)}")
    if places:
        yield (
            f"These settings contain {machine.address}. Unless you let that address float, "
            "replace it wherever it tells devices where to find an app:"
        )
        yield from (f"  {place}" for place in places)
