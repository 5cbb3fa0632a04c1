"""The list of images that Raspberry Pi Imager shows: its format, and how a recipe finds its releases in it.

A list is a JSON object with an array `os_list`. Each entry in it is one of three things (rpi-imager,
doc/json-schema/os-list-schema.json):

    an image        `url`, `release_date`, `extract_size` and `extract_sha256` (of the content, decompressed),
                    `image_download_size` and perhaps `image_download_sha256` (of the file), `init_format`, `devices`
    a folder        `subitems`: more entries, in the same list
    another list    `subitems_url`: more entries, in a list at another address, often another publisher's

Hundreds of entries belong to other systems, and their mistakes do not matter. So an entry is only read if its address
matches the recipe, and then strictly, since its values decide what is written to cards. Other lists are only downloaded if
the recipe's image is not in the first one.
"""

from __future__ import annotations

import datetime
import json
import re
from collections.abc import Callable, Iterator, Mapping
from typing import Any, NoReturn
from urllib.parse import unquote, urlsplit

from picluster.cards.recipe import Recipe
from picluster.core.frozen import frozen_dataclass
from picluster.errors import ImageError

LARGEST_LIST = 16_000_000
"""Bytes of a list; the official one has some hundred thousand bytes."""
LARGEST_FILE = 1 << 36
"""Bytes of an image, compressed or not: 64 GiB, more than any system for Pis needs."""
MOST_FOLDER_LEVELS = 8
"""Levels of nested folders; the official list has three."""
MOST_LISTS = 40
"""Other lists that are downloaded for one recipe; the official list names about twenty."""
LONGEST_NAME = 200
"""Characters of a title or of a file name."""
DIGEST = re.compile(r"[0-9a-fA-F]{64}")
NAME = re.compile(r"[A-Za-z0-9][A-Za-z0-9._+~-]*")

Entry = Mapping[str, Any]
Download = Callable[[str], bytes]
"""Downloads an address. Raises ImageError."""


@frozen_dataclass
class Release:
    """One image in the list."""

    title: str
    url: str
    date: datetime.date
    content_size: int
    content_sha256: str
    size: int
    """Bytes of the file that is downloaded."""
    sha256: str | None
    """The file's digest; some entries lack it."""
    mechanism: str
    """How its first boot is customised (`init_format`); empty where the list does not say."""

    @property
    def file_name(self) -> str:
        """The name of the image's file in the cache, which is the end of its address."""
        return extract_file_name(self.url)


@frozen_dataclass
class Catalogue:
    """A list that was read: its images, not checked yet, and the addresses of further lists."""

    source: str
    """The address of the list."""
    images: tuple[Entry, ...]
    others: tuple[str, ...]
    """Addresses of further lists."""

    def find_releases(self, recipe: Recipe) -> list[Release]:
        """Return the recipe's releases in this list, the newest first. Raises ImageError if the entry of one is not valid.

        Releases from before the recipe's `since` are left out.
        """
        matching_releases = [
            _parse_release(entry, self.source)
            for entry in self.images
            if recipe.matches_url(_text_or_none(entry.get("url")) or "")
        ]
        recent_releases = [release for release in matching_releases if recipe.since is None or release.date >= recipe.since]
        return sorted(recent_releases, key=lambda release: (release.date, release.url), reverse=True)


def parse_image_list(data: bytes, source: str) -> Catalogue:
    """Parse the JSON list of images that the server at `source` sent. Raises ImageError if it is no such list."""
    if len(data) > LARGEST_LIST:
        raise ImageError(f"{source} is not a list of images: more than {LARGEST_LIST} bytes")
    try:
        content = json.loads(data, parse_constant=_reject_json_constant)
    except (ValueError, RecursionError) as error:
        raise ImageError(f"{source} is not a list of images: expected JSON ({error}). {TRY_LATER}") from None
    entries = content.get("os_list") if isinstance(content, dict) else None
    if not isinstance(entries, list):
        raise ImageError(f"{source} is not a list of images: the array os_list is missing. {TRY_LATER}")
    all_entries = list(_walk_entries(entries, source, 0))
    images = tuple(entry for entry in all_entries if "url" in entry)
    list_addresses = (_text_or_none(entry.get("subitems_url")) for entry in all_entries)
    return Catalogue(source, images, tuple(dict.fromkeys(address for address in list_addresses if address)))


def find_newest_release(recipe: Recipe, source: str, download: Download) -> Release:
    """Download the list at `source`, and return the recipe's newest release in it, or else in the lists that it names.

    Raises ImageError if there is none, or if the list and the recipe name different mechanisms.
    """
    main_list = parse_image_list(download(source), source)
    releases = main_list.find_releases(recipe) or _search_linked_lists(recipe, main_list, download)
    if not releases:
        raise ImageError(
            f"{recipe.key} is not in the list {source}: no URL matches {recipe.listed_as}. "
            "`picluster image list` shows the available images"
        )
    release = releases[0]
    if release.mechanism and release.mechanism != recipe.mechanism.value:
        raise ImageError(
            f"the list says that {release.file_name} is customised by {release.mechanism}, but the recipe {recipe.key} "
            f"expects {recipe.mechanism.value}. A newer picluster may support it"
        )
    return release


def check_address(url: str, *, plain: bool = False) -> str:
    """Return the URL if it is a valid https address, or with `plain` an http one. Raises ImageError otherwise."""
    try:
        parts = urlsplit(url)
        is_well_formed = url.isascii() and url.isprintable() and " " not in url and parts.hostname and parts.port != 0
    except ValueError:
        is_well_formed = None
    if not is_well_formed or parts.username is not None or parts.scheme not in ({"https", "http"} if plain else {"https"}):
        raise ImageError(f"cannot download from {_make_printable(url)}: expected a URL that starts with https://")
    return url


def is_plain_http(address: str) -> bool:
    """Return whether an address uses http. If the user chose such a list, the files that it names may use http as well."""
    return address.startswith("http:")


def extract_file_name(url: str) -> str:
    """Return the last part of a URL's path, which names the file in the cache. Raises ImageError if it is no valid name."""
    name = unquote(urlsplit(url).path.rpartition("/")[2])
    if len(name) > LONGEST_NAME or not NAME.fullmatch(name):
        raise ImageError(f"{_make_printable(url)} does not end with a file name")
    return name


TRY_LATER = "Try again later"


def _search_linked_lists(recipe: Recipe, main_list: Catalogue, download: Download) -> list[Release]:
    """Download the lists that the main one names, and those that they name, until one has the recipe. Return its releases.

    Lists on the image's own server come first. A list that cannot be read is skipped: it belongs to another publisher. The
    result is empty if none has the recipe. The search ends after `MOST_LISTS` lists.
    """
    image_host = urlsplit(recipe.listed_as).hostname
    visited_addresses = {main_list.source}
    pending_lists = [main_list]
    while pending_lists:
        parent_list = pending_lists.pop(0)
        for address in sorted(parent_list.others, key=lambda other: _parse_host(other) != image_host):
            if address in visited_addresses or len(visited_addresses) > MOST_LISTS:
                continue
            try:
                check_address(address, plain=is_plain_http(parent_list.source))
                visited_addresses.add(address)
                catalogue = parse_image_list(download(address), address)
            except ImageError:
                continue
            if releases := catalogue.find_releases(recipe):
                return releases
            pending_lists.append(catalogue)
    return []


def _walk_entries(entries: list[Any], source: str, depth: int) -> Iterator[Entry]:
    """Yield all entries of a list of images, including those in folders. Raises ImageError if they are nested too deeply."""
    if depth > MOST_FOLDER_LEVELS:
        raise ImageError(
            f"{source} is not a list of images: its entries are nested more than {MOST_FOLDER_LEVELS} levels deep"
        )
    for entry in entries:
        if not isinstance(entry, dict):
            continue
        yield entry
        children = entry.get("subitems")
        if isinstance(children, list):
            yield from _walk_entries(children, source, depth + 1)


def _parse_release(entry: Entry, source: str) -> Release:
    """Raises ImageError if a value is not valid. The image may come by plain HTTP only if the list at `source` does."""
    url = check_address(_require_text(entry, "url", source), plain=is_plain_http(source))
    extract_file_name(url)
    digest = _text_or_none(entry.get("image_download_sha256"))
    return Release(
        title=_make_printable(_require_text(entry, "name", source)),
        url=url,
        date=_require_date(entry, source),
        content_size=_require_size(entry, "extract_size", source),
        content_sha256=_require_digest(_require_text(entry, "extract_sha256", source), "extract_sha256", entry, source),
        size=_require_size(entry, "image_download_size", source),
        sha256=_require_digest(digest, "image_download_sha256", entry, source) if digest else None,
        mechanism=_text_or_none(entry.get("init_format")) or "",
    )


def _require_text(entry: Entry, key: str, source: str) -> str:
    text = _text_or_none(entry.get(key))
    return text if text else _raise_invalid_value(entry, key, source)


def _text_or_none(value: object) -> str | None:
    return value if isinstance(value, str) else None


def _require_size(entry: Entry, key: str, source: str) -> int:
    number = entry.get(key)
    if type(number) is not int or not 0 < number <= LARGEST_FILE:
        _raise_invalid_value(entry, key, source)
    return number


def _require_digest(text: str, key: str, entry: Entry, source: str) -> str:
    return text.lower() if DIGEST.fullmatch(text) else _raise_invalid_value(entry, key, source)


def _require_date(entry: Entry, source: str) -> datetime.date:
    try:
        return datetime.date.fromisoformat(_require_text(entry, "release_date", source))
    except ValueError:
        _raise_invalid_value(entry, "release_date", source)


def _raise_invalid_value(entry: Entry, key: str, source: str) -> NoReturn:
    value = _make_printable(repr(entry[key])) if key in entry else "nothing"
    url = _make_printable(str(entry.get("url")))
    raise ImageError(f"the list {source} has an invalid {key} for {url}: {value}. {TRY_LATER}")


def _parse_host(address: str) -> str | None:
    """Return the host name in a URL, or None if it cannot be parsed."""
    try:
        return urlsplit(address).hostname
    except ValueError:
        return None


def _make_printable(text: str) -> str:
    """Return the text shortened, and with `?` for unprintable characters, so that it is safe to print on a terminal."""
    visible = "".join(character if character.isprintable() else "?" for character in text)
    return visible if len(visible) <= LONGEST_NAME else f"{visible[:LONGEST_NAME]}…"


def _reject_json_constant(name: str) -> NoReturn:
    """Raise ValueError for `NaN` and `Infinity`, which the JSON parser would otherwise accept."""
    raise ValueError(f"{name} is not a number")
