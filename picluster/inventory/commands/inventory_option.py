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
from picluster.core.model.encoding import decode
from picluster.errors import PiclusterError

ENVIRONMENT = "PICLUSTER_INVENTORY"
PLACES = (Path(), Path("inventory"))
FORMS = "its name, such as home, or its file"
ONLY_ONE = "the only one, here or in inventory/"


def named(word: str) -> Path:
    """The file that a word on the command line means. Raises PiclusterError if there is none."""
    is_bare = Path(word).name == word
    for place in PLACES if is_bare else PLACES[:1]:
        for path in (place / word, place / f"{word}.toml"):
            if path.exists() and not path.is_dir():
                return path
    found = ", ".join(map(str, inventories()))
    there = f"There are {found}" if found else "There is none; make one with `picluster new NAME`"
    raise PiclusterError(f'there is no inventory "{word}"{", neither here nor in inventory/" if is_bare else ""}. {there}')


def inventory_option(what: str = "the inventory", default: str = ONLY_ONE, *, also_word: bool = False) -> Path | None:
    """Declare `--inventory`. `what` and `default` are parts of its help."""
    return option(
        "-i",
        "--inventory",
        parse=named,
        metavar="INVENTORY",
        help=f"{what}: {FORMS} (default: {default})",
        completes=Completion.INVENTORIES,
        also_word=also_word,
        if_conflicting="two inventories are named; name one",
    )


class InventoryOption(Options):
    inventory: Path | None = inventory_option()


class InventoryWord(InventoryOption):
    """Accepts the inventory as the last positional word, too."""

    inventory: Path | None = inventory_option(also_word=True)


def find_inventory(given: Path | None) -> Path:
    """The named inventory, or the one that the rule finds. Raises PiclusterError if there is none, or more than one."""
    if given is not None:
        return given
    if said := os.environ.get(ENVIRONMENT):
        return named(said)
    found = inventories()
    candidates = [path for path in found if _has_secrets(path)] or found
    if len(candidates) == 1:
        return candidates[0]
    if candidates:
        raise PiclusterError(f"which inventory? There are {', '.join(map(str, candidates))}; name one")
    raise PiclusterError("no inventory is here or in inventory/; make one with `picluster new NAME`, or name its file")


def format_up_command(path: Path) -> str:
    """Return the command that installs this inventory. It names the file only if the rule would not find it."""
    with suppress(PiclusterError):
        if find_inventory(None).resolve() == path.resolve():
            return "picluster up"
    return f'picluster up "{path}"'


def inventory_and_names(given: Path | None, words: Sequence[str]) -> tuple[Path, list[str]]:
    """For a verb whose first word may be the inventory, and whose others are services. Raises PiclusterError."""
    if not words:
        return find_inventory(given), []
    try:
        first = named(words[0])
    except PiclusterError:
        if words[0].endswith(".toml") or not (given or inventories() or os.environ.get(ENVIRONMENT)):
            raise
        return find_inventory(given), list(words)
    if given not in (None, first):
        raise PiclusterError("two inventories are named; name one")
    return first, list(words[1:])


def inventories() -> list[Path]:
    """All inventories here and in the directory `inventory`, without other TOML files."""
    found = (path for place in PLACES for path in sorted(place.glob("[!.]*.toml")))
    return [path for path in found if _has_secrets(path) or _is_inventory(path)]


def _has_secrets(path: Path) -> bool:
    return path.with_suffix(".secrets").is_dir()


def _is_inventory(path: Path) -> bool:
    """Whether the file has a section `[cluster]`, even if it has mistakes."""
    with suppress(OSError):
        if path.is_file():
            lines = decode(path.read_bytes(), str(path), lenient=True).text.splitlines()
            return any(line.lstrip().startswith("[cluster]") for line in lines)
    return False
