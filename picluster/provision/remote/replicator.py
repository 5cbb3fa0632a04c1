"""Has the replicator read the inventory again. A restart would interrupt the copies of all volumes."""

from __future__ import annotations

from picluster.provision.remote.agent_status import ask_daemon
from picluster.provision.remote.node import Node

REPLICATOR = "picluster-volumes.service"
SOCKET = "/run/picluster-volumes/replicator.sock"
RELOAD_S = 30.0


def reload_replicator(node: Node) -> None:
    """Ask the replicator to read the inventory again, and restart it unless it confirms. It refuses some edits.
    Raises CommandFailed."""
    if (
        not ask_daemon(node, SOCKET, "reload", RELOAD_S).get("ok")
        and node.locate(f"/etc/systemd/system/{REPLICATOR}").exists()
    ):
        node.commands.run("systemctl", "try-restart", REPLICATOR, most_s=180.0)
