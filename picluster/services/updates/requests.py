"""The requests to a node's program for updates (`picluster.services.updates.system.program`)."""

from collections.abc import Callable, Mapping
from dataclasses import replace
from typing import Any, TypeVar, cast

from picluster.core.frozen import frozen_dataclass
from picluster.core.model.serialization import from_plain
from picluster.errors import ProvisionError
from picluster.inventory.stored import StoredInventory
from picluster.provision.nodes.requests import Reply, SoftwareRequest
from picluster.services.updates.node_paths import PROGRAM
from picluster.services.updates.record import Conclusion, LastUpdate, TrialMessage, TrialOptions, TrialResult

Value = TypeVar("Value")


class UpdateRequest(SoftwareRequest[Value]):
    """A call of the node's program for updates, which answers with a result or an error in JSON."""

    program = PROGRAM

    def read(self, reply: Reply) -> Value:
        """Return the result in the node's reply. Raises ProvisionError if the reply is an error or cannot be read."""
        if reply.result is None or "error" in reply.result:
            raise ProvisionError(reply.result["error"] if reply.result else reply.problem)
        try:
            return self.read_result(reply.result["result"])
        except (KeyError, TypeError, ValueError) as error:
            raise ProvisionError(f"its response cannot be read ({error}). Run picluster upgrade") from error

    def read_result(self, result: Any) -> Value:
        """Convert the JSON result to the request's value. By default it is returned unchanged."""
        return cast("Value", result)


class StageUpdate(UpdateRequest[bool | None]):
    """Record the update that the controller has handed over. The answer is True if the node `follows`."""

    group: str
    follows: bool = False
    """Whether the node concludes the update by itself when the holder has kept it. The previous release does not."""

    def arguments(self) -> tuple[str, ...]:
        return "stage", self.group, *(["follow"] if self.follows else [])


class StageRollback(UpdateRequest[None]):
    """Record an update that takes the last one back."""

    group: str
    id: str
    number: int
    with_data: bool

    def arguments(self) -> tuple[str, ...]:
        return "stage-rollback", self.group, self.id, *(["data"] if self.with_data else []), str(self.number)


class TryUpdate(UpdateRequest[TrialResult]):
    """Start the new version, watch it, and keep or undo it."""

    group: str
    id: str
    options: TrialOptions
    listener: Callable[[TrialMessage], None] | None = None

    def take_event(self, message: Mapping[str, Any]) -> bool:
        if self.listener:
            self.listener(from_plain(TrialMessage, dict(message)))
        return self.listener is not None

    def arguments(self) -> tuple[str, ...]:
        return "try", self.group, *self.options.as_arguments(), f"id={self.id}"

    def read_result(self, result: Any) -> TrialResult:
        return from_plain(TrialResult, result)


class FinishUpdate(UpdateRequest[bool]):
    """End the update as another node's trial has decided. With the answer False, the next start does that."""

    group: str
    id: str
    conclusion: Conclusion

    def arguments(self) -> tuple[str, ...]:
        return "finish", self.group, self.conclusion.value, f"id={self.id}"


class SetContainers(UpdateRequest[None]):
    """Give an app in the node's inventory the containers that it has in `source`."""

    group: str
    app: str
    source: StoredInventory

    def arguments(self) -> tuple[str, ...]:
        return "sections", self.group, self.app, self.source.extract_app(self.app).to_text()


class IsAtWork(UpdateRequest[bool]):
    """Ask whether a unit that is starting has written data or new lines in the last seconds."""

    unit: str
    within_s: float
    paths: tuple[str, ...]

    def arguments(self) -> tuple[str, ...]:
        return "at-work", self.unit, str(self.within_s), *self.paths


class GetLastUpdate(UpdateRequest[LastUpdate | None]):
    """Ask what a rollback of these services would do on the node."""

    group: str
    services: tuple[str, ...]

    def arguments(self) -> tuple[str, ...]:
        return "previous", self.group, *self.services

    def only_reads(self) -> bool:
        return True

    def read_result(self, result: Any) -> LastUpdate | None:
        """Convert the node's JSON to a `LastUpdate`, or to None if the node knows no earlier version."""
        if not result:
            return None
        fields = {"name": self.group, **result}
        images = fields.pop("images")
        return replace(from_plain(LastUpdate, fields), images=images)


@frozen_dataclass
class FreshHealth:
    starting: tuple[str, ...] = ()
    """The services whose pages say that they are starting."""
    failing: tuple[str, ...] = ()


class CheckNow(SoftwareRequest[FreshHealth]):
    """Have the health checks of these containers repeated at once."""

    program = (PROGRAM[0], "-m", "picluster.services.system.fresh_health")
    services: tuple[str, ...]

    def arguments(self) -> tuple[str, ...]:
        return self.services

    def read(self, reply: Reply) -> FreshHealth:
        return reply.read(FreshHealth)
