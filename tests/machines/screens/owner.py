"""An owner at a terminal of 80 columns and 24 lines. If PICLUSTER_TRANSCRIPTS names a folder, it gets all that was shown."""

import os
import re
import shlex
from pathlib import Path

from tests.machines.moves.test_one_pi_becomes_three import QUESTIONS

COLUMNS = 80
LINES = 24
ABOUT_THE_LAB = re.compile(r"^(! (load|watchdog) |( ▲ pi\d| +) (load|\w+ pressure): ).*\n(   .*\n)*", re.MULTILINE)
"""Virtual Pis have no watchdog, and share the load of this machine. These warnings are true, and may take room."""


def fold(screen):
    """The rows of the terminal, which breaks long lines anywhere."""
    return [line[start : start + COLUMNS] for line in screen.splitlines() for start in range(0, len(line) or 1, COLUMNS)]


def answer(question):
    return next(reply for pattern, reply in QUESTIONS.items() if re.search(pattern, question))


class Owner:
    def __init__(self, stage):
        self.stage = stage
        self.chapter = ""
        self.misses = []
        stage.columns = COLUMNS

    def types(self, line, *, code=0, shows=()):
        """`shows` has to be on the last screen. Returns all rows."""
        said = self.stage.picluster(
            *shlex.split(line), answers=[("|".join(QUESTIONS), answer)] * 20, code=None, most_s=900.0
        )
        rows = fold(said.screen)
        self._record("\n".join([f"$ picluster {line}", *rows, ""]))
        rows = ABOUT_THE_LAB.sub("", "\n".join([*rows, ""])).splitlines()
        if code not in (None, said.code):
            self.misses.append(f"{self.chapter}: {line} ends with {said.code}")
        last_screen = " ".join(" ".join(rows[1 - LINES :]).split())
        self.misses += [f"{self.chapter}: {line} does not show {words!r}" for words in shows if words not in last_screen]
        return rows

    def sees_all_of(self, line, *, code=0, shows=()):
        """The next prompt needs a line too."""
        count = len(self.types(line, code=code, shows=shows))
        if count >= LINES:
            self.misses.append(f"{self.chapter}: {line} takes {count} lines")

    def _record(self, text):
        print(text, flush=True)
        if folder := os.environ.get("PICLUSTER_TRANSCRIPTS"):
            with Path(folder, f"{self.chapter}.txt").open("a", encoding="utf-8") as transcript:
                transcript.write(text)
