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
        """Return the arguments of `picluster volumes accept` or `start-empty` on the node."""
        return ("volumes", self.how, self.volume)

    def read(self, reply: Reply) -> None:
        """Raise ProvisionError with the command's output if it has failed."""
        if reply.code:
            raise ProvisionError(" ".join(reply.lines) or reply.problem)


class RelayVolumesCommand(SoftwareRequest[Reply]):
    """Run the owner's `picluster volumes` on a node. Its output is shown as it is; without an action, that is the list."""

    action: str = ""
    volume: str = ""
    as_json: bool = False

    def arguments(self) -> tuple[str, ...]:
        arguments = ("volumes", self.action, self.volume) if self.action else ("volumes",)
        return (*arguments, "--json") if self.as_json else arguments

    def only_reads(self) -> bool:
        """Return whether the command only lists the volumes."""
        return not self.action

    def read(self, reply: Reply) -> Reply:
        """Return the node's reply unchanged, even if the command has failed."""
        return reply
