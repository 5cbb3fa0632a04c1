"""The commands that stop a service for their own work, such as a restore, and own that stop until they have ended.

    picluster.services.orders.owned_stop      what a command does
    picluster.agent.hosting.owned_orders      how the agents find out that it has ended
    picluster.agent.system.order_file         the lock files by which its processes show that they still run

The rule that keeps data safe needs no other node: a node starts no service while a process has its work lock, and that lock
cannot be taken after the stop has ended there.
"""

from __future__ import annotations

import re

from picluster.core.frozen import frozen_dataclass

LOCKS_FOLDER_NAME = "stops"
"""The folder of the lock files, in the agent's run directory."""
IDENTITY = re.compile(r"[0-9a-f]{1,32}")


@frozen_dataclass
class StopOwner:
    """The run of a command that has given an order, and takes it back at its end."""

    identity: str
    command: str
    """The verb, such as `services run`."""
    who: str
    """Who runs it, as `user@host`."""
    pins_address: bool = False
    """Whether it uses the service's data, so that the address has to stay where it is."""
    then_stopped: bool = False
    """Whether the service was stopped before, and so stays stopped afterwards."""


def name_command_lock(identity: str, service: str) -> str:
    """Return the name of the file that is locked for as long as the command is logged in."""
    return f"{identity}.{service}.command"


def name_work_lock(identity: str, service: str) -> str:
    """Return the name of the file that each process locks while it may change the service's data."""
    return f"{identity}.{service}.work"


def describe_owner(owner: StopOwner) -> str:
    return f"picluster {owner.command} ({owner.who})"


def describe_busy_service(service: str, owner: StopOwner) -> str:
    """Return the refusal of anything else that would start, stop, change or move the service."""
    return f"{service} is in use by {describe_owner(owner)}. Try again when that has ended"
