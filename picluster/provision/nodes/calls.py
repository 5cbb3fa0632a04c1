"""Sends the requests of `picluster.provision.nodes.requests`. Only the owner's own commands reach a node another way."""

from __future__ import annotations

import json
import math
import shlex
import time
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from typing import Any, TypeVar

from picluster.core.model.inventory import Node
from picluster.errors import ProvisionError
from picluster.provision.lock import describe_busy_controller
from picluster.provision.nodes.pool import NodePool, Outcome
from picluster.provision.nodes.privileges import EXIT_NO_PERMISSION, INSPECT, INSPECT_EXIT_OFFSET, Rights
from picluster.provision.nodes.progress import Progress, ProgressKind
from picluster.provision.nodes.requests import (
    NO_RESULT,
    Call,
    CommandRequest,
    NodeRequest,
    RelayedRequest,
    Reply,
    SoftwareRequest,
    UploadRequest,
)
from picluster.provision.nodes.shell import Answer, Shell
from picluster.provision.remote.marks import STOP_HAS_ENDED
from picluster.provision.steps import Blob

Value = TypeVar("Value")
Report = Callable[[str], None]


def _discard_text(_text: str) -> None:
    return


def send(
    shell: Shell, request: NodeRequest[Value], on_line: Report = _discard_text, on_progress: Report = _discard_text
) -> Value:
    """Send a request, and return its answer.

    `on_line` gets each line of text as it comes, and `on_progress` what the node is waiting for. This raises AccessError if
    the connection fails, and ProvisionError if the node refuses or fails.
    """
    answer: Value
    if isinstance(request, SoftwareRequest):
        answer = _ask_software(shell, request, on_line, on_progress)
    elif isinstance(request, Call):
        answer = _call_function(shell, request, on_line, on_progress)
    else:
        assert isinstance(request, CommandRequest)
        answer = _run_command(shell, request, on_line)
    return answer


def send_each(
    pool: NodePool, nodes: Iterable[Node], request: NodeRequest[Value], silence_s: float = math.inf
) -> dict[str, Outcome[Value]]:
    """Send a request to nodes side by side. The pool's watcher gets their lines of text, and their failures. A node fails
    after `silence_s` without progress."""

    def send_to_node(node: Node, shell: Shell) -> Value:
        return send(shell, request, lambda line: pool.prompts.emit(Progress(node.name, ProgressKind.OUTPUT, line)))

    return pool.run_on_each(nodes, send_to_node, silence_s)


def send_quietly(
    pool: NodePool, nodes: Iterable[Node], request: NodeRequest[Value], silence_s: float = math.inf
) -> dict[str, Outcome[Value]]:
    """Send a request to nodes side by side, and show nothing. A node fails after `silence_s` without progress."""
    return pool.run_on_each(nodes, lambda _node, shell: send(shell, request), silence_s, quietly=True)


def _ask_software(shell: Shell, request: SoftwareRequest[Value], on_line: Report, on_progress: Report) -> Value:
    """Run the picluster that is installed on the node as root, and return its parsed answer. A read-only request first tries
    the way that needs no sudo password."""
    if request.only_reads() and (reply := _ask_without_password(shell, request, on_line)):
        return request.read(reply)
    output = _OutputParser(on_line, on_progress, request.take_event)
    command = f"{shlex.join((*request.program, *request.arguments()))} 2>&1"
    code = shell.run(command, output.parse_line, root=True, timeout_s=request.timeout_s)
    return request.read(_build_reply(code, output))


def _ask_without_password(shell: Shell, request: SoftwareRequest[Any], on_line: Report) -> Reply | None:
    """Send a read-only request through `INSPECT`, which sudo runs without a password. Returns None if the node cannot answer
    that way, as before its first `up` with this version."""
    lines: list[str] = []
    command = f"test -x {INSPECT} && sudo -n {shlex.join([INSPECT, *request.arguments()])}"
    code = shell.run(command, lines.append, timeout_s=request.timeout_s) - INSPECT_EXIT_OFFSET
    if code not in (0, 1, 2):
        return None
    output = _OutputParser(on_line, _discard_text)
    for line in lines:
        output.parse_line(line)
    return _build_reply(code, output)


def _call_function(shell: Shell, request: Call[Value], on_line: Report, on_progress: Report) -> Value:
    if (
        request.inspection
        and (reply := _ask_without_password(shell, request.inspection, _discard_text))
        and (inspected := request.inspection.read(reply)) is not None
    ):
        return inspected
    results = []
    for answer in shell.talk(request.message(), request.blobs):
        _raise_if_refused(answer)
        match answer.get("kind"):
            case "wait":
                on_progress(str(answer.get("text", "")))
            case "output":
                on_line(str(answer.get("text", "")))
            case "begin" | "done" | "failed" if request.on_step:
                request.on_step(answer)
            case "result":
                results.append(answer.get("value"))
    if not results:
        raise ProvisionError(NO_RESULT)
    return request.read(results[-1])


def _run_command(shell: Shell, request: CommandRequest[Value], on_line: Report) -> Value:
    """Run the request's shell line, and return its parsed answer. It runs as the login user if that user's rights are
    enough, and otherwise as root."""
    lines: list[str] = []

    def handle_line(line: str) -> None:
        on_line(line)
        if not request.is_stream:
            lines.append(line)

    def run(command: str, *, root: bool) -> int:
        """Run the shell line with the input that this kind of request has, and return its exit code."""
        if isinstance(request, UploadRequest):
            return shell.feed(command, request.pieces(), handle_line)
        if isinstance(request, RelayedRequest):
            return shell.exchange(command, request.line(), handle_line, root=root, timeout_s=request.timeout_s)
        return shell.run(command, handle_line, root=root, timeout_s=request.timeout_s)

    if request.rights in (Rights.LOGIN, Rights.ROOT):
        code = run(request.command(), root=request.rights is Rights.ROOT)
    else:
        code = run(f"{request.rights.value} || exit {EXIT_NO_PERMISSION}; {request.command()}", root=False)
        if code == EXIT_NO_PERMISSION:
            code = run(request.command(), root=True)
    return request.read(Reply(code, lines=tuple(lines)))


class LockingShell:
    """A shell whose commands and requests hold these work locks (`picluster.core.stop_owners`), or else fail."""

    def __init__(self, shell: Shell, locks: Sequence[str]) -> None:
        self._shell = shell
        self._locks = locks
        self.exchange = shell.exchange
        self.close = shell.close

    def talk(self, request: Mapping[str, object], blobs: Sequence[Blob] = ()) -> Iterator[Answer]:
        return self._shell.talk({**request, "work_locks": list(self._locks)}, blobs)

    def run(self, command: str, emit: Callable[[str], None], *, root: bool = False, timeout_s: float | None = None) -> int:
        return self._shell.run(self._add_locks(command), emit, root=root, timeout_s=timeout_s)

    def feed(self, command: str, pieces: Iterable[bytes], emit: Callable[[str], None]) -> int:
        return self._shell.feed(self._add_locks(command), pieces, emit)

    def _add_locks(self, command: str) -> str:
        """Do in the shell what `picluster.provision.remote.lock.hold_work_locks` does. All processes inherit the locks. Each
        subshell keeps the descriptor that the next one replaces."""
        refusal = f"{{ echo {shlex.quote(STOP_HAS_ENDED)} >&2; exit 1; }}"
        for path in map(shlex.quote, self._locks):
            lock = f"[ -e {path} ] && exec 9<{path} && flock --shared 9 && [ -e {path} ]"
            command = f"{lock} || {refusal}\n(\n{command}\n); exit"
        return command


class _OutputParser:
    """Sorts a program's lines into progress, text, and a JSON object of one or many lines."""

    def __init__(
        self, on_line: Report, on_progress: Report, take_event: Callable[[Answer], bool] = lambda _message: False
    ) -> None:
        self._take_event = take_event
        self._on_line = on_line
        self._on_progress = on_progress
        self.result: dict[str, Any] | None = None
        self.lines: list[str] = []
        self.unfinished: list[str] = []

    def parse_line(self, line: str) -> None:
        """Take the next line of output. A complete JSON object is reported as progress or stored as the result; plain text
        is stored and passed to `on_line`. A later result replaces an earlier one."""
        if is_multiline_json := bool(self.unfinished) or line == "{":
            self.unfinished.append(line)
        with suppress(ValueError):
            may_end_object = line == "}" if is_multiline_json else line.startswith("{")
            if may_end_object:
                message = json.loads("\n".join(self.unfinished) or line)
                self.unfinished = []
                if "say" not in message:
                    self.result = message
                elif not ("event" in message and self._take_event(message)):
                    self._on_progress(message["say"])
                return
        if not is_multiline_json:
            if line.strip():
                self.lines.append(line)
            self._on_line(line)


def _build_reply(code: int, output: _OutputParser) -> Reply:
    return Reply(code, output.result, (*output.lines, *output.unfinished[-1:]))


def _raise_if_refused(answer: Answer) -> None:
    """Raise ProvisionError if the node is busy, or the whole request failed."""
    if answer.get("kind") == "busy":
        raise ProvisionError(
            describe_busy_controller(str(answer.get("who", "")), float(answer.get("since", 0)), time.time())
        )
    if answer.get("kind") == "failed" and "step" not in answer:
        raise ProvisionError(str(answer.get("error", "no reason was given")))
