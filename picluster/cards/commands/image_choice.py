"""Chooses the system image for a command, fetches it, and shows the progress.

A name means the recipe of that name, otherwise a file: an image, compressed or not, or the user's own recipe (`mine.toml`).
"""

from __future__ import annotations

import os
import sys
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path

from picluster.cards.builtin_recipes import load_image_recipes
from picluster.cards.catalogue import check_address, is_plain_http
from picluster.cards.first_boot_kind import Mechanism, detect_mechanism
from picluster.cards.flashing.card_progress import Gauge, Progress
from picluster.cards.flashing.fetch import DOWNLOADING, FetchedImage, ImageFetcher
from picluster.cards.flashing.stream import Image
from picluster.cards.recipe import BOARDS, OFFICIAL_LIST_URL, Recipe, parse_recipe
from picluster.cards.system.decompression import examine_image_file
from picluster.cards.system.downloads import Web
from picluster.cards.system.image_cache import ImageCache, cache_directory
from picluster.core.console.dialogue import show_message
from picluster.core.frozen import frozen_dataclass
from picluster.core.model.readable_sizes import format_elapsed_time, format_size, format_transfer_rate
from picluster.core.model.text_encoding import decode
from picluster.core.system.sudo_user import chown_to_sudo_caller
from picluster.errors import ImageError

DEFAULT_IMAGE = "trixie-arm64"
REPORT_S = 10.0
"""The time between two lines of progress without a terminal."""


@frozen_dataclass
class ImageSettings:
    """Which image is written, and how the result is printed."""

    image: str | None = None
    board: str | None = None
    source: str = OFFICIAL_LIST_URL
    """The address of the list of images."""
    in_json: bool = False


@frozen_dataclass
class ChosenImage:
    """An image that is available and readable."""

    image: Image
    confirm: Callable[[Mapping[str, bytes]], Mechanism]
    """Determines the first-boot mechanism from files of the boot partition, and checks it against the recipe, if any."""
    fetched: FetchedImage | None = None
    """The image's entry in the cache, or None for the user's own file."""


def resolve_image_name(name: str) -> Recipe | Path:
    """Return the built-in recipe of that name, else the recipe in that `.toml` file, else the path of that image file.

    Raises ImageError if there is neither a recipe nor a file.
    """
    recipes_by_key = {recipe.key: recipe for recipe in load_image_recipes()}
    if name in recipes_by_key:
        return recipes_by_key[name]
    path = Path(name)
    if not path.exists():
        raise ImageError(f"there is no recipe {name} and no file of that name. Recipes: {', '.join(recipes_by_key)}")
    return parse_recipe(decode(path.read_bytes(), str(path)).text, path.name) if path.suffix == ".toml" else path


def choose_image_name(name: str | None, board: str | None) -> str:
    """Return the image that the user named, or else the default, in its 32-bit edition for a board that needs it.

    Raises ImageError if the named image does not boot on that board.
    """
    if board is None:
        return name or DEFAULT_IMAGE
    bootable_keys = [recipe.key for recipe in load_image_recipes() if board in recipe.boards]
    if name is None:
        return next(key for key in (DEFAULT_IMAGE, DEFAULT_IMAGE.replace("arm64", "armhf")) if key in bootable_keys)
    if isinstance(recipe := resolve_image_name(name), Recipe) and board not in recipe.boards:
        raise ImageError(f"{recipe.title} does not boot on a {BOARDS[board]}. Compatible images: {', '.join(bootable_keys)}")
    return name


def obtain_image(name: str, source: str) -> ChosenImage:
    """Return the image of a recipe, downloaded if it is not in the cache, or that of a local file. Raises ImageError.

    `name` is a recipe's key or a path, and `source` is the URL of the list of images.
    """
    recipe_or_file = resolve_image_name(name)
    if isinstance(recipe_or_file, Path):
        return ChosenImage(Image(examine_image_file(recipe_or_file)), detect_mechanism)
    with open_image_fetcher(source) as fetcher:
        fetched = fetcher.fetch(recipe_or_file)
    return ChosenImage(fetched.image, recipe_or_file.confirm_mechanism, fetched)


@contextmanager
def open_image_fetcher(source: str) -> Iterator[ImageFetcher]:
    """Yield a downloader for the list of images at `source`, which uses the cache and shows its progress.

    Plain http is used only if `source` is such an address. Under sudo, the cache is given back to the user afterwards.
    """
    check_address(source, plain=True)
    cache = ImageCache(cache_directory())
    try:
        with show_transfer_progress() as watcher:
            yield ImageFetcher(
                Web(plain=is_plain_http(source)),
                cache,
                examine_image_file,
                watcher.show_progress,
                watcher.print_message,
                source,
            )
    finally:
        chown_to_sudo_caller(cache.directory)


# ── progress ────────────────────────────────────────────────────────────────────────────────────────────────────────────


@contextmanager
def show_transfer_progress() -> Iterator[TransferLog]:
    """Yield a display of progress: a live line on a terminal, otherwise plain lines. After Ctrl-C, report what was
    saved."""
    on_terminal = sys.stderr is not None and sys.stderr.isatty() and os.environ.get("TERM") != "dumb"
    watcher = LiveLine() if on_terminal else TransferLog()
    try:
        yield watcher
    except KeyboardInterrupt:
        watcher.stop_drawing()
        watcher.report_interruption()
        raise
    finally:
        watcher.stop_drawing()


class TransferLog:
    """Prints a line when a stage begins, then its progress from time to time."""

    def __init__(self) -> None:
        self.gauge = Gauge()
        self._stage = ("", "")
        self._printed_s = 0.0

    def show_progress(self, progress: Progress) -> None:
        """Take a report of progress, and print a line if a new stage has begun or the last line is ten seconds old."""
        self.gauge.update(progress)
        stage = (progress.name, progress.doing)
        if stage != self._stage:
            self._stage = stage
            self._printed_s = time.monotonic()
            show_message(f"{progress.name}: {progress.doing}{f', {format_size(progress.of)}' if progress.of else ''}")
        elif time.monotonic() - self._printed_s >= REPORT_S:
            self._printed_s = time.monotonic()
            show_message(f"{progress.name}: {self._describe_progress()}")

    def print_message(self, sentence: str) -> None:
        show_message(sentence)

    def stop_drawing(self) -> None:
        """End a live display, since other output follows. Plain lines need nothing for that."""

    def report_interruption(self) -> None:
        """Tell the user after Ctrl-C how much of the download is kept, and how to continue."""
        last = self.gauge.last
        if last.doing == DOWNLOADING:
            show_message(
                f"\ninterrupted; {format_size(last.done)} of {format_size(last.of or 0)} downloaded; run the command "
                "again to resume"
            )
        elif last.doing:
            show_message(f"\ninterrupted while {last.doing}; the downloaded file is kept; run the command again to check it")

    def _describe_progress(self) -> str:
        """Return the percentage or amount that is done, the rate and the remaining time, as text."""
        last = self.gauge.last
        left_s = self.gauge.left_s
        amount = f"{min(100, 100 * last.done // last.of)} %" if last.of else format_size(last.done)
        return ", ".join(
            [
                amount,
                format_transfer_rate(self.gauge.rate),
                *([] if left_s is None else [f"{format_elapsed_time(left_s)} left"]),
            ]
        )


class LiveLine(TransferLog):
    """Shows the progress on one line of a terminal, which is redrawn."""

    def __init__(self) -> None:
        from picluster.cards.commands.progress_bar import TransferView  # noqa: PLC0415  loaded only for a terminal

        super().__init__()
        self._view = TransferView(self.gauge)

    def show_progress(self, progress: Progress) -> None:
        self.gauge.update(progress)
        self._view.draw()

    def print_message(self, sentence: str) -> None:
        self._view.erase()
        show_message(sentence)

    def stop_drawing(self) -> None:
        """End the live line, since other output follows."""
        self._view.erase()
