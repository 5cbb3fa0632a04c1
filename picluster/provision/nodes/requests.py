"""The kinds of requests that the controller sends to a node, by `picluster.provision.nodes.calls.send`.

Most work is a `call` of a function in a feature's folder `remote`, which runs as root and always has the controller's
version. mypy checks both ends:

    def measure_layer(node: Node, layer: LayerPlace) -> LayerSize | None: ...

    size = send(shell, call(measure_layer, layer))

The other requests are frozen dataclasses, whose class alone knows how they are written and how their answer is read:

| kind | who answers |
|---|---|
| `SoftwareRequest` | picluster as it is installed there, which may be the previous release |
| `CommandRequest` | a program of the operating system: for streams, and for what needs no root |
"""

from __future__ import annotations

import inspect
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from typing import Any, ClassVar, Concatenate, Generic, ParamSpec, TypeVar, cast, dataclass_transform, get_type_hints

from picluster.core.frozen import freeze_class, frozen_dataclass
from picluster.core.model.serialization import from_plain, to_plain
from picluster.errors import ProvisionError
from picluster.provision.nodes.privileges import Rights
from picluster.provision.nodes.shell import Answer
from picluster.provision.remote.node import Node
from picluster.provision.steps import Blob

PICLUSTER = ("/opt/picluster/bin/picluster",)
NO_RESULT = "the program on the node ended without a result; run this again"
Value = TypeVar("Value")
Converted = TypeVar("Converted")
Parameters = ParamSpec("Parameters")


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

    def take_event(self, message: Mapping[str, Any]) -> bool:  # noqa: ARG002  subclasses read it
        """Act on a line of progress that names an `event`. With the result False, it is shown like any other."""
        return False

    def only_reads(self) -> bool:
        """Return whether the request changes nothing, so that `picluster.cli.inspection` may answer it without a sudo
        password."""
        return False

    def read(self, reply: Reply) -> Value:
        """Convert the program's reply into the answer. By default, return None, or raise ProvisionError if the program has
        failed."""
        reply.check()
        return cast("Value", None)


class Call(NodeRequest[Value]):
    """A function for the program that is sent along, with its arguments by name. `call` builds it."""

    function: Callable[..., Value]
    arguments: Mapping[str, object]
    inspection: SoftwareRequest[Value | None] | None = None
    """The same question for `picluster.cli.inspection`. It is asked first, since it needs no password for sudo, and its
    answer counts unless it is None."""
    modules: Sequence[str] = ()
    """Further modules that the node imports first."""
    blobs: Sequence[Blob] = ()
    """Their content follows the call. The function must read all of it, with `node.controller.read_chunks`."""
    on_step: Callable[[Answer], None] | None = None
    """Gets the node's answers about the beginning, the end and the failure of each step."""
    convert: Callable[[Any], Value] | None = None

    def then(self, convert: Callable[[Value], Converted]) -> Call[Converted]:
        """Return this call with an answer that the controller completes, by code that is too heavy for the node."""
        assert self.convert is None
        assert self.inspection is None
        return replace(cast("Call[Any]", self), convert=convert)

    def message(self) -> dict[str, object]:
        return {
            "function": f"{self.function.__module__}:{self.function.__name__}",
            "arguments": to_plain(self.arguments),
            "modules": [self.function.__module__, *self.modules],
        }

    def read(self, result: Any) -> Value:
        """Check a result against the function's return type, since a node may be broken or hostile."""
        try:
            value = from_plain(get_type_hints(self.function)["return"], result)
        except (TypeError, ValueError) as error:
            fix = "Check that the node's python3 comes from its distribution"
            raise ProvisionError(f"invalid response from the node: {error}. {fix}") from None
        return self.convert(value) if self.convert else cast("Value", value)


def call(
    function: Callable[Concatenate[Node, Parameters], Value], *arguments: Parameters.args, **named: Parameters.kwargs
) -> Call[Value]:
    """The function's parameters and result need types that `from_plain` can read."""
    _node, *bound = inspect.signature(function).bind(None, *arguments, **named).arguments.items()
    return Call(function, dict(bound))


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
