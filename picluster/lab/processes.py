"""Starts and kills the programs of the lab."""

from __future__ import annotations

import os
import select
import subprocess
import sys
import time
from collections.abc import Iterable, Sequence
from pathlib import Path

import picluster
from picluster.errors import LabError
from picluster.lab.client_log import RECORD, ClientLog

READY_TIMEOUT_S = 60.0
"""How long a program may take to print `ready`, in seconds: this can be long on a busy machine. If the program ends, that is
noticed at once."""


def build_lab_environment() -> dict[str, str]:
    """Return an environment in which a program imports this picluster, and no modules from its working directory."""
    package = str(Path(picluster.__file__).parent.parent)
    paths = [package, *filter(None, [os.environ.get("PYTHONPATH")])]
    return {**os.environ, "PYTHONPATH": os.pathsep.join(paths), "PYTHONSAFEPATH": "1"}


def start_program(
    command: Sequence[str],
    log: Path,
    *,
    group: int = 0,
    keep: Iterable[int] = (),
    reading: bool = False,
    writing: bool = False,
) -> subprocess.Popen[bytes]:
    """Start a program. Its standard error is appended to the log, and its standard output as well unless `reading`. Its
    standard input is empty unless `writing`.

    It gets a process group of its own, or joins `group`, so that Ctrl-C in the terminal only reaches the lab, which then
    ends the other programs itself. `keep` are file descriptors that it inherits.
    """
    with log.open("ab") as log_file:
        return subprocess.Popen(
            command,
            bufsize=0,
            stdin=subprocess.PIPE if writing else subprocess.DEVNULL,
            stdout=subprocess.PIPE if reading else log_file,
            stderr=log_file,
            env=build_lab_environment(),
            pass_fds=tuple(keep),
            process_group=group,
        )


def start_module_and_wait(
    module: str,
    arguments: Iterable[str],
    log: Path,
    *,
    group: int = 0,
    keep: Iterable[int] = (),
    writing: bool = False,
) -> subprocess.Popen[bytes]:
    """Run a Python module as a program, wait for its first line (`ready`), and return its process. Kills it and raises
    LabError if no line comes in time. Its standard error is appended to `log`. It joins the process group `group` (0 for a
    new one), and inherits the file descriptors in `keep`. With `writing`, the caller can write to its standard input."""
    command = [sys.executable, "-m", module, *arguments]
    process = start_program(command, log, group=group, keep=keep, reading=True, writing=writing)
    assert process.stdout is not None
    if not select.select([process.stdout], [], [], READY_TIMEOUT_S)[0] or not process.stdout.readline():
        kill_programs([process])
        raise LabError(f"{module} did not start. Its log: {log.read_text(errors='replace')[-500:] or 'empty'}")
    return process


def kill_programs(processes: Iterable[subprocess.Popen[bytes]]) -> None:
    """Send SIGKILL to all processes, and only then wait for their end, so that none can react to the end of another."""
    process_list = list(processes)
    for process in process_list:
        process.kill()
    for process in process_list:
        process.wait()
        for pipe in filter(None, (process.stdin, process.stdout)):
            pipe.close()


class ClientFeed:
    """The reader of the client's records, which collects them in the `ClientLog` called `ledger`."""

    def __init__(self, process: subprocess.Popen[bytes], names: Sequence[str]) -> None:
        assert process.stdout is not None
        self.process = process
        self.ledger = ClientLog(names)
        self._output = process.stdout
        self._partial_record = b""

    def read_records(self, timeout_s: float = 0.0) -> None:
        """Read all records that have arrived, waiting at most `timeout_s` for the first. Raises LabError if the client has
        ended."""
        while select.select([self._output], [], [], timeout_s)[0]:
            records = os.read(self._output.fileno(), 1 << 16)
            if not records:
                raise LabError("the lab's client has exited, so answers are no longer counted. Start the demo again")
            records = self._partial_record + records
            complete_bytes = len(records) - len(records) % RECORD.size
            self.ledger.add_records(records[:complete_bytes])
            self._partial_record = records[complete_bytes:]
            timeout_s = 0.0

    def answering_node(self, timeout_s: float = 0.0) -> str:
        """Return the node that answers the client now, or an empty string if none does.

        All waiting records are read first, since old ones would show an outage that does not exist.
        """
        self.read_records(timeout_s)
        now_ns = time.monotonic_ns()
        self.read_records()  # this process may have waited for a CPU since the last read
        return self.ledger.answering_node(now_ns)
