"""The images that services had before, on any node. A new card would not know that one of them is a step back.

Each is a part of a version, `SERVICE DIGEST image` (`picluster.provision.versions`).
"""

from __future__ import annotations

import json
from collections.abc import Iterable
from contextlib import suppress

from picluster.provision.remote.manifest import private
from picluster.provision.remote.node import STATE, Node
from picluster.provision.remote.steps.files import put_file

STAMP = "earlier-images"


def known(node: Node) -> list[str]:
    found = set(node.text(f"{STATE}/stamps/{STAMP}").splitlines())
    for stamp in node.state("stamps").glob("version-*"):
        with suppress(ValueError, LookupError, TypeError):  # `up` writes a damaged one again
            found.update(part for part in json.loads(stamp.read_bytes())["earlier"] if part.endswith(" image"))
    return sorted(found)


def learn(node: Node, parts: Iterable[str]) -> None:
    before = known(node)
    if (found := sorted({*before, *parts})) != before:
        put_file(private(node, "stamps") / STAMP, "\n".join(found).encode(), 0o600)


def inherit(node: Node, renamed: dict[str, str]) -> None:
    """By old name, the new one of a service. All its images so far count under that."""
    parts = known(node)
    for old in renamed:
        with suppress(ValueError, LookupError, TypeError):
            parts += json.loads(node.text(f"{STATE}/stamps/version-{old}"))["parts"]
    images = (part.split(" ", 1) for part in parts if part.endswith(" image"))
    learn(node, [f"{renamed[name]} {rest}" for name, rest in images if name in renamed])
