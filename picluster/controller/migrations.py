"""Keeps format 1 of the inventory on the nodes until all of them are upgraded, since 0.9.0 reads no other."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping

from picluster.agent.install.agent import INVENTORY
from picluster.inventory.loader import FORMAT_LINE
from picluster.inventory.migrations import COMMENT
from picluster.provision.facts import Facts
from picluster.provision.node_context import file_text_of
from picluster.provision.software.wheels import is_older
from picluster.services.migrations import convert_to_format_1

FIRST_WITH_FORMAT_2 = "0.10.0"


def fit_to_nodes(content: bytes, facts: Mapping[str, Facts], nodes: Collection[str]) -> bytes:
    """Return the inventory in the format that a plan gives these nodes. `facts` has those that have answered.

    One that has not answered counts as not upgraded while another one still has its apps in format 1.
    """
    versions = (version for one in facts.values() for version in (one.software, one.agent.version if one.agent else ""))
    has_older_node = any(is_older(version, FIRST_WITH_FORMAT_2) for version in versions)
    may_have_older_node = not facts.keys() >= {*nodes} and any(
        COMMENT.search(file_text_of(one, INVENTORY)) for one in facts.values()
    )
    return convert_to_format_1(content) if has_older_node or may_have_older_node else content


def fit_to_installed(content: bytes, installed: Iterable[str]) -> bytes:
    """Return the inventory for nodes that get no software with it: in format 2 only if they all have that already."""
    return content if all(text.startswith(FORMAT_LINE) for text in installed if text) else convert_to_format_1(content)
