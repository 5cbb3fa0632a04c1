"""Picks a program's own lines from the journal of its unit."""

from __future__ import annotations

import re
from collections.abc import Sequence

from picluster.services.containers.image import page_size_advice

SEARCHED_LINES = 10_000
"""While a container is not ready, Podman logs two lines a second, for up to an hour, after the program's last words."""
LINES = 8
MANAGERS = ("systemd", "podman")
"""They write to the journal of a unit, too."""
NOISE = re.compile(r"conmon \w+ <.*|[0-9a-f]{64}|\S+: (open already|turn \d+, .*|1: printf: printf: I/O error)")
"""Podman's monitor, the ID of a container, the opening of a volume, and a health check that came too late."""


def program_lines(journal: Sequence[str], *, only_own: bool = False, most: int = LINES) -> list[str]:
    """The program's own last lines, each once; if it wrote none, those of systemd and Podman. `journal` has the format
    `short-unix` without host names: `1766719267.5 name[12]: text`."""
    own: list[str] = []
    others: list[str] = []
    kept = others
    for line in journal:
        head, _, text = line.partition(": ")
        if line.startswith(" "):
            text = line.strip()  # the next line of the same message
        else:
            is_manager = head.partition(" ")[2].partition("[")[0] in MANAGERS or bool(NOISE.fullmatch(text))
            is_manager = is_manager or (text == "Terminated" and " picluster-start-" in head)  # its container was quicker
            kept = others if is_manager else own
        if text.strip():
            kept.append("".join(letter for letter in text.rstrip() if letter.isprintable())[:300])
    return [*list(dict.fromkeys(reversed(own if own or only_own else others)))[:most][::-1], *page_size_advice(own)]
