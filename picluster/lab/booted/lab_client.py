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
from picluster.lab.booted.hardware import USUAL, Hardware
from picluster.lab.booted.lab_daemon import RUN_DIR
from picluster.lab.booted.machine import entrance, is_first
from picluster.lab.booted.machines import CONTROLLER, machines_refused
from picluster.lab.cluster_files import Stack
from picluster.lab.demo.script import WELL
from picluster.lab.processes import started

ANSWER_S = 60.0
BOOTING_S = 60.0
ENDING_S = 20.0
STEP_S = 0.1
SHELL = ("/bin/bash", "--login")


def is_there() -> bool:
    """Whether a lab runs, or has left files behind. Needs no root."""
    return RUN_DIR.exists()


def is_up() -> bool:
    try:
        ask_lab(do="status")
    except LabError:
        return False
    return True


def ask_lab(**request: str) -> Mapping[str, Any]:
    """The lab's answer to a request. Raises LabError where no lab runs, or where it refuses the request."""
    if not RUN_DIR.exists():
        raise LabError("no lab is up. Run: picluster lab up")
    try:
        return ask(RUN_DIR, request, timeout_s=ANSWER_S)
    except ControlError as error:
        if isinstance(error.__cause__, OSError):
            raise LabError(f"the lab does not answer ({error.__cause__}). Run: picluster lab down") from error
        raise LabError(str(error)) from error


def bring_up(
    size: int, emit: Callable[[str], None], *, fresh: bool = False, hardware: Hardware = USUAL
) -> Mapping[str, Any]:
    """Boot so many Pis, and wait until all are well, or can be reached over SSH where their cards are `fresh`; returns the
    lab's status. Raises LabError where that fails."""
    stack = Stack(size)
    refused = machines_refused(hardware)
    if refused:
        raise LabError(f"this machine cannot boot virtual Pis: {refused}")
    if is_up():
        raise LabError("a lab is up already. Look at it with `picluster lab status`, or end it with `picluster lab down`")
    hardware.prepare(emit)
    emit(f"booting {size} Pis …")
    RUN_DIR.mkdir(exist_ok=True)
    try:
        wanted = {"size": size, "fresh": fresh, "hardware": asdict(hardware)}
        started("picluster.lab.booted.lab_daemon", [json.dumps(wanted)], RUN_DIR / "log")
        return _fresh(stack) if fresh else _well(stack)
    except BaseException:
        take_down()
        raise


def take_down() -> bool:
    """End the lab, and wait until all of it is removed. False where there was none. Raises LabError where it does not
    end."""
    if not RUN_DIR.exists():
        return False
    if not is_up():
        # The lab was killed: only empty control groups and the run directory are left.
        control_groups.sweep()
        shutil.rmtree(RUN_DIR, ignore_errors=True)
        return True
    ask_lab(do="down")
    deadline = time.monotonic() + ENDING_S
    while RUN_DIR.exists():
        if time.monotonic() > deadline:
            raise LabError(f"the lab did not end within {ENDING_S:.0f} s. See its log: {RUN_DIR / 'log'}")
        time.sleep(STEP_S)
    return True


def inside(name: str, words: Sequence[str]) -> list[str]:
    """The command line that runs these words on a Pi as root; without any, a shell."""
    for pid in _processes(name):
        if is_first(pid):
            return [*entrance(pid), *(words or SHELL)]
    raise LabError(f"{name} has not booted yet. Try again")


def beside(words: Sequence[str]) -> list[str]:
    """The command line that runs these words in the controller's network namespace, at the switch of the Pis; without any, a
    shell. Files, host name and rights are those of the calling process."""
    for pid in _processes(CONTROLLER):
        return ["nsenter", f"--net=/proc/{pid}/ns/net", "--", *(words or SHELL)]
    raise LabError("the lab's network cannot be entered: its controller has no process. Run: picluster lab down")


def _processes(name: str) -> Iterator[int]:
    """All processes of a machine."""
    return control_groups.processes(Path(ask_lab(do="where", pi=name)["group"]))


def _well(stack: Stack) -> Mapping[str, Any]:
    return _until(
        lambda status: bool(status["answering"]) and all(pi["state"] in WELL for pi in status["pis"]),
        f"not all of {', '.join(stack.names)} were well",
    )


def _fresh(stack: Stack) -> Mapping[str, Any]:
    return _until(
        lambda status: all(pi["state"] for pi in status["pis"]),
        f"not all of {', '.join(stack.names)} could be reached over SSH",
    )


def _until(condition: Callable[[Mapping[str, Any]], bool], otherwise: str) -> Mapping[str, Any]:
    deadline = time.monotonic() + BOOTING_S
    while True:
        status = ask_lab(do="status")
        if condition(status):
            return status
        if time.monotonic() > deadline:
            raise LabError(f"{otherwise} within {BOOTING_S:.0f} s")
        time.sleep(STEP_S)
