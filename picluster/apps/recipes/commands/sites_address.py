"""The floating address for a recipe that has a site."""

from __future__ import annotations

from dataclasses import replace

from picluster.apps.recipes.recipe import FilledRecipe, append_recipe_sections
from picluster.core.model.inventory import Inventory
from picluster.discovery.system.free_address import find_free_floating_address
from picluster.errors import InventoryError
from picluster.inventory import load
from picluster.inventory.toml.writer import write_section

USUAL_ADDRESS = "web"
"""The name of the floating address that the sites use by default."""


def settle_sites_address(text: str, source: str, filled: FilledRecipe) -> FilledRecipe:
    """Return the recipe with the sections that its site needs as the first one of the inventory `text`.

    If no floating address suits, a free one is added. One that is not the usual address is named in `[sites]`, because the
    choice would become unclear with the next recipe that brings an address.
    """
    inventory = load(text, source)
    if "\n[sites." not in f"\n{filled.inventory}" or _find_sites_address(inventory):
        return filled
    sections = []
    try:
        name = _find_sites_address(load(append_recipe_sections(text, source, filled), source)) or USUAL_ADDRESS
    except InventoryError as error:
        lacks_address = any(mistake.key == "sites.address" for mistake in error.mistakes)
        if not lacks_address or not (address := find_free_floating_address(inventory)):
            raise
        name = "sites" if inventory.configuration.find_address(USUAL_ADDRESS) else USUAL_ADDRESS
        sections.append(write_section(("addresses", name), {"address": address}))
    if name != USUAL_ADDRESS:
        sections.append(write_section(("sites",), {"address": name}))
    return replace(filled, inventory="\n".join([*sections, filled.inventory]))


def _find_sites_address(inventory: Inventory) -> str | None:
    return next((service.address for service in inventory.services if service.answers_at), None)
