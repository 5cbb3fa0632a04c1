"""Download operating system images, and write SD cards.

    picluster image list                           show the supported images
    picluster image fetch trixie-arm64             download an image in advance
    picluster image flash pi1                      write pi1's card, prompting for the disk
    picluster image flash pi1=sdb pi2=sdc          write two cards at once
    picluster image prepare pi1 --output pi1.img   write an image file for another program to flash
    picluster image verify pi1 sdb                 check that the card in sdb was made for pi1

Images are cached in ~/.cache/picluster/images (or under $XDG_CACHE_HOME), and the cache is used when there is
no network. See docs/guides/cards.md.

Exit code 0: done; 1: some cards could not be written, or verification failed; 2: nothing was done.
"""

from __future__ import annotations

import json
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from picluster.cards.builtin_recipes import load_image_recipes
from picluster.cards.cache_metadata import CacheRecord
from picluster.cards.catalogue import Release
from picluster.cards.commands.card_commands import flash_cards, prepare_images, verify_card
from picluster.cards.commands.card_secrets import ClusterCards
from picluster.cards.commands.disk_choice import DiskSettings
from picluster.cards.commands.image_choice import (
    DEFAULT_IMAGE,
    ImageSettings,
    obtain_image,
    open_image_fetcher,
    resolve_image_name,
    show_transfer_progress,
)
from picluster.cards.flashing.fetch import FetchedImage, ImageFetcher, hash_image_content
from picluster.cards.partition_table import SECTOR, locate_boot_partition
from picluster.cards.recipe import BOARDS, OFFICIAL_LIST_URL, Recipe
from picluster.cards.system.decompression import examine_image_file
from picluster.core.console.command import Command, CommandGroup, Subcommand
from picluster.core.console.dialogue import show_message
from picluster.core.console.options import Completion, JsonOption, flag, option, repeated, required_option, word, words
from picluster.core.console.sudo import restart_as_root
from picluster.core.model.readable_sizes import format_size
from picluster.core.texts.layout import format_table
from picluster.errors import ImageError, RootNeededError
from picluster.inventory.commands.inventory_option import InventoryOption


class ListOptions(JsonOption):
    source: str = option(
        "--from",
        metavar="URL",
        default=OFFICIAL_LIST_URL,
        help="read the list of images from this URL, such as a mirror (default: Raspberry Pi Imager's list)",
    )


class FetchOptions(ListOptions):
    image: str = word(
        "IMAGE",
        default=DEFAULT_IMAGE,
        help=f"the image to download or check: a name ({', '.join(recipe.key for recipe in load_image_recipes())}), "
        "or an .img file, optionally compressed as .xz, .zst, .gz or .zip (default: %(default)s)",
    )


class ImageOptions(InventoryOption, ListOptions):
    image: str | None = option(
        "--image",
        help=f"the operating system to write: a name from picluster image list, or an image file (default: {DEFAULT_IMAGE})",
    )
    board: str | None = option("--board", choices=list(BOARDS), help="choose an image that boots on this model of Pi")

    def image_settings(self) -> ImageSettings:
        return ImageSettings(self.image, self.board, self.source, in_json=self.json)


class PrepareOptions(ImageOptions):
    nodes: tuple[str, ...] = words(
        "NODE",
        required=True,
        completes=Completion.NODES,
        help="the nodes to write image files for; several are prepared in one pass",
    )
    output: Path = required_option(
        "-o",
        "--output",
        parse=Path,
        metavar="FILE",
        help="the image file to write; for several nodes, a directory for the NODE.img files",
    )


class FlashOptions(ImageOptions):
    cards: tuple[str, ...] = words(
        "NODE[=DEVICE]",
        required=True,
        completes=Completion.NODES,
        help="the node and the disk to write, such as pi1=sdb or pi1 sdb; prompts if the disk is omitted",
    )
    yes: bool = flag("-y", "--yes", help="erase the disks without asking; needs --serial")
    serials: tuple[str, ...] = repeated("--serial", help="write only to a disk with this serial number; may be repeated")
    dry_run: bool = flag("--dry-run", help="only show what would be written")
    imager: bool = flag("--imager", help="have Raspberry Pi Imager write the cards (always on Windows and macOS)")
    loop_devices: bool = flag("--loop-devices", help="accept loop devices as cards, for tests")


class VerifyOptions(InventoryOption, JsonOption):
    node: str = word("NODE", completes=Completion.NODES, help="the node that the card should belong to")
    where: str = word("DEVICE|FILE", help="a card that has not booted yet, or an image file")


def run_prepare(options: PrepareOptions) -> int:
    return prepare_images(ClusterCards.load(options.inventory), options.nodes, options.output, options.image_settings())


def run_flash(options: FlashOptions) -> int:
    """Run `picluster image flash`, and return the exit code. It starts again with sudo if only root may write the cards."""
    disk_settings = DiskSettings(
        options.serials, yes=options.yes, dry_run=options.dry_run, imager=options.imager, loop_devices=options.loop_devices
    )
    try:
        return flash_cards(ClusterCards.load(options.inventory), options.cards, options.image_settings(), disk_settings)
    except RootNeededError as error:
        restart_as_root(str(error))


def run_verify(options: VerifyOptions) -> int:
    """Run `picluster image verify`, and return 0 if the card or image file has the node's settings, else 1."""
    return verify_card(ClusterCards.load(options.inventory), options.node, options.where, in_json=options.json)


# ── fetch ───────────────────────────────────────────────────────────────────────────────────────────────────────────────


def run_fetch(options: FetchOptions) -> int:
    if isinstance(recipe_or_file := resolve_image_name(options.image), Path):
        print_image_report(
            check_image_file(recipe_or_file),
            "{path}: complete; {content} of content, SHA-256 {content_sha256}",
            in_json=options.json,
        )
        return 0
    fetched = obtain_image(options.image, options.source).fetched
    assert fetched is not None, "a recipe is fetched"
    outcome = "downloaded; file and content match the list" if fetched.anew else "already downloaded and verified"
    print_image_report(
        fetched_image_to_json(fetched),
        f"{{path}}: {recipe_or_file.title}, released {{date}}; {outcome}",
        in_json=options.json,
    )
    return 0


def check_image_file(path: Path) -> dict[str, Any]:
    """Read the user's own image file to its end, and return its path, format, content size and SHA-256 for JSON.

    Raises ImageError if it is damaged, or is no image for a Pi.
    """
    container = examine_image_file(path)
    with container.open() as stream:
        locate_boot_partition(stream.read(SECTOR))
    with show_transfer_progress() as watcher:
        digest, length = hash_image_content(container, path.name, watcher.show_progress, None)
    return {"path": str(path), "format": container.format.value, "content_size": length, "content_sha256": digest}


def fetched_image_to_json(fetched: FetchedImage) -> dict[str, Any]:
    return {"path": str(fetched.image.path), **cache_record_to_json(fetched.kept), "anew": fetched.anew}


def print_image_report(report: Mapping[str, Any], template: str, *, in_json: bool) -> None:
    """Print the facts about an image as JSON, or as the sentence `template` with the facts filled in.

    The template may use the keys of `report`, and `content` for its formatted `content_size`.
    """
    if in_json:
        print(json.dumps(report, indent=2))
    else:
        print(template.format(**report, content=format_size(report["content_size"])))


# ── list ────────────────────────────────────────────────────────────────────────────────────────────────────────────────


def run_list(options: ListOptions) -> int:
    """Run `picluster image list`: print each recipe with its newest release and its cached images. Return exit code 0."""
    with open_image_fetcher(options.source) as fetcher:
        rows = [build_recipe_row(recipe, fetcher) for recipe in load_image_recipes()]
    if fetcher.unreached:
        show_message(fetcher.unreached)
    if options.json:
        print(json.dumps({"list": options.source, "unreached": fetcher.unreached or None, "images": rows}, indent=2))
    else:
        print("\n".join(format_table(cells for image_row in rows for cells in describe_recipe_row(image_row))))
    return 0


def build_recipe_row(recipe: Recipe, fetcher: ImageFetcher) -> dict[str, Any]:
    newest = None
    failure = None
    try:
        newest = release_to_json(fetcher.find_newest(recipe))
    except ImageError as error:
        failure = str(error)
    return {
        "recipe": recipe.key,
        "title": recipe.title,
        "mechanism": recipe.mechanism.value,
        "architecture": recipe.architecture,
        "boards": recipe.boards,
        "newest": newest,
        "why": failure,
        "here": [cache_record_to_json(record) for record in fetcher.cache.list_records() if record.recipe == recipe.key],
    }


def release_to_json(release: Release) -> dict[str, Any]:
    fields = {name: getattr(release, name) for name in ("url", "size", "sha256", "content_size", "content_sha256")}
    return {"file": release.file_name, "date": release.date.isoformat(), **fields}


def cache_record_to_json(record: CacheRecord) -> dict[str, Any]:
    fields = {name: getattr(record, name) for name in ("recipe", "size", "sha256", "content_size", "content_sha256")}
    return {"file": record.name, "date": record.date.isoformat(), **fields}


def describe_recipe_row(row: Mapping[str, Any]) -> list[tuple[str, str]]:
    """Return a recipe's two rows in `image list`: its title, and then its boards, newest release and cached images."""
    newest = row["newest"]
    cached_images = row["here"]
    newest_text = f"newest: {newest['date']}, {format_size(newest['size'])}" if newest else "newest: unknown"
    dates = [cached["date"] for cached in cached_images]
    if newest and newest["file"] in [cached["file"] for cached in cached_images]:
        cache_text = "cached"
    else:
        cache_text = f"cached: {' and '.join(dates) or 'none'}"
    return [
        (row["recipe"], row["title"]),
        ("", f"for {', '.join(row['boards'])} · {newest_text} · {cache_text}"),
    ]


COMMAND = CommandGroup(
    Subcommand(
        "list",
        "show the supported images, their newest releases and the cache",
        Command(ListOptions, run_list),
        "See docs/guides/cards.md.\n\n"
        "    picluster image list      show each image, the Pi models it supports, and whether it is downloaded",
    ),
    Subcommand(
        "fetch",
        "download and verify an image, or check a file of your own",
        Command(FetchOptions, run_fetch),
        "An interrupted download resumes where it stopped. See docs/guides/cards.md.\n\n"
        "    picluster image fetch trixie-arm64      download the newest release into the cache\n"
        "    picluster image fetch mine.img.xz       check that this file is a complete image",
    ),
    Subcommand(
        "flash",
        "write an SD card for each node",
        Command(FlashOptions, run_flash),
        "Each card gets the operating system and its node's name, login and keys. All data on the card is lost.\n"
        "On Windows and macOS the command guides you through Raspberry Pi Imager. See docs/guides/cards.md.\n\n"
        "    picluster image flash pi1                                     write one card, prompting for the disk\n"
        "    picluster image flash pi1=sdb pi2=sdc --image bookworm-arm64  write two cards at once, with a different OS",
    ),
    Subcommand(
        "prepare",
        "write an image file for each node, for another program to flash",
        Command(PrepareOptions, run_prepare),
        "The files contain secrets, so delete them once the cards are written. See docs/guides/cards.md.\n\n"
        "    picluster image prepare pi1 --output pi1.img      write the image for pi1\n"
        "    picluster image prepare pi1 pi2 --output .        write pi1.img and pi2.img into this directory",
    ),
    Subcommand(
        "verify",
        "check that an image file or a new card belongs to a node",
        Command(VerifyOptions, run_verify),
        "Verify a card before its first boot, because booting changes its files. See docs/guides/cards.md.\n\n"
        "    picluster image verify pi1 sdb          compare the boot files on the card in sdb with those for pi1\n"
        "    picluster image verify pi1 pi1.img      check an image file",
    ),
)
