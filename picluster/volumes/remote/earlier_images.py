"""The images that services had before, on any node. A new card would not know that one of them is a step back.

Each is a part of a version, `SERVICE DIGEST image` (`picluster.provision.versions`).
"""

from __future__ import annotations

import json
from collections.abc import Iterable, Mapping
from contextlib import suppress

from picluster.provision.remote.manifest import ensure_state_directory
from picluster.provision.remote.node import STATE, Node
from picluster.provision.remote.steps.files import put_file

STAMP = "earlier-images"


def list_earlier_images(node: Node) -> list[str]:
    """Return the images that services had before, as far as this node's stamps record them, sorted."""
    images = set(node.read_text(f"{STATE}/stamps/{STAMP}").splitlines())
    for stamp in node.state_path("stamps").glob("version-*"):
        with suppress(ValueError, LookupError, TypeError):  # `up` writes a damaged one again
            images.update(part for part in json.loads(stamp.read_bytes())["earlier"] if part.endswith(" image"))
    return sorted(images)


def record_earlier_images(node: Node, parts: Iterable[str]) -> None:
    """Add the images named in `parts` to this node's record of the images that services had before. The file is written only
    if that changes it."""
    before = list_earlier_images(node)
    if (images := sorted({*before, *parts})) != before:
        put_file(ensure_state_directory(node, "stamps") / STAMP, "\n".join(images).encode(), 0o600)


def inherit_earlier_images(node: Node, renamed: Mapping[str, str]) -> None:
    """Record all images that renamed services have had as earlier images of their new names. `renamed` maps each old name to
    the new one."""
    parts = list_earlier_images(node)
    for old_name in renamed:
        with suppress(ValueError, LookupError, TypeError):
            parts += json.loads(node.read_text(f"{STATE}/stamps/version-{old_name}"))["parts"]
    images = (part.split(" ", 1) for part in parts if part.endswith(" image"))
    record_earlier_images(node, [f"{renamed[name]} {rest}" for name, rest in images if name in renamed])
