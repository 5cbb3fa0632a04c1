"""Applies steps in order. Stops at the first failure, or when the controller has disconnected."""

from __future__ import annotations

from collections.abc import Sequence

from picluster.provision.remote.blobs import store_blob
from picluster.provision.remote.card.expected_files import expect_written_files, forget_files
from picluster.provision.remote.failure import build_write_failure
from picluster.provision.remote.lock import lock_node
from picluster.provision.remote.manifest import ensure_state_directory
from picluster.provision.remote.node import STATE, Node
from picluster.provision.remote.step_context import StepContext
from picluster.provision.remote.steps.units import reload_systemd_if_needed
from picluster.provision.steps import Blob, Step


def change_node(node: Node, who: str, steps: Sequence[Step], blobs: Sequence[Blob]) -> None:
    """Lock the node, store the blobs, whose content follows the call, and apply the steps."""
    with lock_node(node, who, needs_folders=any(step.may_touch_folders for step in steps)):
        for blob in blobs:
            try:
                directory = ensure_state_directory(node, "blobs")
            except OSError as error:
                raise build_write_failure(f"{STATE}/blobs", error) from error
            store_blob(directory, blob.digest, node.controller.read_chunks(blob.size))
        execute_steps(StepContext(node), steps)


def execute_steps(context: StepContext, steps: Sequence[Step]) -> None:
    """Raises Failure if a step fails, and `ControllerGone` if the controller disconnects."""
    controller = context.node.controller
    forget_files(context.node, [path for step in steps for path in step.emptied_paths])
    for index, step in enumerate(steps):
        controller.begin_step(index)
        controller.end_step(step.apply(context))
    for step in steps:
        step.clean_up(context)
    reload_systemd_if_needed(context)
    expect_written_files(context.node, context.manifest)
