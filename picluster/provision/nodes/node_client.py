"""Calls to the program on a node: ask for its facts, apply steps, undo everything.

`picluster.provision.remote` has the protocol. Progress messages go to `emit`.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING

from picluster.core.frozen import frozen_dataclass
from picluster.core.measures import MEGABYTE
from picluster.errors import ProvisionError
from picluster.provision.facts import Facts, FactsQuery
from picluster.provision.nodes.calls import send
from picluster.provision.nodes.progress import Progress, ProgressKind
from picluster.provision.nodes.requests import Call, call
from picluster.provision.nodes.shell import Answer, Shell
from picluster.provision.remote.facts import collect_facts
from picluster.provision.steps import Blob, Step, StoredBlob

if TYPE_CHECKING:  # it imports the steps, which most commands do not need
    from picluster.provision.plan import Change

FACTS_TIMEOUT_S = 90.0
"""How long a node may be silent when asked for its facts: a Pi Zero compiles the program first, and dpkg is slow on old
cards."""

Emit = Callable[[Progress], None]


@frozen_dataclass
class LabelledStep:
    """A step, with the label that the user sees while it runs."""

    step: Step
    label: str


@frozen_dataclass
class StepCounts:
    """The number of steps that a node has completed: all, if no error was raised."""

    done: int
    changed: int
    """Steps that changed something."""


def label_steps(changes: Iterable[Change]) -> tuple[LabelledStep, ...]:
    return tuple(LabelledStep(step, change.what) for change in changes for step in change.steps)


def ask_facts(shell: Shell, question: FactsQuery) -> Facts:
    """Fetch all requested facts from a node in one round trip. Raises AccessError, or ProvisionError if the node gives no
    answer."""
    return send(shell, call(collect_facts, question))


def apply_steps(
    shell: Shell, node: str, steps: Sequence[LabelledStep], stored_digests: Collection[str], who: str, emit: Emit
) -> StepCounts:
    """Apply the steps on a node in order, and report the progress to `emit`. Blobs in `stored_digests` are not sent again.
    `who` names this controller in the node's lock.

    Raises ProvisionError if a step fails, or if another controller is at work there.
    """
    bare_steps = [labelled_step.step for labelled_step in steps]
    missing = {blob.digest: blob for step in bare_steps for blob in step.blobs if blob.digest not in stored_digests}
    request = build_steps_call(who, bare_steps, _add_upload_progress(list(missing.values()), node, emit))
    return _StepListener(node, [labelled_step.label for labelled_step in steps], emit).follow(shell, request)


def build_steps_call(who: str, steps: Sequence[Step], blobs: Sequence[Blob]) -> Call[None]:
    from picluster.provision.remote.apply import change_node  # noqa: PLC0415  most commands only ask

    modules = sorted({step.find_variant_class().__module__ for step in steps})
    return replace(call(change_node, who, steps, blobs), modules=modules, blobs=blobs)


def undo_provisioning(shell: Shell, node: str, who: str, emit: Emit) -> StepCounts:
    """Remove all that picluster installed on the node, and restore what it replaced. `who` names this controller in the
    node's lock, and `emit` gets the progress."""
    from picluster.provision.remote.undo import undo_manifest  # noqa: PLC0415  most commands only ask

    return _StepListener(node, [], emit).follow(shell, call(undo_manifest, who))


def _add_upload_progress(blobs: Sequence[Blob], node: str, emit: Emit) -> tuple[Blob, ...]:
    """Return the blobs, with the large ones wrapped so that reading them reports the upload's progress to `emit`."""
    total_bytes = sum(blob.size for blob in blobs if isinstance(blob, StoredBlob))
    sent_bytes = 0
    reported_megabytes = -1

    def read_with_progress(blob: StoredBlob) -> Iterator[bytes]:
        """Yield the blob's pieces, and report each further megabyte that has been sent."""
        nonlocal sent_bytes, reported_megabytes
        for piece in blob.pieces():
            yield piece
            sent_bytes += len(piece)
            if total_bytes >= MEGABYTE and sent_bytes // MEGABYTE > reported_megabytes:
                reported_megabytes = sent_bytes // MEGABYTE
                emit(Progress(node, ProgressKind.WAIT, f"received {reported_megabytes} of {total_bytes // MEGABYTE} MB"))

    return tuple(
        replace(blob, read=partial(read_with_progress, blob)) if isinstance(blob, StoredBlob) else blob for blob in blobs
    )


class _StepListener:
    """Handles a node's messages while it applies steps."""

    def __init__(self, node: str, labels: Sequence[str], emit: Emit) -> None:
        self._node = node
        self._labels = labels
        self._emit = emit
        self._current_label = "a step"
        self.done = 0
        self.changed = 0

    def follow(self, shell: Shell, request: Call[None]) -> StepCounts:
        """Send the call, and report its progress. Raises ProvisionError if a step fails."""
        report_output = partial(self._report_progress, ProgressKind.OUTPUT)
        report_wait = partial(self._report_progress, ProgressKind.WAIT)
        send(shell, replace(request, on_step=self._handle_answer), report_output, report_wait)
        return StepCounts(self.done, self.changed)

    def _handle_answer(self, answer: Answer) -> None:
        match answer.get("kind"):
            case "begin":
                self._current_label = self._find_step_label(answer) or str(answer.get("text", "")) or self._current_label
                self._report_progress(ProgressKind.STEP, self._current_label)
            case "done":
                self.done += 1
                self.changed += bool(answer.get("changed"))
            case "failed":
                raise ProvisionError(self._describe_failure(answer))

    def _find_step_label(self, answer: Answer) -> str:
        """Return the label of the step that the answer refers to, or an empty string if it has none."""
        index = answer.get("step")
        return self._labels[index] if isinstance(index, int) and 0 <= index < len(self._labels) else ""

    def _describe_failure(self, answer: Answer) -> str:
        step_number = f" (step {self.done + 1} of {len(self._labels)})" if self._labels else ""
        return f"{self._current_label}{step_number}: {answer.get('error', 'no reason was given')}"

    def _report_progress(self, kind: ProgressKind, text: str) -> None:
        self._emit(Progress(self._node, kind, text, self.done, len(self._labels)))
