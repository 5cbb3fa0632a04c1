"""Decides whether the rules of Podman or of a service are gone, and how a service's file is loaded again."""

from __future__ import annotations

import re
from typing import NamedTuple

FAILED = "failed"
UNKNOWN = "unknown"
"""Results of a reload. After the second, Podman's rules were still not found, so it has another kind of firewall here."""
CONTAINER_FORMAT = (
    '{{if and .State.Running (eq .HostConfig.NetworkMode "bridge")}}'
    "{{.Name}} {{.State.Pid}} {{len .HostConfig.PortBindings}} {{.NetworkSettings.IPAddress}}{{end}}"
)
"""For `podman container inspect`."""
BRIDGE_RULE = r"saddr 10\.88\.0\.0/16 jump nv_|POSTROUTING -s 10\.88\..* -j (NETAVARK|CNI)-"
PORT_RULE = r"jump NETAVARK-HOSTPORT-DNAT|PREROUTING .*-HOSTPORT-DNAT"
TABLE = r"(?m)^(table [a-z0-9]+ [^ {\n]+) *\{"
FLUSH = r"(?m)^[^\S\n]*flush ruleset[a-z0-9 ]*"


class Container(NamedTuple):
    """A running container on Podman's bridge."""

    name: str
    pid: str
    has_ports: bool
    address: str
    """Empty after a reload that has failed."""


def parse_containers(output: str) -> list[Container]:
    """`output` has the form of `CONTAINER_FORMAT`."""
    rows = (line.split() for line in output.splitlines())
    return [Container(row[0], row[1], row[2:3] != ["0"], "".join(row[3:4])) for row in rows if len(row) > 1]


def has_podman_rules(container: Container, rules: str) -> bool:
    """`rules` is the listing of Podman's table in nft, and of the table `nat` in iptables."""
    if not re.search(BRIDGE_RULE, rules):
        return False
    return not container.has_ports or (f" {container.address}:" in rules and bool(re.search(PORT_RULE, rules)))


def needs_reload(container: Container, note: str, rules: str) -> bool:
    """`note` has the process and the result of the last reload under this name, if that was no success."""
    if note in (f"{container.pid} {FAILED}", f"{container.pid} {UNKNOWN}"):
        return note.endswith(FAILED)
    return container.address.startswith("10.88.") and not has_podman_rules(container, rules)


def lacks_table(file_text: str, tables: str) -> bool:
    """Tell whether a table that this file of nft defines is missing in the output of `nft list tables`."""
    return not set(re.findall(TABLE, file_text)) <= set(tables.splitlines())


def confine_flush(file_text: str) -> str | None:
    """Return a version of the file that removes only its own tables, or None if it does not flush all rules.

    Otherwise two such files would take turns forever.
    """
    rest, count = re.subn(FLUSH, "", file_text)
    return "".join(f"add {table}\ndelete {table}\n" for table in re.findall(TABLE, file_text)) + rest if count else None
