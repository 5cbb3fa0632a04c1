"""What a nightly run has done, and whether the owner gets a message about it."""

from __future__ import annotations

import enum
from collections.abc import Mapping, Sequence

from picluster.core.frozen import frozen_dataclass
from picluster.core.model.nightly import LastRun, NightResult
from picluster.core.texts.amounts import join_first_few

RUN = "the run"
"""The subject of a note about the whole night."""
HELD_NIGHTS = 3
"""Something that is held back is told after this many nights in a row, and then once a week."""
WEEK_NIGHTS = 7
MONTH_NIGHTS = 30


class NoteKind(enum.Enum):
    """In the order of a message, whose end may be cut off."""

    FAILED = "failed"
    UNDONE = "undone"
    INSTALLED = "installed"
    HELD = "held"
    """It could not be done tonight, for a reason that may pass."""
    SKIPPED = "skipped"
    """It is left to the owner."""
    TESTED = "tested"


@frozen_dataclass
class Note:
    kind: NoteKind
    subject: str
    text: str

    @property
    def key(self) -> str:
        """Equal for the notes of several nights that are no news to each other."""
        return f"{self.kind.value} {self.text if self.kind is NoteKind.SKIPPED else self.subject}"


def count_nights(before: Mapping[str, int], notes: Sequence[Note]) -> dict[str, int]:
    """Return for how many nights in a row each note was made, by its key.

    A run that ended early breaks no row. Nor does anything that is held back break the row of a skip, which it may hide.
    """
    lasting = {note.key: before.get(note.key, 0) + 1 for note in notes if note.kind in (NoteKind.HELD, NoteKind.SKIPPED)}
    if any(note.subject == RUN for note in notes):
        return {**before, **lasting}
    is_held = any(note.kind is NoteKind.HELD for note in notes)
    return {key: count for key, count in before.items() if is_held and key.startswith(NoteKind.SKIPPED.value)} | lasting


def summarize_night(notes: Sequence[Note], nights: Mapping[str, int], ended_s: float) -> LastRun:
    """`nights` is the result of `count_nights`, with tonight."""
    notes = sorted(notes, key=lambda note: list(NoteKind).index(note.kind))
    kinds = {note.kind for note in notes}
    result = NightResult.HELD_BACK if NoteKind.HELD in kinds else NightResult.COMPLETE
    if kinds & {NoteKind.FAILED, NoteKind.UNDONE}:
        result = NightResult.FAILED
    news = [note for note in notes if _is_news(note, nights.get(note.key, 0))]
    title = _choose_title([note for note in news if note.kind is news[0].kind], nights) if news else ""
    return LastRun(int(ended_s), int(result), tuple(note.text for note in notes), title)


def _is_news(note: Note, nights: int) -> bool:
    if note.kind is NoteKind.HELD:
        return nights % WEEK_NIGHTS == HELD_NIGHTS
    if note.kind is NoteKind.SKIPPED:
        return nights % MONTH_NIGHTS == 1
    return note.kind is not NoteKind.TESTED


def _choose_title(notes: Sequence[Note], nights: Mapping[str, int]) -> str:
    subjects = join_first_few(list(dict.fromkeys(note.subject for note in notes)))
    return {
        NoteKind.FAILED: "The nightly run needs your attention",
        NoteKind.UNDONE: f"The nightly update of {subjects} was undone",
        NoteKind.INSTALLED: f"Updated {subjects}",
        NoteKind.HELD: f"Nightly updates have been held back for {nights.get(notes[0].key)} nights",
        NoteKind.SKIPPED: f"The nightly run has skipped {subjects}",
    }[notes[0].kind]
