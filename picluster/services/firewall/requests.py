"""What the controller asks of a node's firewall."""

from __future__ import annotations

from picluster.provision.nodes.privileges import Rights
from picluster.provision.nodes.requests import CommandRequest
from picluster.services.firewall.install import REMOVE_RULES


class RemovePacketRules(CommandRequest[None]):
    rights = Rights.ROOT

    def command(self) -> str:
        return REMOVE_RULES
