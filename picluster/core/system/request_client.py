"""Sends a request (`picluster.core.requests`) to the socket of a daemon on this machine.

It imports almost nothing, since a takeover waits for programs that begin with it.
"""

from __future__ import annotations

import json
import socket
import time

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Generator, Mapping
    from typing import Any


RETRY_S = 0.2


class RequestClient:
    """A client of one daemon's socket. Its methods raise `error` if the daemon does not answer, or refuses the request."""

    def __init__(self, path: str, name: str, unit: str, error: type[Exception], *, confirms: bool = True) -> None:
        """`confirms` tells whether the daemon has had `ok` in its answers in every release."""
        self._path = path
        self._name = name
        self._unit = unit
        self._error = error
        self._confirms = confirms

    def ask(self, request: Mapping[str, str], timeout_s: float, start_s: float = 0.0) -> dict[str, Any]:
        """Send a request and return the daemon's answer. `start_s` is how long to wait for a daemon that is still
        starting."""
        answers = self.follow(request, timeout_s, start_s)
        try:
            return next(answers)
        finally:
            answers.close()

    def follow(
        self, request: Mapping[str, str], timeout_s: float, start_s: float = 0.0
    ) -> Generator[dict[str, Any], None, None]:
        """Send a request, and yield the answer and all further ones, with at most `timeout_s` between two. Close the
        generator to stop.

        `start_s` is how many seconds to keep trying to connect to a daemon that is still starting. The client's error is
        raised if the daemon refuses or closes the connection.
        """
        is_first = True
        for line in self._exchange_lines(json.dumps(dict(request)).encode() + b"\n", timeout_s, time.monotonic() + start_s):
            yield self._parse_answer(line, needs_ok=is_first and self._confirms)
            is_first = False
        raise self._error(f"the {self._name} closed the connection") from ConnectionResetError()

    def _exchange_lines(self, request: bytes, timeout_s: float, connect_deadline_s: float) -> Generator[bytes, None, None]:
        """Connect, send the request, and yield the lines that the daemon sends back. Socket errors become errors with
        advice.

        `connect_deadline_s` is the time of `time.monotonic` until which connecting is retried.
        """
        try:
            with self._connect(timeout_s, connect_deadline_s) as connection, connection.makefile("rb") as lines:
                connection.sendall(request)
                yield from lines
        except PermissionError as error:
            import shlex  # noqa: PLC0415  see above

            from picluster.core.system.sudo_user import build_sudo_command  # noqa: PLC0415

            raise self._error(f"no permission to open {self._path}. Run: {shlex.join(build_sudo_command())}") from error
        except OSError as error:
            fix = f"check that it is running: systemctl status {self._unit}"
            raise self._error(f"no {self._name} is responding at {self._path} ({error}); {fix}") from error

    def _connect(self, timeout_s: float, deadline_s: float) -> socket.socket:
        """Connect to the daemon's socket, retrying until the monotonic time `deadline_s` unless permission is denied."""
        while True:
            connection = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
            connection.settimeout(timeout_s)
            try:
                connection.connect(self._path)
            except OSError as error:
                connection.close()
                if isinstance(error, PermissionError) or time.monotonic() >= deadline_s:
                    raise
                time.sleep(RETRY_S)
            else:
                return connection

    def _parse_answer(self, line: bytes, *, needs_ok: bool) -> dict[str, Any]:
        """Parse a line of JSON from the daemon, and return it without `ok`. Raise the client's error for a refusal or a
        foreign answer.

        With `needs_ok`, an object that has neither `ok` nor `error` counts as foreign; without it, as a success.
        """
        try:
            answer = json.loads(line)
        except ValueError:
            answer = None
        if not isinstance(answer, dict) or (needs_ok and not ("ok" in answer or "error" in answer)):
            raise self._error(f"the program at {self._path} is not the {self._name}; to see what is listening, run: ss -xlp")
        if not answer.pop("ok", "error" not in answer):
            raise self._error(str(answer.get("error")))
        return answer
