"""Picks a program's own lines from its log and the journal of its unit."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import suppress
from datetime import datetime

from picluster.services.containers.image import page_size_advice
from picluster.services.logs.remote.reader import NOISE

SEARCHED_LINES = 10_000
"""While a container is not ready, Podman logs two lines a second, for up to an hour, after the program's last words."""
LINES = 8
MANAGERS = ("systemd", "podman")
"""They write to the journal of a unit, too."""
STARTERS = (" picluster-step", " picluster-start-")
"""The script that starts a container, and that of 0.5.0. It reports its own end if the container has ended first."""
COPY_LOGS = "/run/picluster-rehearsal/logs"
"""In memory. In the app's log, a rehearsal's lines would wear the card, and pass for those of the app."""


def as_journal(log: str, since_s: float, until_s: float = 0.0) -> Iterator[str]:
    """From the format of Podman's driver `k8s-file`: `2026-01-31T09:00:00.123456789+00:00 stdout F text`."""
    for line in log.split("\n"):
        with suppress(ValueError):  # it is still being written
            time, _stream, _part, text = line.split(" ", 3)
            if since_s <= (time_s := datetime.fromisoformat(time).timestamp()) <= (until_s or time_s):
                yield f"{time_s:.6f} copy: {text}"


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
            is_manager = is_manager or (text == "Terminated" and any(name in head for name in STARTERS))
            kept = others if is_manager else own
        if text.strip():
            kept.append("".join(letter for letter in text.rstrip() if letter.isprintable())[:300])
    return [*list(dict.fromkeys(reversed(own if own or only_own else others)))[:most][::-1], *page_size_advice(own)]
