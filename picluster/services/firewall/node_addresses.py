"""Decides which addresses the packet rules take for those of the other nodes. DHCP may change them at any time."""

from __future__ import annotations

from collections.abc import Iterable
from ipaddress import ip_address

from picluster.core.model.inventory import Role
from picluster.core.model.snapshot import ClusterSnapshot

KEPT_S = 600.0
"""An address counts for so long after a node was heard at it. So a takeover changes no rule, and neither does a reboot."""


class NodeAddresses:
    def __init__(self, now_s: float, earlier: Iterable[str]) -> None:
        """`earlier` are the lines that the last run has written."""
        self._heard_s = dict.fromkeys(earlier, now_s)

    def observe(self, now_s: float, snapshot: ClusterSnapshot, own_name: str) -> str:
        """Return the text of the file `rule_file.NODE_ADDRESSES`. The agent knows an endpoint only by sealed datagrams."""
        for node in snapshot.nodes:
            if node.role is Role.MEMBER and node.name != own_name and node.endpoint and node.heard_s is not None:
                address = ip_address(node.endpoint.rpartition(":")[0].strip("[]").partition("%")[0])
                self._heard_s[address.exploded] = now_s - node.heard_s
        self._heard_s = {address: heard_s for address, heard_s in self._heard_s.items() if now_s < heard_s + KEPT_S}
        return "".join(f"{address}\n" for address in sorted(self._heard_s))
