"""The kinds of requests that the controller sends to a node, by `picluster.provision.nodes.calls.send`.

A request is a frozen dataclass, and names the type of its answer. Its class alone knows how it is written for the node and
how the answer is read, also for nodes of the previous release. It stands in the package that needs it:

    class GetBootId(CommandRequest[str]):
        def command(self) -> str:
            return "cat /proc/sys/kernel/random/boot_id"

        def read(self, reply: Reply) -> str:
            reply.check()
            return reply.lines[-1]

| kind | who answers |
|---|---|
| `SoftwareRequest` | picluster as it is installed there, which may be the previous release |
| `RemoteRequest` | `picluster.provision.remote`, which is sent along, and so always has the controller's version |
| `CommandRequest` | a program of the operating system |
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import fields
from typing import Any, ClassVar, Generic, TypeVar, cast, dataclass_transform

from picluster.core.frozen import freeze_class, frozen_dataclass
from picluster.core.model.serialization import from_plain, to_plain
from picluster.errors import ProvisionError
from picluster.provision.nodes.privileges import Rights
from picluster.provision.nodes.shell import Answer
from picluster.provision.steps import Blob

PICLUSTER = ("/opt/picluster/bin/picluster",)
NO_RESULT = "the program on the node ended without a result; run this again"
Value = TypeVar("Value")


@frozen_dataclass
class Reply:
    """What a program on a node has written, and its exit code."""

    code: int
    result: dict[str, Any] | None = None
    """The last JSON object in the output of a `SoftwareRequest` that was not `{"say": …}`."""
    lines: tuple[str, ...] = ()
    """The lines of output that were not read as JSON."""

    @property
    def problem(self) -> str:
        """The text that explains a missing result: the last line of output, or else the exit code or a general message."""
        if self.lines:
            return self.lines[-1]
        return f"exit code {self.code}" if self.code else NO_RESULT

    def check(self) -> None:
        """Raise ProvisionError unless the program has succeeded. Some, such as tar, give the reason before the last line."""
        if self.code:
            raise ProvisionError("; ".join(self.lines[-3:]) or self.problem)

    def require_result(self) -> dict[str, Any]:
        """Return the result whatever the exit code is, or raise ProvisionError if there is none."""
        if self.result is None:
            raise ProvisionError(self.problem)
        return self.result

    def read(self, kind: type[Value]) -> Value:
        """Convert the JSON result into an instance of `kind`. Raises ProvisionError if it is missing or does not fit."""
        with suppress(TypeError, ValueError):
            return from_plain(kind, self.result)
        raise ProvisionError(self.problem)


@dataclass_transform(frozen_default=True)
class NodeRequest(ABC, Generic[Value]):
    """Each subclass is a frozen dataclass. Without a `read` of its own, its answer is None, and a failure raises."""

    __dataclass_fields__: ClassVar[dict[str, Any]]

    def __init_subclass__(cls) -> None:
        super().__init_subclass__()
        freeze_class(cls)


class SoftwareRequest(NodeRequest[Value]):
    """A request to the installed picluster, which runs as root."""

    program: ClassVar[tuple[str, ...]] = PICLUSTER
    timeout_s: ClassVar[float | None] = None

    @abstractmethod
    def arguments(self) -> tuple[str, ...]:
        """Return the program's arguments, in a form that the previous release understands too."""

    def only_reads(self) -> bool:
        """Return whether the request changes nothing, so that `picluster.cli.inspection` may answer it without a sudo
        password."""
        return False

    def read(self, reply: Reply) -> Value:
        """Convert the program's reply into the answer. By default, return None, or raise ProvisionError if the program has
        failed."""
        reply.check()
        return cast("Value", None)


class RemoteRequest(NodeRequest[Value]):
    """A request to the program that is sent along, which runs as root."""

    do: ClassVar[str]
    """The request's name in `picluster.provision.remote.program.HANDLER_MODULES`."""

    def message(self) -> Mapping[str, object]:
        """Return the JSON fields that are sent to the node beside the request's name. By default, these are all fields of
        the dataclass."""
        return {field.name: to_plain(getattr(self, field.name)) for field in fields(self)}

    def blobs(self) -> Sequence[Blob]:
        """Return the files that follow the message."""
        return ()

    def inspection(self) -> SoftwareRequest[Value | None] | None:
        """Return the same question for `picluster.cli.inspection`, if there is one. That is asked first, since it needs no
        password for sudo. Its answer counts unless it is None."""
        return None

    def read(self, answers: Iterable[Answer]) -> Value:  # noqa: ARG002  subclasses read them
        """Convert the node's messages into the answer, which is None by default. The messages arrive while this iterates
        over them."""
        return cast("Value", None)


class CommandRequest(NodeRequest[Value]):
    """A request that a shell line answers. Unless root runs it, the line has to work in bash, zsh and fish."""

    rights: ClassVar[Rights] = Rights.LOGIN
    timeout_s: ClassVar[float | None] = None
    is_stream: ClassVar[bool] = False
    """The output of a stream may be endless, so it only goes to `on_line`, and the reply has no lines."""

    @abstractmethod
    def command(self) -> str:
        """Return the shell line, in which every field is quoted."""

    def read(self, reply: Reply) -> Value:
        """Convert the command's reply into the answer. By default, return None, or raise ProvisionError if the command has
        failed."""
        reply.check()
        return cast("Value", None)


class UploadRequest(CommandRequest[Value]):
    """A command that reads data, as root."""

    rights = Rights.ROOT

    @abstractmethod
    def pieces(self) -> Iterable[bytes]:
        """Yield the command's input."""


class RelayedRequest(CommandRequest[Value]):
    """A request to a daemon. The command relays lines to it, and stays for the next request."""

    @abstractmethod
    def line(self) -> str:
        """Return the request as the line of text that is relayed to the daemon."""


def last_answer(answers: Iterable[Answer], kind: str = "") -> Answer:
    """Return the last answer, of this kind if one is given. Raises ProvisionError if there is none."""
    matching = [answer for answer in answers if kind in ("", answer.get("kind"))]
    if not matching:
        raise ProvisionError(NO_RESULT)
    return matching[-1]
