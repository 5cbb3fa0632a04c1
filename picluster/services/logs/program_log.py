"""Picks a program's own lines from its log and the journal of its unit."""

from __future__ import annotations

from collections.abc import Sequence

from picluster.runtime.layer_places import REMOVAL
from picluster.services.containers.image import advise_on_page_size
from picluster.services.logs.remote.reader import NOISE

SEARCHED_LINES = 10_000
"""The number of log lines to search. While a container is not ready, Podman logs two lines a second, for up to an hour,
after the program's last line."""
LINES = 8
MANAGERS = ("systemd", "podman")
"""The programs that write to the journal of a unit besides the unit's own."""
COPY_LOGS = "/run/picluster-rehearsal/logs"
"""The folder in memory for the logs of rehearsals. In the app's log, their lines would wear the card, and pass for those of
the app."""


def extract_program_lines(journal: Sequence[str], *, only_own: bool = False, most: int = LINES) -> list[str]:
    """Return the program's last distinct lines from the journal, followed by advice if they show a page size problem.

    If it wrote none, those of systemd and Podman are returned, unless `only_own` is set. `journal` has the format
    `short-unix` without host names: `1766719267.5 name[12]: text`. `most` limits the number of lines, not counting the
    advice.
    """
    own_lines: list[str] = []
    manager_lines: list[str] = []
    destination = manager_lines
    for line in journal:
        head, _, text = line.partition(": ")
        if line.startswith(" "):
            text = line.strip()  # the next line of the same message
        else:
            is_manager = head.partition(" ")[2].partition("[")[0] in MANAGERS or bool(NOISE.fullmatch(text))
            destination = manager_lines if is_manager or text.endswith(REMOVAL) else own_lines
        if text.strip():
            destination.append("".join(letter for letter in text.rstrip() if letter.isprintable())[:300])
    return [
        *list(dict.fromkeys(reversed(own_lines if own_lines or only_own else manager_lines)))[:most][::-1],
        *advise_on_page_size(own_lines),
    ]
