"""Finds the notes that several new apps have in common, so that `picluster services add` prints each only once."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field, replace

from picluster.apps.commands.import_services import DIFFERENT, NOT_CARRIED_OVER, NOT_NEEDED
from picluster.apps.commands.planned_app import PlannedApp
from picluster.core.texts.layout import join_paragraphs
from picluster.errors import Mistake

OTHER = ""
HEADINGS = (NOT_CARRIED_OVER, DIFFERENT, NOT_NEEDED, OTHER)


@dataclass(slots=True)
class _Note:
    """One statement, with all apps and Compose keys of which it is true."""

    heading: str
    text: str
    apps: list[str] = field(default_factory=list)
    occurrences: list[Mistake] = field(default_factory=list)


class GroupedNotes:
    """The notes on several new apps, grouped by the apps that they apply to."""

    def __init__(self, apps: Sequence[PlannedApp], *, verbose: bool = True) -> None:
        self._notes: dict[tuple[str, str], _Note] = {}
        for app in apps:
            for heading, mistakes in ((NOT_CARRIED_OVER, app.imported.left), (DIFFERENT, app.imported.changed)):
                for mistake in mistakes:
                    self._add_note(app.name, heading, f"{mistake.wrong}. {mistake.fix}.").occurrences.append(mistake)
            for key in app.imported.own if verbose else ():
                self._add_note(app.name, NOT_NEEDED, key)
            for paragraph in join_paragraphs(app.notes):
                self._add_note(app.name, OTHER, paragraph)

    def describe_own_notes(self, app: str) -> Iterator[str]:
        """Yield the lines of the notes that apply to this app and to no other."""
        return self._describe_group([app])

    def describe_shared_notes(self) -> Iterator[str]:
        """Yield a paragraph for each set of apps that have notes in common, the largest set first."""
        groups = dict.fromkeys(tuple(note.apps) for note in self._notes.values() if len(note.apps) > 1)
        for apps in sorted(groups, key=len, reverse=True):
            yield from ("", f"For {', '.join(apps)}:", *self._describe_group(list(apps)))

    def _add_note(self, app: str, heading: str, text: str) -> _Note:
        """Record that the note with this heading and text applies to the app, and return that note."""
        note = self._notes.setdefault((heading, text), _Note(heading, text))
        if app not in note.apps:
            note.apps.append(app)
        return note

    def _describe_group(self, apps: list[str]) -> Iterator[str]:
        """Yield the lines of the notes that apply to exactly these apps, under their headings."""
        for heading in HEADINGS:
            notes = [note for note in self._notes.values() if note.apps == apps and note.heading == heading]
            if not notes:
                continue
            if heading == NOT_NEEDED:
                yield f"{heading} {', '.join(note.text for note in notes)}"
                continue
            if heading:
                yield heading
            for note in notes:
                yield from _describe_note(note)


def describe_notes_of_one_app(app: PlannedApp) -> Iterator[str]:
    """Yield the app's further notes, each only once."""
    notes = GroupedNotes([replace(app, imported=replace(app.imported, left=(), changed=()))], verbose=False)
    return notes.describe_own_notes(app.name)


def _describe_note(note: _Note) -> Iterator[str]:
    """Yield the lines of a note. If it is about the Compose files of several apps, their places follow its text."""
    mark = "!" if note.heading == NOT_CARRIED_OVER else " "
    if not note.occurrences:
        yield from note.text.splitlines()
    elif len(note.apps) == 1:
        yield from (f"{mark} {mistake}" for mistake in note.occurrences)
    else:
        yield f"{mark} {note.text}"
        yield from (f"    {str(mistake).removesuffix(f': {note.text}')}" for mistake in note.occurrences)
