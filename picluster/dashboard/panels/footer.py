"""The last line with the keys or a question, and the help page."""

from __future__ import annotations

from collections.abc import Sequence

from rich.cells import cell_len

from picluster.core.console.canvas import Frame, Line
from picluster.core.console.palette import PLAIN, QUIET, STRONG, WARNING
from picluster.core.frozen import frozen_dataclass
from picluster.dashboard.navigation import HELP_SECTIONS
from picluster.lights.lamp_glyphs import draw_state_legend


@frozen_dataclass
class Key:
    """A key, or several such as `1-5`, in the help line and on the help page."""

    keys: str
    word: str
    """One word for the key line."""
    meaning: str = ""
    """The explanation on the help page."""


TERM_CELLS = 13
PERMANENT_KEYS = (Key("?", "help"), Key("q", "quit"))
NAVIGATION_KEYS = (
    Key("↑↓ Enter", "details", "select a service or a node, and show its details; Esc goes back"),
    Key("C M", "sort", "sort the services by CPU or by memory; again: as before"),
    Key("Tab", "nodes", "all readings, the majority, and the links between the nodes"),
    Key("!", "problems", "all problems and notices"),
    Key("/", "filter", "filter by name, state or role"),
)
COLUMN_MEANINGS = (
    ("CPU", "100 % is one core"),
    ("restarts", "how often it was restarted, and how it last ended"),
    ("failover", "the node that takes over the service if its current node fails"),
    ("copy", "the age of its data on that node"),
    ("volume", "how full its fullest volume is"),
    ("backup", "the age of its last backup"),
    ("links", "whether it receives from each node; Tab explains the symbols"),
    ("ping", "the round trip between it and this dashboard"),
    ("jitter", "how much its heartbeat timing varies"),
    ("loss", "packet loss to and from it, on its worst link"),
)


def draw_prompt(prompt: str, frame: Frame) -> list[Line]:
    """Return a question or message in as many lines as it needs. Choices, which two spaces part, stay whole."""
    texts: list[str] = []
    for part in prompt.split("  "):
        if texts and cell_len(f"{texts[-1]}  {part}") <= frame.inner_width:
            texts[-1] += f"  {part}"
        else:
            texts += frame.wrap(part, frame.inner_width)
    return [frame.draw_row((text, WARNING)) for text in texts]


def draw_key_line(keys: Sequence[Key], frame: Frame) -> Line:
    """Return the line with all keys that fit, always with help and quit."""
    room = frame.inner_width - sum(_measure_key_width(key) for key in PERMANENT_KEYS)
    visible_keys: list[Key] = []
    for key in keys:
        room -= _measure_key_width(key)
        if room < 0:
            break
        visible_keys.append(key)
    return frame.draw_row(
        *(piece for key in (*visible_keys, *PERMANENT_KEYS) for piece in ((key.keys, STRONG), (f" {key.word}  ", QUIET)))
    )


def _measure_key_width(key: Key) -> int:
    return cell_len(key.keys) + cell_len(key.word) + 3


def draw_help_page(keys: Sequence[Key], first_section: str, frame: Frame, height: int) -> list[Line]:
    """Return the help page, which explains the keys, lamps and columns. If it is too long, it begins at `first_section`."""
    bodies = (
        _draw_definitions([(key.keys, key.meaning) for key in (*keys, *NAVIGATION_KEYS) if key.meaning], frame),
        draw_state_legend(frame),
        _draw_definitions(COLUMN_MEANINGS, frame),
    )
    sections = [[frame.draw_heading(title), *body] for title, body in zip(HELP_SECTIONS, bodies, strict=True)]
    if sum(map(len, sections)) > height:
        sections = sections[HELP_SECTIONS.index(first_section) :]
    return [line for section in sections for line in section][:height]


def _draw_definitions(pairs: Sequence[tuple[str, str]], frame: Frame) -> list[Line]:
    """Return the wrapped lines of each (term, meaning), with the terms in a bold column."""
    return [
        frame.draw_row((frame.fit("" if number else term, TERM_CELLS), STRONG), (text, PLAIN))
        for term, meaning in pairs
        for number, text in enumerate(frame.wrap(meaning, max(8, frame.inner_width - TERM_CELLS)))
    ]
