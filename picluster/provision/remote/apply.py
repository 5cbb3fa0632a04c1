"""Executes steps in order. Stops at the first failure, or when the controller has disconnected."""

from __future__ import annotations

import base64
from collections.abc import Callable, Sequence
from typing import Any

from picluster.provision.remote.blobs import store_blob
from picluster.provision.remote.card.expected_files import expect_written_files, forget_files
from picluster.provision.remote.card.repair import discard_damage
from picluster.provision.remote.failure import Failure, build_write_failure
from picluster.provision.remote.lock import lock_node
from picluster.provision.remote.manifest import ensure_state_directory
from picluster.provision.remote.node import STATE, Node
from picluster.provision.remote.protocol import ControllerChannel, ControllerGone
from picluster.provision.remote.step_context import StepContext
from picluster.provision.remote.steps.apt import install_packages
from picluster.provision.remote.steps.disks import format_disk
from picluster.provision.remote.steps.environment import make_environment
from picluster.provision.remote.steps.files import ensure_directory, ensure_link, remove_path, write_step_file
from picluster.provision.remote.steps.images import delete_image_blobs, load_image, remove_images
from picluster.provision.remote.steps.restore import restore_step_path
from picluster.provision.remote.steps.stores import delete_stores
from picluster.provision.remote.steps.system import change_host_name, change_sysctl, run_step_command, write_stamp
from picluster.provision.remote.steps.units import change_unit, refresh_unit, reload_systemd_if_needed

STEP_FUNCTIONS: dict[str, Callable[[StepContext, dict[str, Any]], bool]] = {
    "write": write_step_file,
    "remove": remove_path,
    "restore": restore_step_path,
    "directory": ensure_directory,
    "link": ensure_link,
    "packages": install_packages,
    "unit": change_unit,
    "refresh_unit": refresh_unit,
    "sysctl": change_sysctl,
    "host_name": change_host_name,
    "environment": make_environment,
    "image": load_image,
    "remove_images": remove_images,
    "delete_stores": delete_stores,
    "discard_damage": discard_damage,
    "format_disk": format_disk,
    "run": run_step_command,
    "stamp": write_stamp,
}
"""Functions by step name: each executes the step and returns whether it changed anything. Raises Failure."""


def serve(channel: ControllerChannel, node: Node, request: dict[str, Any]) -> None:
    """Handle the request `apply`: lock the node, store the blobs that follow the request, and execute its steps."""
    with lock_node(node, request.get("who", ""), needs_folders=any(map(_may_touch_folders, request["steps"]))):
        _receive_blobs(node, channel)
        execute_steps(StepContext(node), channel, request["steps"])


def _may_touch_folders(step: dict[str, Any]) -> bool:
    """Return whether a step might write into the folder of a volume. The steps of an everyday edit cannot: stamps, reloads,
    and writes to /etc or our state directory."""
    if step.get("do") == "write":
        return not step["path"].startswith(("/etc/", f"{STATE}/"))
    return step.get("do") != "stamp" and step.get("state") != "reloaded"


def _receive_blobs(node: Node, channel: ControllerChannel) -> None:
    """Store the blobs that follow the request. Raises Failure where one cannot be stored."""
    for digest, size in channel.read_blob_headers():
        try:
            directory = ensure_state_directory(node, "blobs")
        except OSError as error:
            raise build_write_failure(f"{STATE}/blobs", error) from error
        store_blob(directory, digest, channel.read_chunks(size))


def execute_steps(context: StepContext, channel: ControllerChannel, steps: Sequence[dict[str, Any]]) -> None:
    """Execute the steps in order and report each, then delete image blobs and reload systemd if needed. Raises Failure if a
    step fails, and `ControllerGone` if the controller disconnects."""
    forget_files(context.node, [step["path"] for step in steps if _leaves_no_content(step)])
    for index, step in enumerate(steps):
        if channel.is_disconnected():
            raise ControllerGone
        channel.report_start(index)
        if step.get("do") not in STEP_FUNCTIONS:
            raise Failure(f"unknown step {step.get('do')!r}; the controller sent a different version of the program")
        channel.report_done(STEP_FUNCTIONS[step["do"]](context, step))
    delete_image_blobs(context, steps)
    reload_systemd_if_needed(context)
    expect_written_files(context.node, context.manifest)


def _leaves_no_content(step: dict[str, Any]) -> bool:
    if step.get("do") == "write":
        return not base64.b64decode(step["content"]).strip(b"\0")
    return step.get("do") in ("remove", "restore")
