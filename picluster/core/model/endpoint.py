"""Where datagrams go to and come from."""

from __future__ import annotations

from picluster.core.frozen import frozen_dataclass


@frozen_dataclass
class Endpoint:
    """A host's address in text and a UDP port. IPv6 link-local hosts carry their zone: `fe80::1%eth0`."""

    host: str
    port: int

    def __str__(self) -> str:
        return f"[{self.host}]:{self.port}" if ":" in self.host else f"{self.host}:{self.port}"
