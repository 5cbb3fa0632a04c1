"""The start condition of a service with volumes that are not copied:

    python3 -m picluster.volumes.system.folder_gate SERVICE VOLUME=PATH…

A unit asks the replicator first, which calls `admit_folders`. It runs this program on a node without one, and to report a
refusal.
"""

from __future__ import annotations

import sys
import time
from collections.abc import Iterable, Mapping
from contextlib import suppress

from picluster.core.conditions.reasons import Code, Reason
from picluster.core.model.serialization import from_plain
from picluster.core.model.service_notes import note_path, start_note_name
from picluster.core.model.volume_notes import format_opening_note
from picluster.errors import VolumeError
from picluster.provision.remote.failure import Failure
from picluster.provision.remote.node import Node
from picluster.provision.remote.places import read_json_note
from picluster.volumes.remote import folders
from picluster.volumes.rules.admission import StartVerdict, admit
from picluster.volumes.rules.data_marks import FolderNeed
from picluster.volumes.rules.uncopied_folders import build_folder_need, build_folder_source
from picluster.volumes.system.data_versions import find_newest_versions, find_version_refusal

REFUSED = 3


def find_folder_refusal(node: Node, path: str) -> Code | None:
    """Return why the folder is not the data of its volume, or None if it is. Raises OSError or Failure."""
    stored_need = read_json_note(node, folders.NEEDS).get("own", {}).get(path)
    folder = folders.inspect_folder(node, path)
    need = from_plain(FolderNeed, stored_need) if stored_need else None
    verdict = admit(None, build_folder_need("", folder, need), [build_folder_source("", path, folder, need)]).verdict
    return {StartVerdict.START: None, StartVerdict.ASK: Code.DATA_FOREIGN}.get(verdict, Code.DATA_MISSING)


def check_and_mark_folders(node: Node, service: str, paths: Mapping[str, str]) -> Code | None:
    """Return why the service may not start on its folders, or mark them as its own and return None. `paths` has the folder
    of each volume. Raises OSError or Failure."""
    stamps = node.state_path("stamps")
    versions = find_newest_versions(lambda version: service in version.services, stamps)
    for is_start in (False, True):
        for name, path in paths.items():
            if code := find_folder_refusal(node, path) or find_version_refusal(
                node.locate(path), name, versions, stamps, marks=is_start
            ):
                return code
    for path in paths.values():
        try:
            folders.claim_folder(node, path)
        except OSError as error:  # a full card must not stop the service; `up` does it too
            print(f"{path} could not be marked: {error.strerror}", file=sys.stderr)
    return None


def admit_folders(node: Node, service: str, volumes: Iterable[str]) -> None:
    """Raise VolumeError or OSError unless the service may start on its folders, which are then marked. Each of `volumes` is
    VOLUME=PATH."""
    try:
        code = check_and_mark_folders(node, service, _parse_volume_paths(volumes))
    except Failure as error:
        raise VolumeError(str(error)) from error
    if code is not None:
        raise VolumeError(str(Reason(code)))
    node.locate(note_path(start_note_name(service))).unlink(missing_ok=True)


def _parse_volume_paths(volumes: Iterable[str]) -> dict[str, str]:
    """Return the paths by volume name, from arguments of the form VOLUME=PATH."""
    return {name: path for name, _, path in (argument.partition("=") for argument in volumes)}


def main(service: str, *volumes: str) -> int:
    """Return the exit code 0 if the service may start on its folders, which are then marked as its own, and otherwise
    `REFUSED`.

    Each of `volumes` is VOLUME=PATH. A refusal is printed, and leaves a note that tells the executor that it is no crash.
    """
    node = Node()
    note = node.locate(note_path(start_note_name(service)))
    try:
        code = check_and_mark_folders(node, service, _parse_volume_paths(volumes))
    except (OSError, Failure) as error:
        print(error, file=sys.stderr)
        code = Code.DATA_MISSING
    if code is None:
        note.unlink(missing_ok=True)
        return 0
    print(f"{service} does not start: {Reason(code)}. See picluster services", file=sys.stderr)
    with suppress(OSError):
        note.parent.mkdir(parents=True, exist_ok=True)
        note.write_text(
            format_opening_note(time.clock_gettime_ns(time.CLOCK_BOOTTIME), code.value, refused=True), encoding="ascii"
        )
    return REFUSED


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
