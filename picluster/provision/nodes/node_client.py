"""Calls to the program on a node: ask for its facts, examine it, apply steps, undo everything.

`picluster.provision.remote` has the protocol. Here each request is a function with a return value; progress messages go to
`emit`.
"""

from __future__ import annotations

import hashlib
import json
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import asdict, dataclass, replace
from functools import partial
from typing import Any

from picluster import __version__
from picluster.core.units import MEGABYTE
from picluster.errors import ProvisionError
from picluster.provision.facts import Facts, Question, read_facts
from picluster.provision.nodes.calls import NO_RESULT, Call, ask, ask_for, call_without_password, raise_if_refused
from picluster.provision.nodes.progress import Kind, Progress
from picluster.provision.nodes.shell import Answer, Shell
from picluster.provision.plan import Change
from picluster.provision.steps import Blob, Step, StoredBlob, encoded

FACTS_S = 90.0
"""How long a node may be silent when asked for its facts: a Pi Zero compiles the program first, and dpkg is slow on old
cards."""

Emit = Callable[[Progress], None]


@dataclass(frozen=True, slots=True)
class Labelled:
    """A step, and what it is for."""

    step: Step
    label: str


@dataclass(frozen=True, slots=True)
class Applied:
    """The number of steps that a node has completed: all, if no error was raised."""

    done: int
    changed: int
    """Steps that changed something."""


def labelled(changes: Iterable[Change]) -> tuple[Labelled, ...]:
    return tuple(Labelled(step, change.what) for change in changes for step in change.steps)


def ask_facts(shell: Shell, question: Question) -> Facts:
    """All requested facts in one round trip. Raises AccessError, and ProvisionError without an answer."""
    return read_facts(ask_for(shell, {"do": "facts", "question": asdict(question)}, "facts")["facts"])


def digest_of(question: Question) -> str:
    """The same for two programs if they are of one version, and ask for the same facts."""
    return hashlib.sha256(json.dumps([__version__, asdict(question)]).encode()).hexdigest()


def ask_signs(shell: Shell, question: Question, **more: Sequence[str]) -> tuple[Facts, Mapping[str, Any]]:
    """The facts, and the signs for `picluster doctor` (`picluster.provision.remote.diagnostics`, which documents `more`), in
    one round trip. The node's own software answers if it has the same question, which needs no password. Raises as above."""
    request = json.dumps({"question": digest_of(question), **more}, separators=(",", ":"))
    reply = call_without_password(shell, Call(("examine", request)))
    result = reply.result if reply and not reply.code else None
    if result is None:
        answers = ask(shell, {"do": "examine", "question": asdict(question), **more})
        result = {kind: answer[kind] for answer in answers if (kind := answer.get("kind")) in ("facts", "signs")}
    if not {"facts", "signs"} <= result.keys():
        raise ProvisionError(NO_RESULT)
    return read_facts(result["facts"]), result["signs"]


def apply_steps(shell: Shell, node: str, steps: Sequence[Labelled], there: Collection[str], who: str, emit: Emit) -> Applied:
    """Apply the steps, in order. `there` are the digests of blobs that the node has already.

    Raises ProvisionError if a step fails, or if another controller is at work there.
    """
    blobs = _missing([blob for labelled in steps for blob in labelled.step.blobs], there)
    request = {
        "do": "apply",
        "who": who,
        "steps": [encoded(labelled.step) for labelled in steps],
        "blobs": {blob.digest: blob.size for blob in blobs},
        "comment": f"{len(steps)} steps",
    }
    listener = _Listener(node, [labelled.label for labelled in steps], emit)
    for answer in shell.talk(request, _with_progress(blobs, node, emit)):
        listener.hear(answer)
    return listener.applied()


def undo(shell: Shell, node: str, who: str, emit: Emit) -> Applied:
    """Remove all that picluster installed on the node, and restore what it replaced."""
    listener = _Listener(node, [], emit)
    for answer in shell.talk({"do": "undo", "who": who}):
        listener.hear(answer)
    return Applied(listener.done, listener.changed)


def _missing(blobs: Iterable[Blob], there: Collection[str]) -> tuple[Blob, ...]:
    """The blobs that the node does not have, each once."""
    return tuple({blob.digest: blob for blob in blobs if blob.digest not in there}.values())


def _with_progress(blobs: Sequence[Blob], node: str, emit: Emit) -> tuple[Blob, ...]:
    """The same blobs, which report how much of the large ones was sent."""
    whole = sum(blob.size for blob in blobs if isinstance(blob, StoredBlob))
    sent, told = 0, -1

    def watched(blob: StoredBlob) -> Iterator[bytes]:
        nonlocal sent, told
        for piece in blob.pieces():
            yield piece
            sent += len(piece)
            if whole >= MEGABYTE and sent // MEGABYTE > told:
                told = sent // MEGABYTE
                emit(Progress(node, Kind.WAIT, f"receives {told} of {whole // MEGABYTE} MB"))

    return tuple(replace(blob, read=partial(watched, blob)) if isinstance(blob, StoredBlob) else blob for blob in blobs)


class _Listener:
    """Handles a node's messages while it applies steps."""

    def __init__(self, node: str, labels: Sequence[str], emit: Emit) -> None:
        self._node, self._labels, self._emit = node, labels, emit
        self._doing = "a step"
        self.done = 0
        self.changed = 0

    def hear(self, answer: Answer) -> None:
        raise_if_refused(answer)
        text = str(answer.get("text", ""))
        match answer.get("kind"):
            case "begin":
                self._doing = self._label(answer) or text or self._doing
                self._say(Kind.STEP, self._doing)
            case "wait":
                self._say(Kind.WAIT, text)
            case "output":
                self._say(Kind.OUTPUT, text)
            case "done":
                self.done += 1
                self.changed += bool(answer.get("changed"))
            case "failed":
                raise ProvisionError(self._failure(answer))

    def applied(self) -> Applied:
        if self.done < len(self._labels):
            raise ProvisionError(f"it stopped after step {self.done} of {len(self._labels)} without a reason; run it again")
        return Applied(self.done, self.changed)

    def _label(self, answer: Answer) -> str:
        index = answer.get("step")
        return self._labels[index] if isinstance(index, int) and 0 <= index < len(self._labels) else ""

    def _failure(self, answer: Answer) -> str:
        where = f" (step {self.done + 1} of {len(self._labels)})" if self._labels else ""
        return f"{self._doing}{where}: {answer.get('error', 'no reason was given')}"

    def _say(self, kind: Kind, text: str) -> None:
        self._emit(Progress(self._node, kind, text, self.done, len(self._labels)))
