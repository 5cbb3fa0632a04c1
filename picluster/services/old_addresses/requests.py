"""What the controller asks of a Pi whose address changes."""

from __future__ import annotations

from picluster.provision.nodes.requests import CommandRequest, Reply, SoftwareRequest
from picluster.services.old_addresses.record import PROGRAM


class ChangeOwnAddress(SoftwareRequest[tuple[str, ...]]):
    """An action of `picluster.services.old_addresses.system.program`. The answer has its warnings."""

    program = PROGRAM
    timeout_s = 60.0
    words: tuple[str, ...]

    def arguments(self) -> tuple[str, ...]:
        return self.words

    def read(self, reply: Reply) -> tuple[str, ...]:
        reply.check()
        return reply.lines


class GetLoginAddress(CommandRequest[str]):
    """The answer is the node's address at which this login has arrived."""

    def command(self) -> str:
        return 'echo "$SSH_CONNECTION"'

    def read(self, reply: Reply) -> str:
        reply.check()
        return "".join(" ".join(reply.lines[-1:]).split()[2:3])
