"""Finds the programs that listen at TCP ports."""

from __future__ import annotations

import re
from collections.abc import Sequence

from picluster.provision.remote.node import Node


def list_listeners(node: Node, ports: Sequence[str]) -> list[dict[str, str]]:
    """Return the address, program, unit and Docker container of each listener at these TCP ports, or at `all`, as the fields
    of `ListenerFact`. Docker is asked first, since after a boot it answers only when its containers run."""
    containers = ""
    if node.locate("/run/docker.sock").exists():
        containers = node.commands.ask("docker", "ps", "--format={{.Names}} {{.ID}} {{.Ports}}") or ""
    sockets = node.commands.ask("ss", "-Hltnp") or ""
    listeners = []
    for address, port, program, pid in re.findall(r'(\S+):(\d+) +\S+ +users:\(\("(.*?)",pid=(\d+)', sockets):
        if port in ports or "all" in ports:
            cgroup = node.read_if_possible(f"/proc/{pid}/cgroup")
            rows = (row.split() for row in containers.splitlines() if " " in row)
            names = [row[0] for row in rows if row[1] in cgroup or ("docker" in cgroup and f":{port}->" in "".join(row))]
            unit = "".join(re.findall(r"[^/]+\.service", cgroup)[-1:])
            listeners.append(
                {"address": address, "port": port, "program": program, "unit": unit, "container": "".join(names[:1])}
            )
    return listeners
