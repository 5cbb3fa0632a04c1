"""The recipes and templates of `images/`, which are installed inside the package.

In a checkout, `picluster/images` is a link to `images/`.
"""

from __future__ import annotations

from functools import cache

from picluster.cards.recipe import Recipe, parse_recipe
from picluster.core.portable.bundled import find_bundled_path

IMAGES_DIRECTORY = find_bundled_path("images")


@cache
def load_image_recipes() -> tuple[Recipe, ...]:
    """Return all built-in recipes of system images, sorted by key. Raises ImageError if one is not valid."""
    files = sorted((file.name, file) for file in IMAGES_DIRECTORY.iterdir() if file.name.endswith(".toml"))
    return tuple(parse_recipe(file.read_text(encoding="utf-8"), name) for name, file in files)


@cache
def read_image_template(name: str) -> str:
    return (IMAGES_DIRECTORY / name).read_text(encoding="utf-8")
