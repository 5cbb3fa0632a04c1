"""A `picluster.core.interfaces.TcpClients` for agents whose addresses are not in a kernel."""

from __future__ import annotations

from collections.abc import Collection, Mapping

from picluster.core.model.inventory import FloatingAddress
from picluster.core.model.messages import TcpClient


class NoClients:
    def list_connections(self, addresses: Collection[FloatingAddress]) -> Mapping[str, Collection[TcpClient]]:
        """Return an empty list of clients for each address."""
        return {floating.name: () for floating in addresses}

    def tickle(self, floating: FloatingAddress, client: TcpClient) -> None:
        """Do nothing, since there are no connections to reset."""

    def keep_waiting(self, floating: FloatingAddress, service: str, ports: Collection[int]) -> None:
        """Do nothing, since there are no connections to hold back."""

    def let_in(self, service: str) -> None:
        """Do nothing, since no connections were held back."""

    def close(self) -> None:
        """Do nothing, since nothing is open."""
