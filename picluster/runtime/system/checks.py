"""Runs commands inside a container to see whether it is ready or healthy, and tells systemd (man 3 sd_notify).

The checks call crun: `podman exec` would take as long as a start, and write its database to the card each time.
"""

from __future__ import annotations

import json
import os
import select
import socket
import struct
import time
from collections.abc import Sequence
from contextlib import suppress
from itertools import count
from typing import NamedTuple

from picluster.core.portable.processes import capture, run_interactively
from picluster.core.unit_steps import HEALTH_LOOP
from picluster.runtime.system.notes import read_text, say, write_text
from picluster.runtime.system.programs import list_children, read_command_line

CONFIRMATION_S = 30.0


class Supervisor:
    """Unlike a daemon, a start waits for a systemd that is busy: no message may be lost."""

    def __init__(self) -> None:
        name = os.environ.get("NOTIFY_SOCKET", "")
        self._address = "\0" + name[1:] if name.startswith("@") else name

    def hide_from_programs(self) -> None:
        os.environ.pop("NOTIFY_SOCKET", None)

    def extend_time_limit(self, seconds: int) -> None:
        self._send(f"EXTEND_TIMEOUT_USEC={seconds * 1_000_000}")

    def report_main_process(self, pid: int) -> None:
        self._send(f"MAINPID={pid}")

    def report_ready(self, main_pid: int = 0) -> None:
        """Return when systemd has read the message. It drops one whose sender has gone by then."""
        self._send(f"MAINPID={main_pid}\nREADY=1" if main_pid else "READY=1")
        reader, writer = os.pipe()
        self._send("BARRIER=1", writer)
        os.close(writer)
        select.select([reader], [], [], CONFIRMATION_S)
        os.close(reader)

    def _send(self, text: str, descriptor: int | None = None) -> None:
        rights = [] if descriptor is None else [(socket.SOL_SOCKET, socket.SCM_RIGHTS, struct.pack("i", descriptor))]
        if self._address:
            with suppress(OSError), socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as sender:
                sender.sendmsg([text.encode()], rights, 0, self._address)


READY_CHECK_S = 60
LAST_EXTENDED_TURN = 470
"""This turn comes after about an hour."""


class _Check(NamedTuple):
    container_id: str
    process: str
    """The command with the user, variables and folder of the container, as JSON (OCI runtime specification)."""


def _prepare_check(conmon: int, command: Sequence[str]) -> _Check | None:
    """Return None if the container has ended. The option -b of conmon names the folder with its config.json."""
    words = read_command_line(conmon)
    bundle = words[words.index("-b") + 1] if "-b" in words[:-1] else ""
    if not bundle or not (configuration := read_text(f"{bundle}/config.json")):
        return None
    process = json.loads(configuration)["process"] | {"terminal": False, "args": list(command)}
    return _Check(os.path.basename(os.path.dirname(bundle)), json.dumps(process))


def _list_writes(first_process: int) -> list[str]:
    """Return how much each process of the container has written to disks (man 5 proc)."""
    processes = f"/proc/{first_process}/root/proc"
    lines = []
    with suppress(OSError):
        for pid in sorted(filter(str.isdecimal, os.listdir(processes))):
            with suppress(OSError):
                lines += read_text(f"{processes}/{pid}/io").splitlines()
    return [line for line in lines if line.startswith("write_bytes: ") and line != "write_bytes: 0"]


def await_ready(conmon: int, start_s: int, command: Sequence[str], supervisor: Supervisor) -> bool:
    """Wait until the command passes, or the container has ended. Whenever it has written to a disk, its start gets
    `start_s` anew."""
    supervisor.hide_from_programs()
    if (check := _prepare_check(conmon, command)) is None:
        return False
    crun = ["timeout", "-k", "1", str(READY_CHECK_S), "crun", "exec", "--process=/dev/stdin", check.container_id]
    last_output = None
    last_writes: list[str] = []
    first_process = 0
    for turn in count(1):
        result = capture(crun, None, text=check.process)
        if result.code == 0 or not read_command_line(conmon):
            break
        if (output := (result.output + result.errors).rstrip("\n")) != last_output:
            say(f"not ready yet: {output}")
        last_output = output
        first_process = first_process or next(list_children(conmon), 0)
        if (writes := _list_writes(first_process)) != last_writes and turn <= LAST_EXTENDED_TURN:
            supervisor.extend_time_limit(start_s)
        last_writes = writes
        time.sleep(0.2 if turn <= 5 else 1 if turn < 120 else 10)  # many programs are ready a moment after their start
    return result.code == 0


def watch_health(conmon: int, file: str, every_s: int, timeout_s: int, command: Sequence[str]) -> None:
    """Start the loop that keeps the file empty while the command passes. It is a shell script, to keep little in memory."""
    write_text(file, "its health check has not run yet\n" if command else "")
    if not command or (check := _prepare_check(conmon, command)) is None:
        return
    with open(os.memfd_create("process"), "w", encoding="ascii") as process:  # its variables may be secret
        print(check.process, file=process, flush=True)
        source = f"/proc/{os.readlink('/proc/self')}/fd/{process.fileno()}"
        if run_interactively([HEALTH_LOOP, file, str(every_s), str(timeout_s), check.container_id, source]):
            raise OSError(f"{HEALTH_LOOP} has failed")
