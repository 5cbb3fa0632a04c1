"""What the controller asks a node about its copies of volumes."""

from __future__ import annotations

from typing import Literal

from picluster.errors import ProvisionError
from picluster.provision.nodes.requests import Reply, SoftwareRequest


class GiveUpNewerData(SoftwareRequest[None]):
    """Let the holder of a volume's address go on with its own copy, or with an empty volume."""

    timeout_s = 60.0
    how: Literal["accept", "start-empty"]
    volume: str

    def arguments(self) -> tuple[str, ...]:
        return ("volumes", self.how, self.volume)

    def read(self, reply: Reply) -> None:
        if reply.code:
            raise ProvisionError(" ".join(reply.lines) or reply.problem)
