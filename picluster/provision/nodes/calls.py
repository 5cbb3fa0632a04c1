"""The way to call a node, with progress and a result.

`call` starts picluster's own software there. `ask` is for what has to work without it: it sends the program of
`picluster.provision.remote` along. Both raise AccessError if the connection fails.
"""

from __future__ import annotations

import json
import math
import shlex
import time
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass
from typing import Any, TypeVar

from picluster.core.model.inventory import Node
from picluster.errors import ProvisionError
from picluster.provision.lock import busy
from picluster.provision.nodes.pool import NodePool, Outcome
from picluster.provision.nodes.privileges import NOT_ENOUGH, Rights, inspect
from picluster.provision.nodes.progress import Kind, Progress
from picluster.provision.nodes.requests import NO_RESULT as NO_RESULT  # noqa: PLC0414
from picluster.provision.nodes.requests import PICLUSTER as PICLUSTER  # noqa: PLC0414
from picluster.provision.nodes.requests import (
    CommandRequest,
    NodeRequest,
    RelayedRequest,
    RemoteRequest,
    SoftwareRequest,
    UploadRequest,
)
from picluster.provision.nodes.requests import Reply as Reply  # noqa: PLC0414
from picluster.provision.nodes.shell import Answer, Shell

Value = TypeVar("Value")
Report = Callable[[str], None]


@dataclass(frozen=True, slots=True)
class Call:
    arguments: tuple[str, ...]
    program: tuple[str, ...] = PICLUSTER
    only_reads: bool = False
    """Then `picluster.cli.inspection` may answer it, which needs no password for sudo."""
    timeout_s: float | None = None


def _ignore(_text: str) -> None:
    return


def send(shell: Shell, request: NodeRequest[Value], on_line: Report = _ignore, on_progress: Report = _ignore) -> Value:
    """Send a request, and return its answer.

    `on_line` gets each line of text as it comes, and `on_progress` what the node is waiting for. This raises AccessError if
    the connection fails, and ProvisionError if the node refuses or fails.
    """
    answer: Value
    if isinstance(request, SoftwareRequest):
        answer = _ask_software(shell, request, on_line, on_progress)
    elif isinstance(request, RemoteRequest):
        answer = _ask_remote_program(shell, request, on_progress)
    else:
        assert isinstance(request, CommandRequest)
        answer = _run_command(shell, request, on_line)
    return answer


def send_each(
    pool: NodePool, nodes: Iterable[Node], request: NodeRequest[Value], silence_s: float = math.inf
) -> dict[str, Outcome[Value]]:
    """Send a request to nodes side by side. The pool's watcher gets their lines of text, and their failures."""

    def task(node: Node, shell: Shell) -> Value:
        return send(shell, request, lambda line: pool.prompts.emit(Progress(node.name, Kind.OUTPUT, line)))

    return pool.each(nodes, task, silence_s)


def send_quietly(
    pool: NodePool, nodes: Iterable[Node], request: NodeRequest[Value], silence_s: float = math.inf
) -> dict[str, Outcome[Value]]:
    """Send a request to nodes side by side, and show nothing."""
    return pool.each(nodes, lambda _node, shell: send(shell, request), silence_s, quietly=True)


def _ask_software(shell: Shell, request: SoftwareRequest[Value], on_line: Report, on_progress: Report) -> Value:
    if request.only_reads() and (reply := _inspect(shell, request, on_line)):
        return request.read(reply)
    output = _Output(on_line, on_progress)
    command = f"{shlex.join((*request.program, *request.arguments()))} 2>&1"
    code = shell.run(command, output.hear, root=True, timeout_s=request.timeout_s)
    return request.read(_reply(code, output))


def _inspect(shell: Shell, request: SoftwareRequest[Any], on_line: Report) -> Reply | None:
    """Ask without a password. Returns None if the node does not answer so, as before its first `up` with this version."""
    output = _Output(on_line, _ignore)
    code = inspect(shell, request.arguments(), output.hear, request.timeout_s)
    return None if code is None else _reply(code, output)


def _ask_remote_program(shell: Shell, request: RemoteRequest[Value], on_progress: Report) -> Value:
    question = request.inspection()
    if question and (reply := _inspect(shell, question, _ignore)) and (inspected := question.read(reply)) is not None:
        return inspected
    answers = _receive_answers(shell, request, on_progress)
    value = request.read(answers)
    for _unread in answers:  # the work goes on until the last answer, which may be a failure
        pass
    return value


def _receive_answers(shell: Shell, request: RemoteRequest[Any], on_progress: Report) -> Iterator[Answer]:
    for answer in shell.talk({"do": request.do, **request.message()}, request.blobs()):
        raise_if_refused(answer)
        if answer.get("kind") == "wait":
            on_progress(str(answer.get("text", "")))
        else:
            yield answer


def _run_command(shell: Shell, request: CommandRequest[Value], on_line: Report) -> Value:
    """Run it as the login user if that user's rights are enough, and otherwise as root."""
    lines: list[str] = []

    def hear(line: str) -> None:
        on_line(line)
        if not request.is_stream:
            lines.append(line)

    def run(command: str, *, root: bool) -> int:
        if isinstance(request, UploadRequest):
            return shell.feed(command, request.pieces(), hear)
        if isinstance(request, RelayedRequest):
            return shell.exchange(command, request.line(), hear, root=root, timeout_s=request.timeout_s)
        return shell.run(command, hear, root=root, timeout_s=request.timeout_s)

    if request.rights in (Rights.LOGIN, Rights.ROOT):
        code = run(request.command(), root=request.rights is Rights.ROOT)
    else:
        code = run(f"{request.rights.value} || exit {NOT_ENOUGH}; {request.command()}", root=False)
        if code == NOT_ENOUGH:
            code = run(request.command(), root=True)
    return request.read(Reply(code, lines=tuple(lines)))


class _Output:
    """Sorts a program's lines into progress, text, and a JSON object of one or many lines."""

    def __init__(self, on_line: Report, on_progress: Report) -> None:
        self._on_line, self._on_progress = on_line, on_progress
        self.result: dict[str, Any] | None = None
        self.lines: list[str] = []
        self.unfinished: list[str] = []

    def hear(self, line: str) -> None:
        if is_part := bool(self.unfinished) or line == "{":
            self.unfinished.append(line)
        with suppress(ValueError):
            if line == "}" if is_part else line.startswith("{"):
                message, self.unfinished = json.loads("\n".join(self.unfinished) or line), []
                if "say" in message:
                    self._on_progress(message["say"])
                else:
                    self.result = message
                return
        if not is_part:
            self.lines += [line] if line.strip() else []
            self._on_line(line)


def call(shell: Shell, wanted: Call, on_line: Report = _ignore, on_progress: Report = _ignore) -> Reply:
    """As root. `on_line` gets each line of text as it comes."""
    if wanted.only_reads and (reply := call_without_password(shell, wanted, on_line)):
        return reply
    output, line = _Output(on_line, on_progress), f"{shlex.join((*wanted.program, *wanted.arguments))} 2>&1"
    return _reply(shell.run(line, output.hear, root=True, timeout_s=wanted.timeout_s), output)


def call_without_password(shell: Shell, wanted: Call, on_line: Report = _ignore) -> Reply | None:
    """None if the node does not answer that way, as before its first `up` with this version."""
    output = _Output(on_line, _ignore)
    code = inspect(shell, wanted.arguments, output.hear, wanted.timeout_s)
    return None if code is None else _reply(code, output)


def _reply(code: int, output: _Output) -> Reply:
    return Reply(code, output.result, (*output.lines, *output.unfinished[-1:]))


def call_each(pool: NodePool, nodes: Iterable[Node], wanted: Call) -> dict[str, Outcome[Reply]]:
    """Side by side. The pool's watcher gets their lines of text."""

    def task(node: Node, shell: Shell) -> Reply:
        return call(shell, wanted, lambda line: pool.prompts.emit(Progress(node.name, Kind.OUTPUT, line)))

    return pool.each(nodes, task, math.inf)


def results_of(outcomes: Mapping[str, Outcome[Reply]]) -> tuple[dict[str, Mapping[str, Any]], dict[str, str]]:
    """By node: the results, and why the others gave none."""
    results, problems = dict[str, Mapping[str, Any]](), dict[str, str]()
    for name, outcome in outcomes.items():
        if outcome.value and outcome.value.result is not None:
            results[name] = outcome.value.result
        else:
            problems[name] = outcome.value.problem if outcome.value else str(outcome.failure)
    return results, problems


def ask(shell: Shell, request: Mapping[str, object], on_progress: Report = _ignore) -> list[Answer]:
    """The answers, without those that only report a wait. Raises ProvisionError."""
    answers = []
    for answer in shell.talk(request):
        raise_if_refused(answer)
        if answer.get("kind") == "wait":
            on_progress(str(answer.get("text", "")))
        else:
            answers.append(answer)
    return answers


def ask_for(shell: Shell, request: Mapping[str, object], kind: str = "", on_progress: Report = _ignore) -> Answer:
    """The last answer, of this kind if one is given. Raises ProvisionError, also if there is none."""
    answers = [answer for answer in ask(shell, request, on_progress) if kind in ("", answer.get("kind"))]
    if not answers:
        raise ProvisionError(NO_RESULT)
    return answers[-1]


def raise_if_refused(answer: Answer) -> None:
    """If the node is busy, or the whole request failed."""
    if answer.get("kind") == "busy":
        raise ProvisionError(busy(str(answer.get("who", "")), float(answer.get("since", 0)), time.time()))
    if answer.get("kind") == "failed" and "step" not in answer:
        raise ProvisionError(str(answer.get("error", "no reason was given")))
