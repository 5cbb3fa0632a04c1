"""What a version records of its data's stamp, and the marks of restored data (`picluster.volumes.rules.admission`)."""

from __future__ import annotations

import os
import shlex
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import replace

from picluster.backup.versions import Version, VolumeContent
from picluster.core.conditions.reasons import Reason
from picluster.core.model.containers import Volume
from picluster.core.model.services import Service
from picluster.errors import BackupError, VolumeError
from picluster.provision.remote.failure import Failure
from picluster.provision.remote.node import Node
from picluster.provision.remote.places import RECORDS, VOLUMES_ROOT, read_json_note
from picluster.provision.versions import Version as InstalledVersion
from picluster.volumes.remote import awaited_restores, earlier_images, folders
from picluster.volumes.rules.admission import Source, StartVerdict, admit
from picluster.volumes.rules.data_marks import DataStamp
from picluster.volumes.rules.record import read_record
from picluster.volumes.rules.snapshots import next_snapshot_name, sort_snapshot_names, turn_of
from picluster.volumes.system.btrfs import VolumeFiles
from picluster.volumes.system.data_versions import MARK, build_admission_program, installed_version, read_version_mark
from picluster.volumes.system.folder_gate import find_folder_refusal

MOST_IMAGES = 20


class DataStamps:
    """Reads and writes which data a volume holds, and which images wrote it. Every method raises BackupError."""

    def __init__(self, node: Node, identity: Callable[[Volume], str], files: VolumeFiles | None = None) -> None:
        """`identity` asks the replicator for the identity of a copied volume."""
        self._node = node
        self._identity = identity
        self._files = files or VolumeFiles(node.locate(VOLUMES_ROOT))

    def check_present(self, service: Service) -> None:
        """Raise BackupError if the service awaits a recovery, or one of its folders is not marked as its real data.

        A version of a folder that is not the volume would hide the real versions.
        """
        with _translate_mark_errors():
            if service.name in awaited_restores.list_awaiting_services(self._node):
                raise BackupError(f"{service.name} needs recovery, so it is not backed up. Run picluster recover")
            for volume in (volume for volume in service.volumes if not volume.is_copied):
                if code := find_folder_refusal(self._node, volume.path):
                    raise BackupError(f"{volume.path} is not backed up ({Reason(code)}). Run picluster recover")

    def stamp_content(
        self, service: Service, volume: Volume, content: VolumeContent, earlier_versions: Sequence[Version]
    ) -> VolumeContent:
        """Return `content` with the stamp for a new version: the data's identity and position, and the images that wrote it.

        The position of an uncopied folder is advanced. A new card learns from `earlier_versions` which images are earlier
        ones.
        """
        installed = self._read_installed_version(service)
        last_content = next(
            (
                earlier_content
                for version in reversed(earlier_versions)
                for earlier_content in version.contents
                if earlier_content.images
            ),
            VolumeContent(""),
        )
        with _translate_mark_errors():
            writer = InstalledVersion.from_mark(read_version_mark(self._node.locate(volume.path)))
        is_writer = writer.digest in ("", installed.digest)
        images = installed.images if is_writer else last_content.images
        learned_images = (
            entry.split()[1]
            for entry in earlier_images.list_earlier_images(self._node)
            if entry.split()[0] in installed.services
        )
        image_history = dict.fromkeys(
            (*installed.earlier_images, *learned_images, *last_content.images, *last_content.earlier_images)
        )
        with _translate_mark_errors():
            identity, position = (
                (self._identity(volume), self._read_copied_position(volume))
                if volume.is_copied
                else self._advance_folder_position(volume)
            )
        older_images = tuple(image for image in image_history if image not in (*images, *installed.undone_images))[
            :MOST_IMAGES
        ]
        return replace(content, identity=identity, position=position, images=images, earlier_images=older_images)

    def check_restore(self, service: Service, version: Version, *, is_agreed: bool = False, path: str = "") -> str:
        """Raise BackupError if a later version of the service than the installed one wrote the backup, unless `is_agreed`.

        Returns a warning, after a space, if this card has never seen the version that wrote it; else an empty string. `path`
        is the only one to restore.
        """
        program = build_admission_program(self._read_installed_version(service), self._node.state_path("stamps"))
        source = Source(
            version.id,
            DataStamp(earlier_images=tuple(image for content in version.contents for image in content.earlier_images)),
        )
        if admit(program, None, [source], version.id if is_agreed else "").verdict is StartVerdict.LATER:
            problem = f"this backup was written by a newer version of {service.name} than the one installed"
            subject = shlex.join(filter(None, (service.name, path)))
            override_command = f"picluster restore {subject} --id {version.short_id} --any-version"
            raise BackupError(
                f"{problem}. Install that version first with picluster up. To restore it anyway: {override_command}"
            )
        known_images = {*program.images, *self._read_installed_version(service).earlier_images}
        has_unknown_writer = any(image not in known_images for content in version.contents for image in content.images)
        if not has_unknown_writer:
            return ""
        return f" Another version of {service.name} wrote this data, and the installed version will use it without a trial."

    def stamp_restored_data(
        self, service: Service, volume: Volume, content: VolumeContent, known_versions: Sequence[Version]
    ) -> None:
        """Stamp a restored volume as the installed version's data, and put an uncopied folder ahead of all `known_versions`.

        `content` is what was restored. This runs while the restore marker still refuses starts.
        """
        folder = self._node.locate(volume.path)
        with _translate_mark_errors():
            installed = self._read_installed_version(service)
            if read_version_mark(folder):  # without a digest, the first version that is installed takes it
                os.setxattr(folder, MARK, installed.mark.encode())
            images = (image for image in (*content.images, *content.earlier_images) if image not in installed.images)
            earlier_images.record_earlier_images(
                self._node, (f"{name} {image} image" for image in images for name in installed.services)
            )
            if volume.is_copied:
                return
            if find_folder_refusal(self._node, volume.path):
                folders.claim_folder(self._node, volume.path, anew=True, identity=content.identity)
            if mark := folders.read_folder_mark(folder):
                positions = sort_snapshot_names(
                    [mark["position"], *(stored.position for version in known_versions for stored in version.contents)]
                )
                folders.advance_folder_position(self._node, volume.path, f"{turn_of(positions[-1]) + 1}-1")

    def release_awaited_services(self, services: Sequence[str]) -> bool:
        """Let these services start again if a recovery has held them back here for their restore. Return whether it had."""
        with _translate_mark_errors():
            was_held = awaited_restores.release_awaiting_services(self._node, list(services))
            if was_held:
                self._node.commands.run("systemctl", "daemon-reload")
        return was_held

    def _read_installed_version(self, service: Service) -> InstalledVersion:
        return installed_version(service.name, self._node.state_path("stamps"))

    def _advance_folder_position(self, volume: Volume) -> tuple[str, str]:
        """Advance the position in an uncopied folder's mark, as each backup does. Return its identity and new position.

        Both are empty if the folder has no mark.
        """
        folder = self._node.locate(volume.path)
        if not (mark := folders.read_folder_mark(folder)):
            return "", ""
        with suppress(OSError):  # a full or read-only disk needs its backup most
            folders.advance_folder_position(
                self._node, volume.path, next_snapshot_name([mark["position"]], turn_of(mark["position"]))
            )
        return mark["identity"], folders.read_folder_mark(folder)["position"]

    def _read_copied_position(self, volume: Volume) -> str:
        """Return the position of a copied volume: the name of the first snapshot that has all of the present data.

        A mirror has only the position in its record, on a voter. Elsewhere the result is empty.
        """
        if volume.mirrored:
            stored_record = read_json_note(self._node, RECORDS).get(volume.name)
            return "" if stored_record is None else read_record(stored_record).position
        last_snapshot = "".join(self._files.snapshots(volume)[-1:])
        return self._files.position(volume) if self._files.has_changes_since(volume, last_snapshot) else last_snapshot


@contextmanager
def _translate_mark_errors() -> Iterator[None]:
    try:
        yield
    except (OSError, Failure, VolumeError) as error:
        raise BackupError(f"the attribute that identifies the service's data cannot be read or written: {error}") from error
