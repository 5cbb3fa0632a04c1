"""Download operating system images, and write SD cards.

  list     show the supported images, their newest releases and the cache
  fetch    download and verify an image, or check an image file of your own
  flash    write a node's SD card; asks which disk. On Windows and macOS it leads through Raspberry Pi Imager
  prepare  write an image file instead, for another program to flash
  verify   check that an image file, or a card that has not booted yet, belongs to a node

    picluster image list
    picluster image fetch trixie-arm64
    picluster image flash pi1
    picluster image flash pi1=sdb pi2=sdc --image bookworm-arm64
    picluster image prepare pi1 --output pi1.img
    picluster image verify pi1 sdb

Images are cached in ~/.cache/picluster/images (or below $XDG_CACHE_HOME), and the cache is used when there is
no network. See docs/guides/cards.md.

Exit code 0: done; 1: some cards failed, or a card differs; 2: nothing was done.
"""

from __future__ import annotations

import argparse
import json
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from picluster.cards.builtin_recipes import recipes
from picluster.cards.cache_metadata import Kept
from picluster.cards.catalogue import Release
from picluster.cards.commands.card_commands import CARD_ACTIONS, CardAction
from picluster.cards.commands.image_options import add_image, add_list, choose, fetching, meant, watched
from picluster.cards.flashing.fetch import Fetch, Fetched, content_digest
from picluster.cards.partition_table import SECTOR, boot_partition
from picluster.cards.recipe import Recipe
from picluster.cards.system.decompression import examine
from picluster.core.console.dialogue import show_message
from picluster.core.model.readable_sizes import size
from picluster.errors import ImageError

KEY_CELLS = 17


def add_arguments(parser: argparse.ArgumentParser) -> None:
    actions = parser.add_subparsers(dest="do", required=True, metavar="|".join(ACTIONS))
    for name, action in ACTIONS.items():
        one = actions.add_parser(name, help=action.help)
        action.add_arguments(one)
        one.add_argument("--json", action="store_true", help="print the answer as JSON")


def run(arguments: argparse.Namespace) -> int:
    return ACTIONS[arguments.do].run(arguments)


# ── fetch ───────────────────────────────────────────────────────────────────────────────────────────────────────────────


def fetch(arguments: argparse.Namespace) -> int:
    if isinstance(what := meant(arguments.image), Path):
        show(arguments, looked_at(what), "{path}: complete; {content} of content, SHA-256 {content_sha256}")
        return 0
    fetched = choose(arguments.image, arguments.source).fetched
    assert fetched is not None, "a recipe is fetched"
    how = "downloaded; file and content match the list" if fetched.anew else "it was already downloaded, and was checked"
    show(arguments, account(fetched), f"{{path}}: {what.title}, of {{date}}; {how}")
    return 0


def looked_at(path: Path) -> dict[str, Any]:
    """Read the user's own file to its end. Raises ImageError if it is damaged, or no image for a Pi."""
    container = examine(path)
    with container.open() as stream:
        boot_partition(stream.read(SECTOR))
    with watched() as watcher:
        digest, length = content_digest(container, path.name, watcher.hear, None)
    return {"path": str(path), "format": container.format.value, "content_size": length, "content_sha256": digest}


def account(fetched: Fetched) -> dict[str, Any]:
    return {"path": str(fetched.image.path), **kept_words(fetched.kept), "anew": fetched.anew}


def show(arguments: argparse.Namespace, answer: Mapping[str, Any], sentence: str) -> None:
    if arguments.json:
        print(json.dumps(answer, indent=2))
    else:
        print(sentence.format(**answer, content=size(answer["content_size"])))


# ── list ────────────────────────────────────────────────────────────────────────────────────────────────────────────────


def show_list(arguments: argparse.Namespace) -> int:
    with fetching(arguments.source) as fetch:
        rows = [row(recipe, fetch) for recipe in recipes()]
    if fetch.unreached:
        show_message(fetch.unreached)
    if arguments.json:
        print(json.dumps({"list": arguments.source, "unreached": fetch.unreached or None, "images": rows}, indent=2))
    else:
        print("\n".join(line for image_row in rows for line in lines(image_row)))
    return 0


def row(recipe: Recipe, fetch: Fetch) -> dict[str, Any]:
    """What `list` shows of a recipe."""
    newest, why = None, None
    try:
        newest = release_words(fetch.newest(recipe))
    except ImageError as error:
        why = str(error)
    return {
        "recipe": recipe.key,
        "title": recipe.title,
        "mechanism": recipe.mechanism.value,
        "architecture": recipe.architecture,
        "boards": recipe.boards,
        "newest": newest,
        "why": why,
        "here": [kept_words(kept) for kept in fetch.cache.all_kept() if kept.recipe == recipe.key],
    }


def release_words(release: Release) -> dict[str, Any]:
    data = {name: getattr(release, name) for name in ("url", "size", "sha256", "content_size", "content_sha256")}
    return {"file": release.file_name, "date": release.date.isoformat(), **data}


def kept_words(kept: Kept) -> dict[str, Any]:
    data = {name: getattr(kept, name) for name in ("recipe", "size", "sha256", "content_size", "content_sha256")}
    return {"file": kept.name, "date": kept.date.isoformat(), **data}


def lines(row: Mapping[str, Any]) -> list[str]:
    """A recipe in two lines: its title, then its boards and images."""
    newest, here = row["newest"], row["here"]
    text = f"newest of {newest['date']}, {size(newest['size'])}" if newest else "newest: not known"
    dates = [cached["date"] for cached in here]
    if newest and newest["file"] in [cached["file"] for cached in here]:
        held = "it is here"
    else:
        held = f"here: {' and '.join(f'that of {date}' for date in dates) or 'none'}"
    return [
        f"{row['recipe']:<{KEY_CELLS}}{row['title']}",
        f"{'':<{KEY_CELLS}}for {', '.join(row['boards'])} · {text} · {held}",
    ]


ACTIONS: Mapping[str, CardAction] = {
    "list": CardAction("show the recipes, their newest releases, and the images here", add_list, show_list),
    "fetch": CardAction("download and check an image, or check a file", add_image, fetch),
    **CARD_ACTIONS,
}
