"""Whether databases lie on a folder that the cluster shares by SMB or NFS."""

from __future__ import annotations

from collections.abc import Iterator

from picluster.monitoring.doctor.evidence import Evidence, shared_folders
from picluster.monitoring.doctor.findings import Finding, good, warning

MEND = "Move it to a volume of the service that uses it ([volumes.NAME] in the inventory), on the disk of its own Pi"


def databases(evidence: Evidence) -> Iterator[Finding]:
    """As the node reports that has the data at the moment."""
    found = {patient.node: patient.signs.databases for patient in evidence.patients if patient.signs.databases}
    for node, paths in found.items():
        yield warning(f"SQLite databases are on the shared folder: {', '.join(paths)}", MEND, about=node)
    if not found and evidence.inventory is not None and shared_folders(evidence.inventory):
        yield good("no SQLite database was found on the shared folder")
