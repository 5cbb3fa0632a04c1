"""The way to call a node, with progress and a result.

`call` starts picluster's own software there. `ask` is for what has to work without it: it sends the program of
`picluster.provision.remote` along. Both raise AccessError if the connection fails.
"""

from __future__ import annotations

import json
import math
import shlex
import time
from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress
from dataclasses import dataclass
from typing import Any, TypeVar

from picluster.core.model.inventory import Node
from picluster.core.model.serialization import rebuilt
from picluster.errors import ProvisionError
from picluster.provision.lock import busy
from picluster.provision.nodes.pool import NodePool, Outcome
from picluster.provision.nodes.privileges import inspect
from picluster.provision.nodes.progress import Kind, Progress
from picluster.provision.nodes.shell import Answer, Shell

PICLUSTER = ("/opt/picluster/bin/picluster",)
NO_RESULT = "the program there ended without a result; run this again"
Value = TypeVar("Value")
Report = Callable[[str], None]


@dataclass(frozen=True, slots=True)
class Call:
    arguments: tuple[str, ...]
    program: tuple[str, ...] = PICLUSTER
    only_reads: bool = False
    """Then `picluster.cli.inspection` may answer it, which needs no password for sudo."""
    timeout_s: float | None = None


@dataclass(frozen=True, slots=True)
class Reply:
    code: int
    result: dict[str, Any] | None = None
    """The last JSON object that was not `{"say": …}`."""
    lines: tuple[str, ...] = ()
    """What it wrote beside JSON."""

    @property
    def problem(self) -> str:
        """Why there is no result."""
        return self.lines[-1] if self.lines else f"exit code {self.code}" if self.code else NO_RESULT

    def read(self, kind: type[Value]) -> Value:
        """Raises ProvisionError."""
        with suppress(TypeError, ValueError):
            return rebuilt(kind, self.result)
        raise ProvisionError(self.problem)


def _ignore(_text: str) -> None:
    return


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
