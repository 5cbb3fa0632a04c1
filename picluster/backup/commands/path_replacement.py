"""Replaces one file or folder of a service on this node by that of a version, and sets the present one aside."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path

from picluster.backup.commands.chosen_version import describe_version
from picluster.backup.commands.data_replacement import DataReplacement
from picluster.backup.commands.node_agent import read_replicator_state
from picluster.backup.commands.on_node import NodeBackups, print_progress, print_result
from picluster.backup.restoring import BLOCK, ROOM_SHARE, RestorePlan
from picluster.backup.single_path import VolumePath
from picluster.backup.system.path_swap import check_present_path, swap_in_path
from picluster.backup.versions import Version
from picluster.core.conditions.volume_status import advise_on_room
from picluster.core.console.dialogue import confirm
from picluster.core.model.readable_sizes import format_size
from picluster.core.model.serialization import Plain
from picluster.core.model.services import Service
from picluster.errors import BackupError


class PathReplacement(DataReplacement):
    """The services are stopped for the swap, so none has the file open or can put a link in its way."""

    def __init__(
        self,
        node: NodeBackups,
        service: Service,
        version: Version,
        into: Mapping[str, str],
        identity: str,
        place: VolumePath,
    ) -> None:
        """Raises BackupError if the version lacks the path, or cannot give it alone. Nothing is changed."""
        super().__init__(node, service, version, into, identity)
        self._place = place
        self._targets = {path: volume for path, volume in self._targets.items() if volume == place.volume}
        self._top = next(iter(self._targets), "")
        self._subject = f"{place.seen} of {service.app_name}"
        self._retry = "Run this command again"
        stored = node.restoring.survey_path(version, self._top, place) if self._top else None
        if stored is None:
            fix = f"Choose another with --at or --id; picluster backup {service.app_name} --list shows them"
            raise BackupError(f"the backup from {describe_version(version)} has no file or folder {place.seen}. {fix}")
        self._stored = stored
        self._kept_folder = ""
        """The folder on the node with what was replaced, if there was anything."""

    def run(self, *, dry_run: bool, then_start: bool, yes: bool, as_json: bool) -> int:
        """Ask, restore the path, print the result, and return the exit code. A dry run prints only the question."""
        stored = self._stored
        count = f"{stored.files} file{'' if stored.files == 1 else 's'}, " if stored.is_folder else ""
        is_well = True
        message = (
            f"Restore {self._subject} ({count}{format_size(stored.bytes)}) on {self._node.name} from the backup of "
            f"{describe_version(self._version)}? {self._service.app_name} will be stopped briefly. Whatever is at that "
            "path now is set aside."
        )
        if not dry_run:
            if not confirm(message, yes=yes):
                return 0
            with self._node.data.lock_volumes(self._service):
                is_well, message = self.carry_out(then_start=then_start)
        facts: dict[str, Plain] = {
            "path": self._place.seen,
            "version": self._version.id,
            "files": stored.files,
            "bytes": stored.bytes,
        }
        print_result(
            {"well": is_well, "told": message, **facts, "kept": self._kept_folder or None}, [message], as_json=as_json
        )
        return 0 if is_well else 1

    def carry_out(self, *, then_start: bool) -> tuple[bool, str]:
        """One path must not pass for the data of a volume that is lost or half restored."""
        self._node.stamps.check_present(self._service)
        for volume in self._service.volumes:
            if read_replicator_state(volume).get("lost"):
                raise BackupError(f"the data in {volume.name} is lost. Run picluster restore {self._service.app_name}")
        return super().carry_out(then_start=then_start)

    def _replace_data(self) -> str:
        data = self._node.data
        place = self._place
        volume = place.volume
        plan = RestorePlan(self._version, {}, targets={self._top + place.inside: volume})
        if not self._node.restoring.can_fetch_while_running(plan):
            self._stop_users_and_open_volumes()
        if any(map(data.is_half_restored, self._service.volumes)):
            self._retry = f"Run picluster restore {self._service.app_name}"
            raise BackupError("a restore of all data is unfinished")
        data.check_place(volume)
        check_present_path(place, self._stored)
        if (size := self._stored.bytes + self._stored.files * BLOCK) > data.measure_room(volume.path) * ROOM_SHARE:
            raise BackupError(f"{place.seen} needs {format_size(size)} beside the current data. {advise_on_room(volume)}")
        print_progress(f"fetching {place.seen} from {describe_version(self._version)}")
        self._node.restoring.fetch(plan)
        self._stop_users_and_open_volumes()
        self._require_lease()
        download = Path(data.choose_download_directory(volume))
        self._kept_folder = swap_in_path(place, self._stored, Path(f"{download}{self._top}"))
        data.remove(str(download))
        self._require_lease()
        return f" What it replaced is kept: picluster services kept {self._service.app_name}" if self._kept_folder else ""
