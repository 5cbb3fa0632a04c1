"""What the controller asks of a node's firewall."""

from __future__ import annotations

from picluster.core.model.inventory import IPAddress
from picluster.provision.nodes.privileges import Rights
from picluster.provision.nodes.requests import CommandRequest
from picluster.services.firewall.install import REMOVE_RULES
from picluster.services.firewall.restrictions import GUESTS, RESTRICTED


class RemovePacketRules(CommandRequest[None]):
    rights = Rights.ROOT

    def command(self) -> str:
        return REMOVE_RULES


class AdmitGuest(CommandRequest[None]):
    """Opens the restricted ports for these addresses, and closes them for earlier guests. The kernel ends it in time."""

    addresses: tuple[IPAddress, ...]
    for_s: int = 3_600
    rights = Rights.ROOT

    def command(self) -> str:
        sets = f"{RESTRICTED.name} {GUESTS}"
        additions = (
            f"add element {sets}{address.version} {{ {address} timeout {self.for_s}s }}" for address in self.addresses
        )
        return f"nft '{'; '.join((f'flush set {sets}4', f'flush set {sets}6', *additions))}'"
