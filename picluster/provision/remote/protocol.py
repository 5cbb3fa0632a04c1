"""The node's side of the connection: one request per line, one answer per line, flushed at once (see
`picluster.provision.remote`).

During a step the controller sends nothing. So the input is only checked between steps, without waiting (`O_NONBLOCK`, man 2
open): an end of file means that the controller disconnected. A connection that broke silently fails at the next write.
Writing raises no error, so that the present step is finished.
"""

from __future__ import annotations

import json
import os
from collections.abc import Iterator
from io import BufferedIOBase
from typing import Any

from picluster.provision.remote.commands import limit_time

RECEIVING_S = 60
"""Seconds without data after which the sender of a blob is considered gone, so that the lock is released."""
LONGEST_TEXT = 2_000


class ControllerGone(Exception):  # noqa: N818  not an error: nobody could receive one
    """The controller has disconnected."""


class Controller:
    """What a function on a node can tell its caller while it works. This one has no connection, and nobody listens."""

    def report_wait(self, text: str) -> None:
        """Say what the work is waiting for."""

    def report_output(self, text: str) -> None:
        """Pass on a line of a command's output."""

    def begin_step(self, step: int, text: str = "") -> None:
        """Say that the step with this index begins, to which the following reports refer. Raises `ControllerGone` instead if
        the controller has disconnected."""

    def end_step(self, changed: bool) -> None:
        """Say that the present step is complete, and whether it has changed anything."""

    def read_chunks(self, size: int) -> Iterator[bytes]:  # noqa: ARG002  nothing arrives
        """Yield the next `size` bytes of the call's blobs in pieces. Raises `ControllerGone` if they do not arrive."""
        raise ControllerGone

    def is_disconnected(self) -> bool:
        return False


class ControllerChannel(Controller):
    """The node's connection to the controller, from which it reads requests and to which it writes answers."""

    def __init__(self, incoming: BufferedIOBase, outgoing: BufferedIOBase) -> None:
        self._incoming = incoming
        self._outgoing = outgoing
        self._step: int | None = None
        self.hung_up = False

    def read_request(self) -> dict[str, Any]:
        """Wait for the next request, and return its JSON object. Raises `ControllerGone` at the end of the input, and
        ValueError or TypeError if the line is not valid."""
        line = self._incoming.readline()
        if not line.endswith(b"\n"):
            raise ControllerGone
        request = json.loads(line)
        if not isinstance(request, dict):
            raise TypeError(f"expected a JSON object, got {type(request).__name__}")
        return request

    def read_chunks(self, size: int) -> Iterator[bytes]:
        while size:
            with limit_time(RECEIVING_S, _raise_gone):
                chunk = self._incoming.read1(min(size, 1 << 16))
            if not chunk:
                raise ControllerGone
            size -= len(chunk)
            yield chunk

    def is_disconnected(self) -> bool:
        """Return whether the controller has disconnected, without waiting, and remember it in `hung_up`. This consumes one
        byte of any waiting input, so call it only while the controller has nothing to send."""
        if not self.hung_up:
            descriptor = self._incoming.fileno()
            os.set_blocking(descriptor, False)
            try:
                self.hung_up = os.read(descriptor, 1) == b""
            except BlockingIOError:
                pass
            except OSError:
                self.hung_up = True
            finally:
                os.set_blocking(descriptor, True)
        return self.hung_up

    def send(self, kind: str, **fields: object) -> None:
        """Send the controller one answer of this kind as a JSON line. If the write fails, the controller counts as
        disconnected."""
        line = json.dumps({"kind": kind, **fields}).encode() + b"\n"
        try:
            self._outgoing.write(line)
            self._outgoing.flush()
        except OSError:
            self.hung_up = True

    def begin_step(self, step: int, text: str = "") -> None:
        if self.is_disconnected():
            raise ControllerGone
        self._step = step
        self.send("begin", step=step, **({"text": text} if text else {}))

    def report_wait(self, text: str) -> None:
        self.send("wait", step=self._step, text=text)

    def report_output(self, text: str) -> None:
        self.send("output", step=self._step, text=text[:LONGEST_TEXT])

    def end_step(self, changed: bool) -> None:
        self.send("done", step=self._step, changed=changed)

    def report_failure(self, error: str) -> None:
        """Report the failure of the present step, or of the whole request before the first one."""
        self.send("failed", error=error, **({} if self._step is None else {"step": self._step}))

    def report_end(self) -> None:
        self._step = None
        self.send("end")


def _raise_gone() -> None:
    """Raise the exception for a disconnected controller. This is called when no data has arrived in time."""
    raise ControllerGone
