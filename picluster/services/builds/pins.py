"""What a built image was made from. The list of images has it beside the pin:

    "localhost/shop-web:built": "sha256:…"
    "localhost/shop-web:built source": "…"
    "localhost/shop-web:built bases": "docker.io/library/python:3.13@sha256:…"

The image's manifest has it too, for a rollback and for other computers. Its configuration has not: a build whose result is
the same keeps the image's ID, and restarts nothing.
"""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from dataclasses import field
from datetime import UTC, datetime

from picluster.core.frozen import frozen_dataclass
from picluster.services.containers.image import MANIFEST_TYPES

SOURCE = " source"
BASES = " bases"
NEWER_BASES = " newer bases"
"""`picluster update` writes it, and the next build takes it away."""
UNKNOWN_SOURCE = "unknown"
"""Stands for the digest of a source that this computer has never seen."""
ANNOTATION = "picluster."

Descriptor = Mapping[str, object]
"""The media type, digest and size of a part of an image (opencontainers/image-spec, descriptor.md)."""


@frozen_dataclass
class Origin:
    source: str = UNKNOWN_SOURCE
    """The digest of the build's input."""
    bases: Mapping[str, str] = field(default_factory=dict)
    """The digest that the tag of each base image had."""
    generation: str = ""
    """Changes with each build without the cache. Later builds use only the cached steps of their generation."""


def parse_bases(text: str) -> dict[str, str]:
    return dict(word.partition("@")[::2] for word in text.split())


def format_bases(bases: Mapping[str, str]) -> str:
    return " ".join(f"{reference}@{digest}" for reference, digest in sorted(bases.items()))


def read_wanted_bases(notes: Mapping[str, str], image: str) -> dict[str, str]:
    """Return the digests of the base images for the next build."""
    return parse_bases(notes.get(image + NEWER_BASES) or notes.get(image + BASES, ""))


def record_origin(notes: Mapping[str, str], image: str, origin: Origin) -> dict[str, str]:
    """Return a copy of the notes that say this about the pinned image."""
    others = {key: value for key, value in notes.items() if key not in (image + BASES, image + NEWER_BASES)}
    return others | {image + SOURCE: origin.source} | ({image + BASES: format_bases(origin.bases)} if origin.bases else {})


def read_origin(manifest: bytes) -> Origin:
    annotations = json.loads(manifest).get("annotations") or {}
    source = annotations.get(f"{ANNOTATION}source", UNKNOWN_SOURCE)
    bases = parse_bases(annotations.get(f"{ANNOTATION}bases", ""))
    return Origin(source, bases, annotations.get(f"{ANNOTATION}generation", ""))


def format_manifest(configuration: Descriptor, layers: Sequence[Descriptor], origin: Origin, now_s: float) -> bytes:
    """The time makes each build a new version. An edit that takes an earlier one back is no rollback."""
    annotations = {
        "org.opencontainers.image.created": datetime.fromtimestamp(now_s, UTC).isoformat(),
        f"{ANNOTATION}source": origin.source,
        f"{ANNOTATION}bases": format_bases(origin.bases),
        f"{ANNOTATION}generation": origin.generation,
    }
    manifest = {"schemaVersion": 2, "mediaType": MANIFEST_TYPES[0], "config": configuration, "layers": layers}
    return json.dumps({**manifest, "annotations": annotations}).encode()


def map_layers(manifest: bytes, configuration: bytes) -> dict[str, Descriptor]:
    """Return the descriptors of an image's layers for `format_manifest`, by the digests of their uncompressed content."""
    contents = json.loads(configuration)["rootfs"]["diff_ids"] or ()
    descriptors: dict[str, Descriptor] = {}
    for content, layer in zip(contents, json.loads(manifest)["layers"], strict=False):
        packing = next((f"+{name}" for name in ("gzip", "zstd") if layer["mediaType"].endswith(name)), "")
        media_type = f"application/vnd.oci.image.layer.v1.tar{packing}"
        descriptors[content] = {"mediaType": media_type, "digest": layer["digest"], "size": layer["size"]}
    return descriptors
