"""The runtime's own files on a node. All in /run outlast an upgrade, so their names and formats are those of 0.8.0."""

PYTHON = "/opt/picluster/bin/python3"
"""picluster's full installation. Only rare steps need it, and no stop depends on it."""
PERMITS = "/run/picluster-executor/leases"
NOTES = "/run/picluster-notes"
CONTAINER_MARK = "/run/picluster-container.{}"
"""Exists while Podman may have the container, and is empty until its stop is requested."""
CONMON_PID = "/run/picluster-conmon.{}"
HEALTH = "/run/picluster-health.{}"
LINKS_STATE = "/run/picluster-links"
"""For each service: the .pid and the .hosts of its name server, the links that are .applied, the .network with its tunnel,
and how the node's packet rules know its packets .on-node."""
