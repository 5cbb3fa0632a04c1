"""Finds recipes: those that come with the program, and people's own in a folder `services` beside the inventory."""

from __future__ import annotations

from collections.abc import Mapping
from functools import cache
from pathlib import Path

from picluster.apps.recipes.recipe import (
    ServiceRecipe,
    parse_service_recipe,
)
from picluster.core.portable.bundled import bundled
from picluster.errors import PiclusterError
from picluster.inventory.commands.inventory_option import find_inventory
from picluster.inventory.files import read_file, read_inventory
from picluster.inventory.value_reader import suggestion

OWN_RECIPES = "services"


@cache
def recipes() -> Mapping[str, ServiceRecipe]:
    """Those that come with the program, by name."""
    return {file.stem: read_recipe(file, file.name) for file in sorted(bundled("service_recipes").glob("*.toml"))}


def read_recipe(file: Path, source: str) -> ServiceRecipe:
    def text_of(path: Path) -> str:
        return read_file(path, "Name a recipe, and put its programs beside it").text.replace("\r\n", "\n")

    return parse_service_recipe(text_of(file), source, lambda name: text_of(file.parent / name))


def listed(inventory_path: Path | None) -> Mapping[str, ServiceRecipe]:
    """All that can be named; one's own only where an inventory is found."""
    try:
        return {**recipes(), **own_recipes(find_inventory(inventory_path))}
    except PiclusterError:
        if inventory_path is not None:
            raise
        return recipes()


def own_recipes(inventory: Path) -> Mapping[str, ServiceRecipe]:
    files = sorted((inventory.resolve().parent / OWN_RECIPES).glob("*.toml"))
    return {file.stem: read_recipe(file, str(file)) for file in files}


def recipe_named(name: str, inventory: Path) -> ServiceRecipe:
    """Raises PiclusterError where there is none."""
    if name.endswith(".toml") or "/" in name:
        return read_recipe(Path(name), name)
    known = {**recipes(), **own_recipes(inventory)}
    if name not in known:
        raise PiclusterError(f"there is no recipe {name!r}. {suggestion(name, list(known))}")
    return known[name]


def added_recipes(inventory: Path, name: str | None) -> list[ServiceRecipe]:
    """Those whose services the inventory has: all, or the named one. Raises PiclusterError if that is none of them."""
    services = {service.name for service in read_inventory(inventory).services if not service.app}
    added = {key: recipe for key, recipe in {**recipes(), **own_recipes(inventory)}.items() if key in services}
    if name is not None and name not in added:
        fix = suggestion(name, list(added)) if added else "`picluster services add` lists the recipes"
        raise PiclusterError(f"{inventory} has no service {name} from a recipe. {fix}")
    return [added[name]] if name else list(added.values())
