"""Finds recipes: those that come with the program, and people's own in a folder `services` beside the inventory."""

from __future__ import annotations

from collections.abc import Mapping
from functools import cache
from pathlib import Path

from picluster.apps.recipes.recipe import (
    ServiceRecipe,
    parse_service_recipe,
)
from picluster.core.portable.bundled import find_bundled_path
from picluster.errors import PiclusterError
from picluster.inventory.commands.inventory_option import find_inventory
from picluster.inventory.files import read_file, read_inventory
from picluster.inventory.value_reader import suggest_option

OWN_RECIPES_FOLDER = "services"


@cache
def load_bundled_recipes() -> Mapping[str, ServiceRecipe]:
    return {file.stem: read_recipe(file, file.name) for file in sorted(find_bundled_path("service_recipes").glob("*.toml"))}


def read_recipe(file: Path, source: str) -> ServiceRecipe:
    """Read and parse a recipe with the programs beside it. `source` gives the recipe its name, and is shown in messages."""

    def read_text(path: Path) -> str:
        """Return the text of a file with Unix line ends. Raises PiclusterError."""
        return read_file(path, "Specify a recipe, and put its programs next to it").text.replace("\r\n", "\n")

    return parse_service_recipe(read_text(file), source, lambda name: read_text(file.parent / name))


def load_available_recipes(inventory_path: Path | None) -> Mapping[str, ServiceRecipe]:
    """Return the bundled recipes and the owner's by name; the owner's win. If the inventory or its recipes cannot be loaded,
    this raises PiclusterError only if `inventory_path` is given, and otherwise returns the bundled ones."""
    try:
        return {**load_bundled_recipes(), **load_own_recipes(find_inventory(inventory_path))}
    except PiclusterError:
        if inventory_path is not None:
            raise
        return load_bundled_recipes()


def load_own_recipes(inventory: Path) -> Mapping[str, ServiceRecipe]:
    """Return the owner's recipes in the folder `services` beside the inventory, by name."""
    files = sorted((inventory.resolve().parent / OWN_RECIPES_FOLDER).glob("*.toml"))
    return {file.stem: read_recipe(file, str(file)) for file in files}


def find_service_recipe(name: str, inventory: Path) -> ServiceRecipe:
    """Return the recipe with this name, or at this path. Raises PiclusterError if there is none.

    `inventory` is the inventory's path. The owner's recipes in the folder `services` beside it win over the bundled ones.
    """
    if name.endswith(".toml") or "/" in name:
        return read_recipe(Path(name), name)
    available_recipes = {**load_bundled_recipes(), **load_own_recipes(inventory)}
    if name not in available_recipes:
        raise PiclusterError(f"there is no recipe {name!r}. {suggest_option(name, list(available_recipes))}")
    return available_recipes[name]


def find_added_recipes(inventory: Path, name: str | None) -> list[ServiceRecipe]:
    """Return the recipes whose services the inventory has: all, or only the named one.

    Raises PiclusterError if `name` is none of them.
    """
    services = {service.name for service in read_inventory(inventory).services if not service.app}
    recipes_in_use = {
        key: recipe for key, recipe in {**load_bundled_recipes(), **load_own_recipes(inventory)}.items() if key in services
    }
    if name is not None and name not in recipes_in_use:
        fix = suggest_option(name, list(recipes_in_use)) if recipes_in_use else "`picluster services add` lists the recipes"
        raise PiclusterError(f"{inventory} has no service {name} from a recipe. {fix}")
    return [recipes_in_use[name]] if name else list(recipes_in_use.values())
