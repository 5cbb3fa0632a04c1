"""The headline in large letters, for large screens that are read from across the room."""

from __future__ import annotations

from picluster.core.conditions.survival import Outlook
from picluster.core.console.canvas import Frame, Line, Panel
from picluster.core.console.palette import STATES
from picluster.core.model.events import Severity
from picluster.core.model.snapshot import ClusterSnapshot
from picluster.core.texts.headlines import find_main_headline, list_headlines

ROWS = 5
LETTERS = "a25755 c34443 d65556 e74647 f74644 h55755 i72227 k55655 o75557 r65655 s34216 t72222 u55557 v55552"
FONT = {word[0]: [f"{int(row, 8):03b}" for row in word[1:]] for word in LETTERS.split()} | {
    "w": ["10001", "10001", "10101", "10101", "01010"],
    "m": ["10001", "11011", "10101", "10001", "10001"],
    "n": ["1001", "1101", "1011", "1001", "1001"],
    " ": ["0"] * ROWS,
}
"""Each letter as five rows of cells."""
SCALE = 2
GAP = 4
NEWS_S = 300.0


def draw_large_letters(text: str, mark: str, scale: int) -> list[str]:
    """Return the text in large letters, as five rows of `mark`. Each dot of a letter is `scale` marks wide."""
    rows = ("0".join(FONT[letter][row] for letter in text.lower()) for row in range(ROWS))
    return ["".join((mark if cell == "1" else " ") * scale for cell in row) for row in rows]


def _choose_headline(snapshot: ClusterSnapshot) -> Outlook:
    """Good news has the banner only for `NEWS_S` after a move. Then the outlook has it."""
    main = find_main_headline(snapshot)
    is_recent = any(floating.last_move and floating.last_move.ago_s < NEWS_S for floating in snapshot.addresses)
    is_stale = main.severity is Severity.INFO and not (main.word == "MOVED" and is_recent)
    return list_headlines(snapshot)[-1] if is_stale else main


def measure_width(snapshot: ClusterSnapshot) -> int:
    """Return the width in terminal cells that the banner needs for the cluster's present outlook."""
    return len(draw_large_letters(_choose_headline(snapshot).word, "#", SCALE)[0]) + GAP


def _draw(snapshot: ClusterSnapshot, frame: Frame, height: int) -> list[Line]:
    """Return the lines that show the cluster's outlook, such as SAFE, in large coloured letters."""
    cluster_outlook = _choose_headline(snapshot)
    return [
        frame.draw_row((row, STATES[cluster_outlook.severity]))
        for row in draw_large_letters(cluster_outlook.word, frame.glyphs.course[-1], SCALE)
    ][:height]


PANEL = Panel(_draw, lambda _snapshot, _frame: (ROWS,))
