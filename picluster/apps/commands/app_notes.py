"""What `services add` tells the owner about a new app's images, files and data, and about the inventory's new warnings.

A note that several new apps have in common is printed only once.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path

from picluster.apps.commands.earlier_import import describe_replaced_services, warn_of_similar_import
from picluster.apps.commands.import_services import DIFFERENT, NOT_CARRIED_OVER, NOT_NEEDED
from picluster.apps.commands.planned_app import PlannedApp
from picluster.apps.compose.conversion import ConvertedProject
from picluster.apps.compose.mounts import DOCKER_VOLUMES
from picluster.apps.compose.ports import PRIVATE_PORT
from picluster.apps.compose.project import ComposeProject
from picluster.apps.moves.folder_matching import paths_overlap
from picluster.core.model.containers import is_within
from picluster.core.model.inventory import Inventory
from picluster.core.model.services import Service
from picluster.core.texts.amounts import join_first_few
from picluster.core.texts.layout import join_paragraphs
from picluster.errors import Mistake
from picluster.inventory.apps import AppSource, apps_of
from picluster.inventory.images.known_images import find_known_image
from picluster.inventory.loader import list_inventory_warnings
from picluster.services.mounted_folders.local_folders import has_seed_files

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


DOCUMENT_SUFFIXES = (".json", ".xml", ".csv")
"""Mounted files of these types count as data. Unlike a database or a log, they may have to be there at the first start."""


def find_new_warnings(text: str, old_text: str, source: str) -> tuple[Mistake, ...]:
    """Return the warnings of the inventory `text` that `old_text` did not have, whichever section they are about.

    `source` is the path of the inventory's file, for both texts. A warning that has only moved to another line is not new.
    """
    old_warnings = {replace(warning, line=None) for warning in list_inventory_warnings(old_text, source)}
    return tuple(
        warning for warning in list_inventory_warnings(text, source) if replace(warning, line=None) not in old_warnings
    )


def list_image_notes(app: str, imported: ConvertedProject, *, is_new: bool) -> Iterator[str]:
    for part, draft in zip(imported.names, imported.services, strict=True):
        known = find_known_image(draft.image)
        numbers = (port.number for port in draft.ports if (port.inside, port.protocol) == (known.setup_port, "tcp"))
        port = known.setup_port if draft.host_network else next(numbers, 0)
        if known.note and not known.setup_port:
            yield f"! {app}/{part} {known.note}."
        elif known.note and is_new and port:
            yield f"! {app}/{part} {known.note.replace(f'port {known.setup_port}', f'port {port}')}."
        elif known.note and is_new:
            yield f"! {app}/{part} needs port {known.setup_port} for its first-time setup, and does not publish it."


def drop_fixed_notes(notes: Iterable[Mistake], app: AppSource) -> Iterator[Mistake]:
    """Yield the notes, without those on private ports to which `app` has got a site meanwhile."""
    remaining_keys = {note.key for note in app.changed if note.wrong.startswith(PRIVATE_PORT)}
    return (note for note in notes if not note.wrong.startswith(PRIVATE_PORT) or note.key in remaining_keys)


def list_seed_notes(services: Sequence[Service], inventory: Path, compose: str) -> Iterator[Mistake]:
    """Yield a note for each read-only folder or file beside the file `inventory` that `up` copies.

    `compose` is the file name that the notes cite.
    """
    for source in dict.fromkeys(seed.source for service in services for seed in service.seeds if seed.read_only):
        if has_seed_files(inventory.parent / source):
            fix = "After you edit it on this computer, run picluster up"
            yield Mistake(compose, None, source, "the Pis get a copy of it", fix)


def describe_local_data(
    inventory: Inventory,
    project: ComposeProject,
    imported: ConvertedProject,
    replaced: Mapping[str, Service],
    placed_folders: Mapping[str, str],
) -> Iterator[str]:
    """Yield notes for an app from a local folder: which data is copied or missing, and whether it continues an import.

    `replaced` are the earlier import's services that the app replaces; if there are none, a similar import is warned of.
    `placed_folders` is the key `volumes`. A folder there is named only if it is around those of earlier apps.
    """
    earlier_origins = [folder.origin for app in apps_of(inventory).values() for folder in app.data if folder.volume]

    def is_outermost(origin: str) -> bool:
        overlapping = [one for one in earlier_origins if one and paths_overlap(one, origin)]
        return bool(overlapping) and not any(is_within(origin, one) for one in overlapping)

    origins = (
        volume.origin
        for volume in imported.volumes
        if not (place := placed_folders.get(volume.origin) or placed_folders.get(volume.folder))
        or (not replaced and not place.startswith("/") and is_outermost(volume.origin))
    )
    if paths := [path for path in origins if path.startswith("/") and not path.startswith(DOCKER_VOLUMES)]:
        yield f"These must fit on its Pis: {', '.join(paths)}. To leave one on a NAS, add it to the app's shares."
    if replaced:
        yield from describe_replaced_services(replaced)
        return
    documents = (path for path in imported.data_sources if path.endswith(DOCUMENT_SUFFIXES))
    if paths := sorted(path for path in documents if project.files.is_file(path) is None):
        yield f"! It mounts {join_first_few(paths)}, which this computer does not have."
    yield from warn_of_similar_import(inventory, imported)
