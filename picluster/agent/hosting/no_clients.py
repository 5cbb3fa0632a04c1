"""A `picluster.core.ports.TcpClients` for agents whose addresses are not in a kernel."""

from __future__ import annotations

from collections.abc import Collection, Mapping

from picluster.core.model.inventory import FloatingAddress
from picluster.core.model.messages import TcpClient


class NoClients:
    def connected(self, addresses: Collection[FloatingAddress]) -> Mapping[str, Collection[TcpClient]]:
        return {floating.name: () for floating in addresses}

    def tickle(self, floating: FloatingAddress, client: TcpClient) -> None: ...

    def keep_waiting(self, floating: FloatingAddress, service: str, ports: Collection[int]) -> None: ...

    def let_in(self, service: str) -> None: ...

    def close(self) -> None: ...
