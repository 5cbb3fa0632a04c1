"""What `services add` tells the owner about a new app's images, files and data, and about the inventory's new warnings."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from pathlib import Path

from picluster.apps.commands.earlier_import import describe_replaced_services, warn_of_similar_import
from picluster.apps.commands.planned_app import find_open_port
from picluster.apps.compose.conversion import ConvertedProject
from picluster.apps.compose.ports import ADD_A_SITE
from picluster.apps.mounts.disks import guess_disk
from picluster.core.model.inventory import Inventory
from picluster.core.model.services import Service
from picluster.errors import Mistake
from picluster.inventory.apps import AppSource
from picluster.inventory.images.known_images import find_known_image
from picluster.inventory.loader import list_inventory_warnings
from picluster.services.install.seed_archives import is_marked_as_data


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
        if not known.note:
            continue
        if not known.setup_port:
            yield f"! {app}/{part} {known.note}."
        elif is_new and (port := find_open_port(draft, known.setup_port)):
            yield f"! {app}/{part} {known.note.replace(f'port {known.setup_port}', f'port {port}')}."


def drop_cured_notes(notes: Iterable[Mistake], app: AppSource) -> Iterator[Mistake]:
    """Yield the notes, without the advice to add a site that `app` has got meanwhile."""
    remaining_advice = {note.mend for note in app.changed}
    return (note for note in notes if not note.mend.startswith(ADD_A_SITE) or note.mend in remaining_advice)


def list_seed_notes(services: Sequence[Service], inventory: Path, compose: str) -> list[Mistake]:
    """Return a note for each read-only folder or file of which the Pis get a copy, saying that edits need `picluster up`.

    What the containers write is data, and gets no note. Nor does a source that is missing beside the file `inventory`.
    `compose` is the file name that the notes cite.
    """
    sources = dict.fromkeys(seed.source for service in services for seed in service.seeds if seed.read_only)
    return [
        Mistake(compose, None, source, "the Pis get a copy of it", "After you edit it on this computer, run picluster up")
        for source in sources
        if (inventory.parent / source).exists() and not is_marked_as_data(inventory.parent / source)
    ]


def describe_local_data(
    inventory: Inventory,
    imported: ConvertedProject,
    replaced: Mapping[str, Service],
    placed_folders: Mapping[str, str],
) -> Iterator[str]:
    """Yield notes for an app from a local folder: which disks are copied, and whether it gets an earlier import's data.

    `replaced` are the earlier import's services that the app replaces; if there are none, a similar import is warned of.
    """
    yield from _describe_copied_disks(imported, placed_folders)
    if replaced:
        yield from describe_replaced_services(replaced)
    else:
        yield from warn_of_similar_import(inventory, imported)


def _describe_copied_disks(imported: ConvertedProject, placed_folders: Mapping[str, str]) -> Iterator[str]:
    """Yield lines on the folders of disks that go into the app's volume. Those in `placed_folders` have another place."""
    if paths := [one.origin for one in imported.volumes if guess_disk(one.origin) and one.folder not in placed_folders]:
        yield f"These go into its volume, are replicated and backed up, and must fit on its Pis: {', '.join(paths)}"
        yield f'  To leave one on a NAS, add it to shares, as in shares = ["{paths[0]}"]'
