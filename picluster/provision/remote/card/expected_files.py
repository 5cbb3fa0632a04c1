"""The list of picluster's own files that have a content, by which a lost one is told from one that was removed.

A path is added after its file was written, and taken out before the file is removed or emptied.
"""

from __future__ import annotations

import re
from collections.abc import Collection
from contextlib import suppress

from picluster.provision.remote.card.damage import is_blank
from picluster.provision.remote.manifest import Manifest
from picluster.provision.remote.node import STATE, Node
from picluster.provision.remote.steps.files import put_file

LIST = f"{STATE}/expected-files"
OWN_PLACES = re.compile(rf"/etc/systemd/system/.*|/(etc|usr/local)/.*picluster.*|{STATE}/.*")


def list_expected_files(node: Node) -> set[str]:
    return set(filter(OWN_PLACES.fullmatch, node.read_if_possible(LIST).split("\n")))


def expect_written_files(node: Node, manifest: Manifest) -> None:
    """Add the files that picluster has created in its own places. On a full card, a later run does that."""
    expected = list_expected_files(node)
    created = {entry["name"] for entry in manifest.entries if entry["kind"] == "path" and not entry["before"]}
    files = {path: node.locate(path) for path in created - expected if OWN_PLACES.fullmatch(path)}
    if written := {path for path, file in files.items() if not file.is_symlink() and not is_blank(file)}:
        with suppress(OSError):
            _write_list(node, expected | written)


def forget_files(node: Node, paths: Collection[str]) -> None:
    """If the card is too full for a new list, the list is deleted. The next `up` that changes anything writes it anew."""
    expected = list_expected_files(node)
    if not expected.isdisjoint(paths):
        try:
            _write_list(node, expected.difference(paths))
        except OSError:
            with suppress(OSError):  # then the files cannot be removed either
                node.locate(LIST).unlink()


def _write_list(node: Node, paths: set[str]) -> None:
    put_file(node.locate(LIST), "\n".join(sorted(paths)).encode(), 0o600)
