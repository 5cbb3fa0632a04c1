"""Finds the programs that listen at TCP ports."""

from __future__ import annotations

import re
from collections.abc import Sequence

from picluster.provision.remote.node import Node


def list_listeners(node: Node, ports: Sequence[str]) -> list[dict[str, str]]:
    """Return the fields of `ListenerFact`. Docker is asked first: after a boot it answers when its containers run."""
    containers = ""
    if node.at("/run/docker.sock").exists():
        containers = node.commands.ask("docker", "ps", "--format={{.Names}} {{.ID}} {{.Ports}}") or ""
    sockets = node.commands.ask("ss", "-Hltnp") or ""
    listeners = []
    for address, port, program, pid in re.findall(r'(\S+):(\d+) +\S+ +users:\(\("(.*?)",pid=(\d+)', sockets):
        if port in ports or "all" in ports:
            group = node.text(f"/proc/{pid}/cgroup")
            rows = (row.split() for row in containers.splitlines() if " " in row)
            names = [row[0] for row in rows if row[1] in group or ("docker" in group and f":{port}->" in "".join(row))]
            unit = "".join(re.findall(r"[^/]+\.service", group)[-1:])
            listeners.append(
                {"address": address, "port": port, "program": program, "unit": unit, "container": "".join(names[:1])}
            )
    return listeners
