"""The symbols of the dashboard, in Unicode and in ASCII, one cell each.

The Unicode ones are in the usual terminal fonts (geometric shapes, box drawing). None is an emoji: their width differs
between terminals.
"""

from __future__ import annotations

import unicodedata
from collections.abc import Mapping

from picluster.core.conditions.link_faults import PathState
from picluster.core.frozen import frozen_dataclass
from picluster.core.model.events import Severity
from picluster.core.model.snapshot import NodeState


@frozen_dataclass
class Glyphs:
    """One set of symbols for all panels."""

    states: Mapping[NodeState, str]
    rule: str
    ellipsis: str
    arrow: str
    dot: str
    """Separates the parts of a line."""
    good: str
    attention: str
    bad: str
    voter_alive: str
    voter_missing: str
    bar: tuple[str, ...]
    """A cell of a bar from empty to full."""
    course: tuple[str, ...]
    """A cell of a graph from low to high."""
    ways: Mapping[PathState, str]
    """The state of a link; a loss is drawn as a digit instead, its tenths."""
    up_down: str
    led: tuple[str, str]
    """An LED on a board: dark, lit."""
    box: tuple[str, str, str, str, str]
    """The corners of a card, the upper ones first, and its side."""
    only_ascii: bool

    def mark(self, severity: Severity) -> str:
        return {Severity.INFO: self.good, Severity.WARNING: self.attention, Severity.BAD: self.bad}[severity]

    def clean(self, text: str) -> str:
        """Replace the text's non-printable characters, and convert it to ASCII if this set of symbols requires that."""
        if not text.isprintable():
            text = "".join(character if character.isprintable() else _replace_unprintable(character) for character in text)
        if self.only_ascii and not text.isascii():
            text = "".join(character if character.isascii() else _convert_to_ascii(character) for character in text)
        return text


def _replace_unprintable(character: str) -> str:
    """Return a space for white space, and a question mark for any other character."""
    return " " if character.isspace() else "?"


_ASCII = {
    "→": "->",
    "·": "-",
    "…": "...",
    "–": "-",
    "—": "-",
    "✕": "x",
    "×": "x",
    "µ": "u",
    "↑": "^",
    "↓": "v",
    "’": "'",
    "°": "",
}


def _convert_to_ascii(character: str) -> str:
    """Return the letter without its accent, a replacement for a known symbol, or a question mark."""
    unaccented = unicodedata.normalize("NFKD", character).encode("ascii", "ignore").decode()
    return _ASCII.get(character, unaccented or "?")


UNICODE = Glyphs(
    states={
        NodeState.HOLDER: "●",
        NodeState.READY: "○",
        NodeState.WITNESS: "◇",
        NodeState.STANDBY: "◐",
        NodeState.STARTING: "◌",
        NodeState.DEGRADED: "▲",
        NodeState.NO_QUORUM: "■",
        NodeState.LEFT: "–",
        NodeState.SILENT: "✕",
    },
    rule="─",
    ellipsis="…",
    arrow="→",
    dot="·",
    good="●",
    attention="▲",
    bad="✕",
    voter_alive="●",
    voter_missing="✕",
    bar=("─", "╸", "━"),
    course=("▁", "▂", "▃", "▄", "▅", "▆", "▇", "█"),
    ways={
        PathState.ITSELF: "╲",
        PathState.GOOD: "·",
        PathState.LOSSY: "·",
        PathState.ONE_WAY: "✕",
        PathState.BROKEN: "✕",
        PathState.AWAY: "–",
        PathState.UNKNOWN: " ",
    },
    up_down="↑↓",
    led=("○", "●"),
    box=("╭", "╮", "╰", "╯", "│"),
    only_ascii=False,
)

ASCII = Glyphs(
    states={
        NodeState.HOLDER: "@",
        NodeState.READY: "o",
        NodeState.WITNESS: "w",
        NodeState.STANDBY: "=",
        NodeState.STARTING: ".",
        NodeState.DEGRADED: "!",
        NodeState.NO_QUORUM: "#",
        NodeState.LEFT: "-",
        NodeState.SILENT: "x",
    },
    rule="-",
    ellipsis="~",
    arrow=">",
    dot="-",
    good="*",
    attention="!",
    bad="x",
    voter_alive="*",
    voter_missing="x",
    bar=(".", "#"),
    course=("_", ".", "-", "=", "+", "*", "%", "#"),
    ways={
        PathState.ITSELF: "\\",
        PathState.GOOD: ".",
        PathState.LOSSY: ".",
        PathState.ONE_WAY: "X",
        PathState.BROKEN: "x",
        PathState.AWAY: "-",
        PathState.UNKNOWN: " ",
    },
    up_down="^v",
    led=(".", "@"),
    box=("+", "+", "+", "+", "|"),
    only_ascii=True,
)


def choose_glyphs(encoding: str | None) -> Glyphs:
    """Return the Unicode symbols if the terminal's encoding has all of them, otherwise the ASCII ones."""
    signs = (UNICODE.rule, UNICODE.ellipsis, UNICODE.arrow, UNICODE.up_down, *UNICODE.box)
    all_symbols = "".join((*UNICODE.states.values(), *UNICODE.bar, *UNICODE.course, *UNICODE.ways.values(), *signs))
    try:
        all_symbols.encode(encoding or "ascii")
    except (UnicodeEncodeError, LookupError):
        return ASCII
    return UNICODE
