"""Warns of nodes on which Debian's Slurm or Open MPI cannot work."""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from picluster.core.model.inventory import Inventory
from picluster.provision.facts import Facts
from picluster.provision.node_context import list_planned_services

DAEMONS = {"slurmd", "slurmctld"}
OPEN_MPI = "openmpi-bin"


def is_unavailable(package: str, facts: Facts) -> bool:
    """Tell whether the package is Open MPI and the node's system lacks it.

    Open MPI 5, which Debian has since release 13, does not run on 32-bit processors.
    """
    return package == OPEN_MPI and facts.architecture == "armhf" and facts.release not in ("bullseye", "bookworm", "noble")


def list_slurm_warnings(inventory: Inventory, name: str, facts: Mapping[str, Facts]) -> Iterator[str]:
    """Yield warnings for the named node's plan if it gets no Open MPI, or its Slurm cannot talk to that of other nodes.

    `facts` are those of all nodes that answered.
    """
    packages = {
        node.name: {package for service in list_planned_services(inventory, node) for package in service.packages}
        for node in inventory.nodes
        if node.name in facts
    }
    if OPEN_MPI in packages[name] and is_unavailable(OPEN_MPI, facts[name]):
        yield "its 32-bit system has no Open MPI, so Slurm is installed without it. For MPI, flash a 64-bit system"
    releases = {node: facts[node].release for node, node_packages in packages.items() if node_packages & DAEMONS}
    if name in releases and {"bookworm", "trixie"} <= set(releases.values()) and releases[name] == "bookworm":
        newer_nodes = ", ".join(node for node, release in releases.items() if release == "trixie")
        problem = f"Slurm will not work between it and {newer_nodes} because Debian 12 and 13 ship incompatible versions"
        yield f"{problem}. Flash all cards with the same release"
