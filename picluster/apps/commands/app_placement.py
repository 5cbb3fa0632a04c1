"""Chooses the floating address and the nodes of a new app."""

from __future__ import annotations

from collections.abc import Mapping
from ipaddress import IPv4Network
from pathlib import Path

from picluster.apps.commands.planned_app import AppFacts
from picluster.apps.compose.conversion import ConvertedProject
from picluster.apps.compose.site_ports import find_home_network
from picluster.apps.mounts.plan import FolderPlan
from picluster.apps.recipes.commands.answers import collect_answers
from picluster.apps.recipes.question import FREE_ADDRESS, NODES, RecipeQuestion, list_member_names
from picluster.apps.recipes.recipe import ServiceRecipe
from picluster.apps.routes.reading import read_routes
from picluster.core.model.inventory import Inventory
from picluster.discovery.system.free_address import find_free_floating_address
from picluster.errors import PiclusterError
from picluster.inventory.apps import apps_of, services_named
from picluster.inventory.images.known_images import find_known_image
from picluster.inventory.loader import load
from picluster.inventory.survival import is_attached_device
from picluster.provision.secrets import locate_secrets
from picluster.services.containers.addresses import explain_unusable_address


def propose_address_and_nodes(
    inventory: Inventory, imported: ConvertedProject, preset_answers: Mapping[str, str], facts: AppFacts, folders: FolderPlan
) -> dict[str, str]:
    """Return the answers for `address` and `nodes` that the owner has given, or that follow from other apps.

    Raises PiclusterError if the app needs a folder of a node on which the apps at its address do not run. `preset_answers`,
    the values of `--set`, win over proposals, and are all included in the result.
    """
    shared_address = folders.address
    if not (shared_address or "address" in preset_answers or folders.node):
        shared_address = "" if "nodes" in preset_answers else folders.neighbour_address
        shared_address = shared_address or _find_proxy_address(inventory, imported)
    answers = {}
    if shared_address:
        answers["address"] = shared_address
    elif facts.nodes:
        answers["nodes"] = " ".join(facts.nodes)
    if folders.node:
        answers["nodes"] = folders.node
    answers |= preset_answers
    if facts.taken_addresses and "address" not in answers:
        answers["address"] = find_free_floating_address(inventory, facts.taken_addresses)
        if not answers["address"]:
            raise PiclusterError("no floating address is free. Add the app alone, with --set address=…")
    floating = inventory.configuration.find_address(answers.get("address", ""))
    if floating and folders.node and folders.node not in (floating.homes or floating.candidate_names):
        problem = f"it needs a folder on {folders.node}, where the apps at the address {floating.name} do not run"
        raise PiclusterError(f"{problem}. Add {folders.node} to their nodes first")
    return answers


def _find_proxy_address(inventory: Inventory, imported: ConvertedProject) -> str:
    """Return the floating address of a proxy app that shares a network with the new app, or "" if there is none.

    The result is also empty if the new app has ports or routes, and so can be reached without that proxy.
    """
    is_closed = not read_routes(imported.labelled) and not any(
        service.ports or service.host_network for service in imported.services
    )
    for app in apps_of(inventory).values():
        hosts = {alias for network, alias in app.hosts if network in imported.networks}
        parts = services_named(inventory, app.name)
        is_proxy = any(port.inside in (80, 443) and port.number == port.inside for part in parts for port in part.ports)
        is_proxy &= any(find_known_image(part.container.image).may_be_proxy for part in parts if part.container)
        if hosts and is_proxy and is_closed:
            return parts[0].address or ""
    return ""


def choose_address_and_nodes(
    inventory: Inventory, inventory_path: Path, preset_answers: Mapping[str, str], imported: ConvertedProject, *, asks: bool
) -> dict[str, object]:
    """Return the app's keys `address` and `nodes`. Those that are not preset are asked for if `asks`, or get defaults.

    An app at an existing address that is limited to certain nodes gets these, unless `nodes` is preset. Of `preset_answers`,
    only `address` and `nodes` are used.
    """
    sticks = [device for service in imported.services for device in service.devices if is_attached_device(device)]
    which_nodes = (
        f"Pi that has {sticks[0]}, and one for a replica of its data" if sticks else "Pis that run it and store its data"
    )
    questions = (
        RecipeQuestion("address", "Floating address for it (new, or already in the inventory)", FREE_ADDRESS),
        RecipeQuestion("nodes", which_nodes, NODES),
    )

    def collect_answer(question: RecipeQuestion) -> str:
        """Return the preset answer to the question, or else the typed or default one."""
        preset = {name: answer for name, answer in preset_answers.items() if name == question.name}
        recipe = ServiceRecipe("app", "", "", "", (question,), {}, {})
        return collect_answers(recipe, inventory, locate_secrets(inventory_path), preset, asks=asks)[question.name]

    address = (
        preset_answers["address"]
        if inventory.configuration.find_address(preset_answers.get("address", ""))
        else collect_answer(questions[0])
    )
    floating = next(
        (other for other in inventory.configuration.addresses if address in (other.name, str(other.address))), None
    )
    if (
        floating
        and "nodes" not in preset_answers
        and (floating.homes or {*floating.candidate_names} != {*list_member_names(inventory)})
    ):
        return {"address": floating.name, "nodes": list_nodes_of_address(inventory, floating.name)}
    return {
        "address": floating.name if floating else address,
        "nodes": collect_answer(questions[1]).replace(",", " ").split(),
    }


def list_nodes_of_address(inventory: Inventory, address: str) -> list[str]:
    """Return the nodes for an app at this floating address, or an empty list if there is no such address.

    These are the nodes that have the address's data. If there are none, they are its first two candidates, or all candidates
    if the address has copied volumes.
    """
    floating = inventory.configuration.find_address(address)
    return list(floating.homes or floating.candidate_names[: None if floating.copied else 2]) if floating else []


def guess_home(inventory: Inventory, presets: Mapping[str, str]) -> IPv4Network | None:
    """Return the home's network as the inventory will judge it, before the app has its address."""
    floating = (one.address for one in inventory.configuration.addresses)
    known = (*floating, *(node.address for node in inventory.nodes), presets.get("address"))
    networks = (find_home_network({"subnet": str(inventory.subnet or "") or None}, str(one)) for one in known)
    return next(filter(None, networks), None)


def load_with_usable_address(text: str, path: Path, app: str) -> Inventory:
    """Load the inventory with the new app. Raises PiclusterError if clients would not reach the app at its address."""
    inventory = load(text, str(path))
    for service in services_named(inventory, app):
        if problem := explain_unusable_address(inventory, service):
            raise PiclusterError(". ".join(problem))
    return inventory
