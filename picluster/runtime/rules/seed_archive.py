"""Reads the archive of a seed, which is a part of its container's version.

It is a tar.gz with a small folder under the name `seed`. That of a large folder only names a listing.
"""

from __future__ import annotations

import hashlib
import io
import json
import tarfile
from collections.abc import Mapping
from typing import NamedTuple

from picluster.runtime.places import READ_ONLY_SEED
from picluster.runtime.rules.seed_listing import FOLDER, HEAD_BYTES, LINK, Entry, Listing, is_database_file

TOP = "seed"
STORES = ".picluster-seeds"
"""The folder at the top of a volume that `picluster.runtime.system.mounts.seed_store` describes."""
# The headers of an archive. A header is left out if it is empty.
INNER = "picluster.inner"
LEFT_ALONE = "picluster.own-mounts"
STREAMED = "picluster.streamed"


class SeedArchive(NamedTuple):
    listing_id: str
    listing: Listing | None
    """None if the folder is streamed."""
    contents: Mapping[str, bytes]
    """The files by their SHA-256."""
    own_mounts: tuple[str, ...]


def format_headers(listing: Listing) -> dict[str, str]:
    headers = {
        READ_ONLY_SEED: "yes" * listing.read_only,
        INNER: "yes" * listing.is_inner,
        LEFT_ALONE: json.dumps(listing.own_mounts) if listing.own_mounts else "",
        STREAMED: listing.compute_id() if listing.is_streamed else "",
    }
    return {name: value for name, value in headers.items() if value}


def parse_seed_archive(packed: bytes) -> SeedArchive:
    """Raises EOFError or TarError."""
    entries = {}
    contents = {}
    with tarfile.open(fileobj=io.BytesIO(packed)) as archive:
        headers = archive.pax_headers
        own_mounts = tuple(json.loads(headers.get(LEFT_ALONE, "[]")))
        if STREAMED in headers:
            return SeedArchive(headers[STREAMED], None, {}, own_mounts)
        for member in archive:
            path = member.name.removeprefix(TOP).lstrip("/")
            entry = Entry(FOLDER if member.isdir() else LINK + member.linkname, 0, member.mode, member.uid, member.gid)
            if member.isfile() and (file := archive.extractfile(member)):
                content = file.read()
                is_database = is_database_file(path, content[:HEAD_BYTES])
                entry = entry._replace(
                    content=hashlib.sha256(content).hexdigest(), size=member.size, is_database=is_database
                )
                contents[entry.content] = content
            entries[path] = entry
    listing = Listing(entries, READ_ONLY_SEED in headers, INNER in headers, own_mounts)
    return SeedArchive(listing.compute_id(), listing, contents, own_mounts)
