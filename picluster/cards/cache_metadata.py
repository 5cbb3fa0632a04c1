"""What is known of an image in the cache: its source, and the result of its check.

Checking an image means decompressing all of it, which takes a minute. So the result is stored beside the file, together with
the file's size and modification time: while these are the same, the file is not checked again.
"""

from __future__ import annotations

import datetime
import json
from dataclasses import asdict
from typing import Any

from picluster.cards.catalogue import DIGEST, Release
from picluster.core.frozen import frozen_dataclass


@frozen_dataclass
class CacheRecord:
    """The record of a cached image whose file and content match the list of images."""

    name: str
    """The file's name."""
    recipe: str
    """The key of the recipe for which it was downloaded."""
    date: datetime.date
    """The release's date."""
    size: int
    """The file's size in bytes."""
    sha256: str
    """The file's digest."""
    content_size: int
    content_sha256: str

    def matches_release(self, release: Release) -> bool:
        """Return whether sizes and digests show that the image is this release, and not another file of the same name."""
        has_same_content = (self.size, self.content_size, self.content_sha256) == (
            release.size,
            release.content_size,
            release.content_sha256,
        )
        return has_same_content and release.sha256 in {None, self.sha256}

    def to_json(self, **extra_fields: int) -> str:
        return json.dumps({**asdict(self), "date": self.date.isoformat(), **extra_fields}, indent=2)

    @classmethod
    def from_json(cls, text: str) -> tuple[CacheRecord, dict[str, Any]]:
        """Parse JSON text. Return the record, and the other keys of the text. Raises ValueError if it is no record."""
        try:
            fields = json.loads(text)
            fields["date"] = datetime.date.fromisoformat(fields["date"])
            record = cls(**{name: fields.pop(name) for name in cls.__match_args__})
        except (KeyError, TypeError, RecursionError) as error:
            raise ValueError("no record of an image") from error
        texts = (record.name, record.recipe)
        numbers = (record.size, record.content_size)
        digests = (record.sha256, record.content_sha256)
        if not (
            all(type(text) is str for text in texts)
            and all(type(number) is int for number in numbers)
            and all(type(digest) is str and DIGEST.fullmatch(digest) for digest in digests)
        ):
            raise ValueError("no record of an image")
        return record, fields
