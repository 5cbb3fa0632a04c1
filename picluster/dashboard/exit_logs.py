"""Fetches the last lines that a container wrote before it exited. Pure, except for the command that it starts by `begin`.

Heartbeats are not encrypted and carry no log lines, so `picluster services logs` reads them over SSH, in another process.
"""

from __future__ import annotations

from picluster.core.model.services import Exit
from picluster.core.texts.exits import describe_exit
from picluster.dashboard.actions import ChildCommand, CommandStarter

LINE_COUNT = 10
WAITING = ("reading the log …",)
NEEDS_AN_ANSWER = ("The Pi asks for a password or a confirmation. Press p to give it and read them.",)


class ExitLogs:
    """Runs one command at a time, and none while no exit is on the screen."""

    def __init__(self, begin: CommandStarter) -> None:
        self._begin = begin
        self._command: ChildCommand | None = None
        self._asked: Exit | None = None
        self._has_asked_user = False
        self._lines: dict[str, tuple[float, tuple[str, ...]]] = {}
        """The time of the exit and its lines, by service."""

    def read_lines(self, ending: Exit | None) -> tuple[str, ...]:
        """Return the lines before this exit without waiting, and start fetching them if they are not known.

        Meanwhile those of the container's previous exit are returned, since it may crash faster than its log is read. A
        failure is shown in place of the lines. It is tried again once None was passed, when the page was closed.
        """
        self._collect_output()
        if ending is None:
            self._lines.clear()
            return ()
        at_s, lines = self._lines.get(ending.service, (None, WAITING))
        if at_s != ending.at_s and self._command is None:
            self._asked = ending
            self._has_asked_user = False
            self._command = self._begin(("services", "logs", ending.service, "--previous", "-n", str(LINE_COUNT)))
        return lines

    def _collect_output(self) -> None:
        command = self._command
        if command is None or self._asked is None:
            return
        if command.question:  # at each turn: Python misses a signal that comes between its prompt and its read
            self._has_asked_user = True
            command.interrupt()
        if command.code is not None:
            lines = NEEDS_AN_ANSWER if self._has_asked_user else tuple(command.output_lines())
            if lines and lines[0].startswith(f"{self._asked.service} {describe_exit(self._asked)} on "):
                lines = lines[1:]  # the page has that line already
            self._lines[self._asked.service] = self._asked.at_s, lines or ("it wrote nothing",)
            self._command = None

    def close(self) -> None:
        if self._command is not None and self._command.code is None:
            self._command.interrupt()
