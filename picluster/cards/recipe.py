"""A recipe for an image: `images/KEY.toml`, with the image's address in the list, its mechanism, and the models that it
fits.

    title = "Raspberry Pi OS Lite, trixie, 64 bit"
    mechanism = "cloudinit-rpi"       # `init_format` in the official list
    architecture = "arm64"            # Debian's name: arm64 or armhf
    boards = ["pi3", "pi4", "pi5"]    # which models boot it: names from `BOARDS`
    listed_as = "https://…/images/*/*-raspios-trixie-arm64-lite.img.xz"    # its address in the list; * matches anything
    since = "2025-12-01"              # older releases are ignored; optional

The list is at `OFFICIAL_LIST_URL`. Its titles change with each release of Debian, while the addresses name family, suite and
architecture: so recipes match addresses.
"""

from __future__ import annotations

import datetime
import fnmatch
import tomllib
from collections.abc import Mapping
from typing import Any

from picluster.cards.first_boot_kind import Mechanism, describe_boot_files, detect_mechanism
from picluster.core.frozen import frozen_dataclass
from picluster.errors import ImageError

OFFICIAL_LIST_URL = "https://downloads.raspberrypi.com/os_list_imagingutility_v4.json"
"""The official list of images, which Raspberry Pi Imager uses."""
BOARDS: Mapping[str, str] = {
    "pi0": "Raspberry Pi Zero and Zero W",
    "pi1": "Raspberry Pi 1 (A, A+, B, B+)",
    "pi2": "Raspberry Pi 2 B",
    "pi02w": "Raspberry Pi Zero 2 W",
    "pi3": "Raspberry Pi 3 (A+, B, B+)",
    "pi4": "Raspberry Pi 4 B and 400",
    "pi5": "Raspberry Pi 5 and 500",
}
"""Models as recipes name them, and their product names."""
ARCHITECTURES = ("arm64", "armhf")
REQUIRED = {"title": str, "mechanism": str, "architecture": str, "boards": list, "listed_as": str}
OPTIONAL = {"since": str}


@frozen_dataclass
class Recipe:
    """A supported system image: how to find its releases, how it is customised, and which models boot it."""

    key: str
    """The name of the recipe's file without `.toml`, such as `trixie-arm64`."""
    title: str
    mechanism: Mechanism
    architecture: str
    """Debian's name: `arm64` or `armhf`."""
    boards: tuple[str, ...]
    """Models that boot it: keys of `BOARDS`."""
    listed_as: str
    """Pattern of its address in the official list, with `*` for the parts that change with each release."""
    since: datetime.date | None = None
    """Older releases are ignored."""

    def matches_url(self, url: str) -> bool:
        return fnmatch.fnmatchcase(url, self.listed_as)

    def confirm_mechanism(self, files: Mapping[str, bytes]) -> Mechanism:
        """Return the recipe's first-boot mechanism if these boot files show the same one. Raises ImageError otherwise."""
        detected_mechanism = detect_mechanism(files)
        if detected_mechanism is not self.mechanism:
            raise ImageError(
                f"{self.key} expects an image customised by {self.mechanism.value}, but this one uses "
                f"{detected_mechanism.value} ({describe_boot_files(files)}). "
                "Use the right recipe, or pass the image as a local file"
            )
        return detected_mechanism


def parse_recipe(text: str, source: str) -> Recipe:
    """Read the text of `images/KEY.toml`; `source` is the file's name. Raises ImageError where it is not valid."""
    try:
        table = tomllib.loads(text)
    except ValueError as error:
        raise ImageError(f"{source} is not valid TOML: {error}") from None
    _check_keys(table, source)
    since = table.get("since")
    try:
        mechanism = Mechanism(table["mechanism"])
        oldest = None if since is None else datetime.date.fromisoformat(since)
    except ValueError as error:
        raise ImageError(f"{source}: {error}") from None
    key = source.rpartition("/")[2].removesuffix(".toml")
    boards = tuple(table["boards"])
    return Recipe(key, table["title"], mechanism, table["architecture"], boards, table["listed_as"], oldest)


def _check_keys(table: Mapping[str, Any], source: str) -> None:
    types_by_key = REQUIRED | OPTIONAL
    bad_keys = [key for key in table if key not in types_by_key or type(table[key]) is not types_by_key[key]]
    bad_keys += [key for key in REQUIRED if key not in table]
    if bad_keys:
        raise ImageError(f"{source}: {', '.join(bad_keys)}: unknown, missing, or of the wrong type")
    unknown_boards = [str(board) for board in table["boards"] if board not in BOARDS]
    if unknown_boards or not table["boards"]:
        raise ImageError(f"{source}: boards: {', '.join(unknown_boards) or 'none'}; valid values: {', '.join(BOARDS)}")
    if table["architecture"] not in ARCHITECTURES:
        raise ImageError(f"{source}: architecture: must be one of {', '.join(ARCHITECTURES)}")
