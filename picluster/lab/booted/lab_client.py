"""Controls the lab that keeps running between two commands (`picluster.lab.booted.lab_daemon`). A machine has at most
one."""

from __future__ import annotations

import json
import shutil
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import asdict
from pathlib import Path
from typing import Any

from picluster.agent.system.control import ask
from picluster.errors import ControlError, LabError
from picluster.lab.booted import control_groups
from picluster.lab.booted.hardware import DEFAULT_HARDWARE, Hardware
from picluster.lab.booted.lab_daemon import RUN_DIR
from picluster.lab.booted.machine import build_nsenter_prefix, find_booted_lab_obstacle, is_init_process
from picluster.lab.booted.machines import CONTROLLER
from picluster.lab.cluster_files import Stack
from picluster.lab.demo.script import HEALTHY_STATES
from picluster.lab.processes import start_module_and_wait

ANSWER_TIMEOUT_S = 60.0
BOOT_TIMEOUT_S = 60.0
SHUTDOWN_TIMEOUT_S = 20.0
POLL_INTERVAL_S = 0.1
SHELL = ("/bin/bash", "--login")


def has_run_directory() -> bool:
    """Return whether a lab runs or has left files behind. This needs no root."""
    return RUN_DIR.exists()


def is_up() -> bool:
    try:
        ask_lab(do="status")
    except LabError:
        return False
    return True


def ask_lab(**request: str) -> Mapping[str, Any]:
    """Send a request to the lab's daemon, and return its answer. Raises LabError if no lab runs or it refuses the
    request."""
    if not RUN_DIR.exists():
        raise LabError("no lab is running. Run: picluster lab up")
    try:
        return ask(RUN_DIR, request, timeout_s=ANSWER_TIMEOUT_S)
    except ControlError as error:
        if isinstance(error.__cause__, OSError):
            raise LabError(f"the lab is not responding ({error.__cause__}). Run: picluster lab down") from error
        raise LabError(str(error)) from error


def bring_up(
    size: int, emit: Callable[[str], None], *, fresh: bool = False, hardware: Hardware = DEFAULT_HARDWARE
) -> Mapping[str, Any]:
    """Start the lab's daemon with `size` Pis, wait until all are healthy, and return the lab's status.

    Pis with `fresh` cards only have to answer over SSH. Raises LabError on failure; a lab that was half started is ended.
    """
    stack = Stack(size)
    obstacle = find_booted_lab_obstacle(hardware)
    if obstacle:
        raise LabError(f"this machine cannot boot virtual Pis: {obstacle}")
    if is_up():
        raise LabError(
            "a lab is already running. Inspect it with `picluster lab status`, or stop it with `picluster lab down`"
        )
    hardware.prepare(emit)
    emit(f"booting {size} Pis …")
    RUN_DIR.mkdir(exist_ok=True)
    try:
        settings = {"size": size, "fresh": fresh, "hardware": asdict(hardware)}
        start_module_and_wait("picluster.lab.booted.lab_daemon", [json.dumps(settings)], RUN_DIR / "log")
        return _wait_for_ssh(stack) if fresh else _wait_until_healthy(stack)
    except BaseException:
        take_down()
        raise


def take_down() -> bool:
    """End the lab, and wait until all of it is removed. Return False if there was no lab.

    Raises LabError if the lab does not end in time.
    """
    if not RUN_DIR.exists():
        return False
    if not is_up():
        # The lab was killed: only empty control groups and the run directory are left.
        control_groups.remove_abandoned_groups()
        shutil.rmtree(RUN_DIR, ignore_errors=True)
        return True
    ask_lab(do="down")
    deadline = time.monotonic() + SHUTDOWN_TIMEOUT_S
    while RUN_DIR.exists():
        if time.monotonic() > deadline:
            raise LabError(f"the lab did not stop within {SHUTDOWN_TIMEOUT_S:.0f} s. See its log: {RUN_DIR / 'log'}")
        time.sleep(POLL_INTERVAL_S)
    return True


def build_pi_command(name: str, command: Sequence[str]) -> list[str]:
    """Return a command line that runs `command` as root on the named Pi, or a shell if `command` is empty."""
    for pid in _list_machine_pids(name):
        if is_init_process(pid):
            return [*build_nsenter_prefix(pid), *(command or SHELL)]
    raise LabError(f"{name} has not booted yet. Try again")


def build_controller_command(command: Sequence[str]) -> list[str]:
    """Return a command line that runs `command` in the controller's network namespace, or a shell if `command` is empty.

    That namespace is connected to the switch of the Pis. Files, host name and rights are those of the calling process.
    """
    for pid in _list_machine_pids(CONTROLLER):
        return ["nsenter", f"--net=/proc/{pid}/ns/net", "--", *(command or SHELL)]
    raise LabError("cannot enter the lab's network: its controller is not running. Run: picluster lab down")


def _list_machine_pids(name: str) -> Iterator[int]:
    """Return the PIDs of all processes of the named Pi, or of the controller."""
    return control_groups.list_group_pids(Path(ask_lab(do="where", pi=name)["group"]))


def _wait_until_healthy(stack: Stack) -> Mapping[str, Any]:
    """Wait until all Pis are healthy and one answers at the floating address, and return the lab's status."""
    return _wait_for_status(
        lambda status: bool(status["answering"]) and all(pi["state"] in HEALTHY_STATES for pi in status["pis"]),
        f"not all of {', '.join(stack.names)} were healthy",
    )


def _wait_for_ssh(stack: Stack) -> Mapping[str, Any]:
    """Wait until all Pis with fresh cards can be reached over SSH, and return the lab's status."""
    return _wait_for_status(
        lambda status: all(pi["state"] for pi in status["pis"]),
        f"not all of {', '.join(stack.names)} could be reached over SSH",
    )


def _wait_for_status(condition: Callable[[Mapping[str, Any]], bool], timeout_message: str) -> Mapping[str, Any]:
    """Poll the lab's status until it meets the condition, and return it. Raises LabError after `BOOT_TIMEOUT_S`."""
    deadline = time.monotonic() + BOOT_TIMEOUT_S
    while True:
        status = ask_lab(do="status")
        if condition(status):
            return status
        if time.monotonic() > deadline:
            raise LabError(f"{timeout_message} within {BOOT_TIMEOUT_S:.0f} s")
        time.sleep(POLL_INTERVAL_S)
