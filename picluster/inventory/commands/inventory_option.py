"""Finds the inventory, by the same rule for every verb.

    picluster up inventory/home.toml    this file
    picluster up home                   home.toml, here or in the directory `inventory`
    picluster up                        the one in PICLUSTER_INVENTORY; otherwise the only one with secrets beside it, here
                                        or in `inventory`; otherwise, if none has secrets, the only one

The choice is not stored: the same command in the same directory always means the same inventory.
"""

from __future__ import annotations

import os
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path

from picluster.core.console.options import Completion, Options, option
from picluster.core.model.inventory import MAX_INVENTORY_BYTES
from picluster.core.model.text_encoding import decode
from picluster.errors import PiclusterError

ENVIRONMENT = "PICLUSTER_INVENTORY"
SEARCH_DIRECTORIES = (Path(), Path("inventory"))
FORMS = "its name, such as home, or its file"
ONLY_ONE = "the only one here or in inventory/"


def resolve_inventory_name(word: str) -> Path:
    """Return the inventory file that a name or path on the command line means. Raises PiclusterError if there is none.
    `word` is tried as it is and with `.toml`; a bare name is also looked for in `inventory/`."""
    is_bare = Path(word).name == word
    for directory in SEARCH_DIRECTORIES if is_bare else SEARCH_DIRECTORIES[:1]:
        for path in (directory / word, directory / f"{word}.toml"):
            if path.exists() and not path.is_dir():
                return path
    available = ", ".join(map(str, list_inventories()))
    hint = f"Available: {available}" if available else "None exists; create one with `picluster new NAME`"
    raise PiclusterError(f'there is no inventory "{word}"{" here or in inventory/" if is_bare else ""}. {hint}')


def inventory_option(description: str = "the inventory", default: str = ONLY_ONE, *, also_word: bool = False) -> Path | None:
    """Declare the option `--inventory`. `description` and `default` are parts of its help.

    With `also_word`, the inventory may be given as a positional argument too.
    """
    return option(
        "-i",
        "--inventory",
        parse=resolve_inventory_name,
        metavar="INVENTORY",
        help=f"{description}: {FORMS} (default: {default})",
        completes=Completion.INVENTORIES,
        also_word=also_word,
        if_conflicting="two inventories were given; specify only one",
    )


class InventoryOption(Options):
    inventory: Path | None = inventory_option()


class InventoryWord(InventoryOption):
    """Accepts the inventory as the last positional word, too."""

    inventory: Path | None = inventory_option(also_word=True)


def find_inventory(explicit_path: Path | None) -> Path:
    """Return the given path, or else the inventory in PICLUSTER_INVENTORY, or else the only one here or in `inventory/`.
    `explicit_path` is returned without a check that it exists.

    Inventories with secrets beside them are preferred. Raises PiclusterError if there is none, or more than one.
    """
    if explicit_path is not None:
        return explicit_path
    if environment_name := os.environ.get(ENVIRONMENT):
        return resolve_inventory_name(environment_name)
    paths = list_inventories()
    candidates = [path for path in paths if _has_secrets(path)] or paths
    if len(candidates) == 1:
        return candidates[0]
    if candidates:
        raise PiclusterError(f"found several inventories: {', '.join(map(str, candidates))}; specify one")
    raise PiclusterError(
        "no inventory found here or in inventory/; create one with `picluster new NAME`, or specify its path"
    )


def format_up_command(path: Path) -> str:
    """Return the command that installs this inventory. It names the file only if the rule would not find it."""
    return "picluster up" if is_found_without_name(path) else f'picluster up "{path}"'


def is_found_without_name(path: Path) -> bool:
    with suppress(PiclusterError):
        return find_inventory(None).resolve() == path.resolve()
    return False


def split_inventory_and_names(explicit_path: Path | None, arguments: Sequence[str]) -> tuple[Path, list[str]]:
    """Return the inventory's path and the names of services, from arguments of which the first may be the inventory.
    `explicit_path` is an inventory that was named separately, and is used if the arguments name none.

    Raises PiclusterError if no inventory is found, or two are named.
    """
    if not arguments:
        return find_inventory(explicit_path), []
    try:
        named_path = resolve_inventory_name(arguments[0])
    except PiclusterError:
        if arguments[0].endswith(".toml") or not (explicit_path or list_inventories() or os.environ.get(ENVIRONMENT)):
            raise
        return find_inventory(explicit_path), list(arguments)
    if explicit_path not in (None, named_path):
        raise PiclusterError("two inventories were given; specify only one")
    return named_path, list(arguments[1:])


def list_inventories() -> list[Path]:
    """Return all inventories in the current directory and in `inventory/`, without other TOML files."""
    toml_files = (path for directory in SEARCH_DIRECTORIES for path in sorted(directory.glob("[!.]*.toml")))
    return [path for path in toml_files if _has_secrets(path) or _is_inventory(path)]


def _has_secrets(path: Path) -> bool:
    return path.with_suffix(".secrets").is_dir()


def _is_inventory(path: Path) -> bool:
    """Return whether the file has a section `[cluster]`, even if it has mistakes or is too large."""
    with suppress(OSError):
        if path.is_file():
            with path.open("rb") as file:
                lines = decode(file.read(MAX_INVENTORY_BYTES), str(path), lenient=True).text.splitlines()
            return any(line.lstrip().startswith("[cluster]") for line in lines)
    return False
