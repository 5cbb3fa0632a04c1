"""Checks whether databases lie on a folder that the cluster shares by SMB or NFS."""

from __future__ import annotations

from collections.abc import Iterator

from picluster.monitoring.doctor.evidence import Evidence, list_shared_folders
from picluster.monitoring.doctor.findings import Finding, good, warning

FIX = "Move it to a volume ([volumes.NAME] in the inventory) on the local disk of the Pi that runs the service"


def check_shared_databases(evidence: Evidence) -> Iterator[Finding]:
    """Yield a warning if SQLite databases lie on the shared folder, as the node with its data reports, or a good
    finding."""
    paths_by_node = {examined.node: examined.signs.databases for examined in evidence.patients if examined.signs.databases}
    for node, paths in paths_by_node.items():
        yield warning(f"SQLite databases are on the shared folder: {', '.join(paths)}", FIX, about=node)
    if not paths_by_node and evidence.inventory is not None and list_shared_folders(evidence.inventory):
        yield good("no SQLite database was found on the shared folder")
