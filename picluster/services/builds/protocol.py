"""What the controller and the program on the building node tell each other.

The program reads one order, a line of JSON, and then the bytes that the order announces. It answers with lines of JSON, each
with a `kind`:

    survey      "file" for each file of its copy of the context, "stored" for each layer and image, then "survey"
    build       "output" and "alive" while Podman runs; then "blob" followed by "data" for the configuration and each layer
                that the controller lacks, and "built"
    any         "failed", with a `Trouble` and a text
"""

from __future__ import annotations

import enum
import hashlib
import json
from typing import NamedTuple

from picluster.core.node_stores import BUILD_CACHE

WORKSHOP = BUILD_CACHE
MEMORY_RESERVE_BYTES = 100_000_000
"""A build is ended when the node has less memory available."""
EMPTY_CONTEXT = "picluster-empty"
"""The name of an empty folder that a Dockerfile may copy from."""
DECOY = "/picluster-mount"
"""Precedes the target of each mount in a Dockerfile: see `picluster.services.builds.system.mount_targets`."""


def name_context(image: str) -> str:
    """Return the name of the folder with the node's copy of this image's source."""
    return hashlib.sha256(image.encode()).hexdigest()[:16]


class Trouble(enum.Enum):
    BUSY = "busy"
    MEMORY = "memory"
    ROOM = "room"
    PODMAN = "podman"
    """Podman has failed, as a rule at an instruction of the Dockerfile."""
    NODE = "node"
    """Anything else, which the text explains."""


class BuildError(Exception):
    def __init__(self, trouble: Trouble, text: str = "") -> None:
        super().__init__(text)
        self.trouble = trouble


class ContextEntry(NamedTuple):
    """A file, link or folder of the context. A folder has neither a digest nor a target."""

    path: str
    mode: int
    digest: str = ""
    target: str = ""


class BaseImage(NamedTuple):
    name: str
    """Its name in the Dockerfile that Podman gets."""
    number: str
    manifest: str


class SurveyOrder(NamedTuple):
    image: str


class BuildOrder(NamedTuple):
    image: str
    dockerfile: str
    mount_program: str
    """The text of `picluster.services.builds.system.mount_targets`."""
    options: list[str]
    """Those of `podman build` that come from the Compose file."""
    bases: list[BaseImage]
    entries: list[ContextEntry]
    secrets: list[tuple[str, int]]
    """The name and size of each. Their bytes come first, then those of `blobs`, then those of `files`."""
    blobs: list[tuple[str, int]]
    """The digest and size of each part of the base images that the node lacks."""
    files: list[tuple[str, int]]
    """The path and size of each file that the node lacks."""
    known_layers: list[str]
    """The digests of the uncompressed layers that the controller has."""
    spare_bytes: int
    """The room that has to stay free on the card."""


def parse_order(line: bytes) -> SurveyOrder | BuildOrder:
    """The line has the name of the order's class, and its fields."""
    name, fields = json.loads(line)
    if name == SurveyOrder.__name__:
        return SurveyOrder(*fields)
    order = BuildOrder(*fields)
    return order._replace(
        bases=[BaseImage(*base) for base in order.bases], entries=[ContextEntry(*entry) for entry in order.entries]
    )
