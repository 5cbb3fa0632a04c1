"""The images that the nightly run has brought, as every node records them, and when a list of images adopts one.

The run cannot edit `home.images.json`. So any copy of that file may pin a tag to an image that the run has replaced since.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress
from dataclasses import replace

from picluster.core.frozen import frozen_dataclass
from picluster.core.model.serialization import from_plain, to_plain
from picluster.provision.versions import PartKind, Version
from picluster.services.updates.versions import compute_part_digest

MOST_OFFERS = 50


@frozen_dataclass
class NightlyImage:
    """What the run has done about one tag."""

    offered: tuple[str, ...] = ()
    """The digests that it has begun to install, the latest first. Each is recorded before its update."""
    running: str = ""
    """The one of them that ran at the last look, if any. This and `earlier` count once no node has the app's version."""
    earlier: tuple[str, ...] = ()
    """The images before that, as digests of a version's parts."""

    def add_offer(self, digest: str) -> NightlyImage:
        return replace(self, offered=tuple(dict.fromkeys((digest, *self.offered)))[:MOST_OFFERS])

    def find_installed(self, version: Version) -> str:
        """Return the digest of the version's image if the run has brought that, or else an empty string."""
        return next((digest for digest in self.offered if compute_part_digest(digest) in version.images), "")


def format_record(record: Mapping[str, NightlyImage]) -> str:
    return json.dumps(to_plain(dict(record)), sort_keys=True)


def merge_records(texts: Iterable[str]) -> dict[str, NightlyImage]:
    """Return what the nodes' stamps say, by reference. A node that was off has fewer offers, and a damaged stamp none."""
    record: dict[str, NightlyImage] = {}
    for text in filter(None, texts):
        with suppress(AttributeError, TypeError, ValueError):
            for reference, fields in json.loads(text).items():
                image = from_plain(NightlyImage, fields)
                if reference not in record or not {*image.offered} <= {*record[reference].offered}:
                    record[reference] = image
    return record


def list_backup_words(record: Mapping[str, NightlyImage]) -> list[str]:
    """Return what backups note of the record, for the day on which no node is left."""
    return ["-".join((image.running, *image.earlier)) for image in record.values() if image.running]


def find_later_pins(pins: Mapping[str, str], words: Iterable[str]) -> dict[str, str]:
    """Return the digests that replace outdated `pins`, according to the words of `list_backup_words`."""
    successors = {earlier: word.split("-")[0] for word in words for earlier in word.split("-")[1:]}
    later = {
        reference: successors.get(compute_part_digest(pin), pin) for reference, pin in pins.items() if " " not in reference
    }
    return {reference: digest for reference, digest in later.items() if digest != pins[reference]}


def choose_pin(pin: str, image: NightlyImage, version: Version | None, fetch_latest: Callable[[], str]) -> str:
    """Return the digest for a tag that the owner's list has pinned to `pin`, which may be empty.

    `version` is the newest that a node has of the tag's app. Over an image of the run, the pin counts only if it is provably
    later: `picluster update` has set it, and the tag still points to it.
    """
    if version is None:
        return image.running if image.running and (not pin or compute_part_digest(pin) in image.earlier) else pin
    installed = image.find_installed(version)
    if installed in ("", pin):
        return pin
    return installed if not pin or is_replaced(pin, version) or fetch_latest() != pin else pin


def is_replaced(pin: str, version: Version) -> bool:
    """Tell whether the app had this image before its present one. One that was rolled back came after it."""
    earlier = [part.digest for part in version.earlier if part.kind is PartKind.IMAGE]
    return compute_part_digest(pin) in earlier and compute_part_digest(pin) not in version.undone_images
