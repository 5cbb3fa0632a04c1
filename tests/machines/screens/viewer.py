"""`picluster watch` on the controller's terminal, for a test that knows only what is on the screen."""

import re
import sys
import time
from contextlib import ExitStack, contextmanager

from picluster.core.console.diff_renderer import END_UPDATE
from tests.support.pty_jobs import job

PIECE = re.compile(r"\x1b\[(\d+);(\d+)H|\x1b\[[0-9;?]*[a-zA-Z]|([^\x1b]+)")
LOOK_S = 0.2


class Viewer:
    def __init__(self, terminal):
        self._terminal = terminal
        self._cells = {}

    def press(self, keys):
        self._terminal.type(keys.encode())

    def resize(self, columns, lines):
        self._terminal.resize(columns, lines)

    def look(self):
        """Return the screen after the last complete drawing."""
        end_s = time.monotonic() + LOOK_S
        self._terminal.until(lambda: time.monotonic() > end_s, "time to look")
        drawn, _, self._terminal.output = self._terminal.output.rpartition(END_UPDATE)
        line = column = 0
        for piece in PIECE.finditer(drawn):
            if piece[0] == "\x1b[2J":
                self._cells.clear()
            elif piece[1]:
                line, column = int(piece[1]), int(piece[2])
            for character in piece[3] or "":
                self._cells.setdefault(line, {})[column] = character
                column += 1
        return "\n".join("".join(row[key] for key in sorted(row)).rstrip() for _, row in sorted(self._cells.items()))

    def finds(self, pattern, most_s=120.0):
        """Wait until the screen has the pattern, print the screen, and return the match."""
        end_s = time.monotonic() + most_s
        while not (found := re.search(pattern, screen := self.look())):
            assert time.monotonic() < end_s, f"no {pattern!r} on the screen:\n{screen}\n{self._terminal.output[-2000:]}"
        print(screen, flush=True)
        return found


@contextmanager
def watching(stage):
    command = [sys.executable, "-P", "-m", "picluster.cli.main", "watch", str(stage.desk / "home.toml")]
    with ExitStack() as stack:
        with stage.world.controller.enter():
            terminal = stack.enter_context(job(command, stage.environment | {"TERM": "xterm-256color"}))
        yield Viewer(terminal)
