"""The requests by which a node stages an app's existing data in its open volume.

All folders are unpacked beside the present data first, so a copy that fails changes nothing.
"""

from __future__ import annotations

import shlex
from collections.abc import Iterable
from typing import TypeVar

from picluster.core.model.containers import VOLUME_CLIENT, Volume
from picluster.provision.nodes.privileges import Rights
from picluster.provision.nodes.requests import CommandRequest, Reply, UploadRequest
from picluster.services.volume_data.remote.kept import FOLDER_LIST

INCOMING = ".incoming"
ATTRIBUTES = ("user.*", "trusted.*", "security.capability", "security.NTACL", "system.posix_acl_*")
"""ACLs travel as attributes, since `--acls` would match users by name. Labels of SELinux belong to one machine."""
TAR = "tar --numeric-owner --xattrs --xattrs-exclude='*.picluster.*'" + "".join(
    f" --xattrs-include='{pattern}'" for pattern in ATTRIBUTES
)
Value = TypeVar("Value")


def format_volume_script(path: str, *lines: str) -> str:
    """Return a shell script that runs `lines` in the volume at `path`, and fails unless the volume is mounted.

    A volume that was closed meanwhile must not be filled on the card below it.
    """
    return "\n".join(["set -e", f"cd {shlex.quote(path)}", "mountpoint --quiet .", *lines])


class VolumeCommand(CommandRequest[Value]):
    """A command that root runs for a volume."""

    rights = Rights.ROOT
    volume: Volume


class OpenVolume(VolumeCommand[None]):
    """Have the replicator mount a copied volume on behalf of a stopped service."""

    service: str

    def command(self) -> str:
        return f"{VOLUME_CLIENT} open {shlex.join([self.volume.name, self.service])}"


class CloseVolume(VolumeCommand[None]):
    """Tell the replicator that the stopped service no longer needs the copied volume mounted."""

    service: str

    def command(self) -> str:
        return f"{VOLUME_CLIENT} close {shlex.join([self.volume.name, self.service])}"


class DiscardIncoming(VolumeCommand[None]):
    """Delete the data that was staged in the volume."""

    def command(self) -> str:
        if self.volume.is_copied:
            return format_volume_script(self.volume.path, f"rm -rf {INCOMING}")
        return shlex.join(["rm", "-rf", f"{self.volume.path}/{INCOMING}"])


class MakeRoom(VolumeCommand[int]):
    """Discard what an earlier attempt has staged. The answer is the free space in bytes."""

    def command(self) -> str:
        return format_volume_script(self.volume.path, f"rm -rf {INCOMING}", "df --output=avail --block-size=1 . | tail -n 1")

    def read(self, reply: Reply) -> int:
        """Return the volume's free bytes from the reply. Raises an error if the script failed."""
        reply.check()
        return int(reply.lines[-1])


class StageArchive(VolumeCommand[None], UploadRequest[None]):
    """Unpack a tar file with a folder or a single file (`picluster.apps.moves.system.old_data.PACK`) under this number."""

    number: int
    archive: Iterable[bytes]

    def command(self) -> str:
        """Return the shell script that unpacks a tar file from its input into the staging folder, under `number`."""
        rename_option = f"--transform='s,^[.]/,{self.number}/,S;s,^[^/]*$,{self.number},SH'"
        unpack = f"{TAR} -x --same-owner -p --delay-directory-restore -f - {rename_option} -C {INCOMING}"
        return format_volume_script(self.volume.path, f"mkdir -p {INCOMING}", unpack)

    def pieces(self) -> Iterable[bytes]:
        """Return the chunks of the tar file, which are sent as the command's input."""
        return self.archive


class RemoveIfEmpty(VolumeCommand[bool]):
    """Remove a folder of the volume if it has no file. The answer tells whether it is gone."""

    folder: str

    def command(self) -> str:
        """Return the shell script that removes the folder if it has no file, and prints its name if it remains."""
        folder = shlex.quote(self.folder)
        first_file = f"find {folder} ! -type d ! -name {FOLDER_LIST} -print -quit"
        remove = f'[ ! -d {folder} ] || [ -n "$({first_file})" ] || rm -r {folder}'
        return format_volume_script(self.volume.path, remove, f"[ ! -d {folder} ] || echo {folder}")

    def read(self, reply: Reply) -> bool:
        """Tell from the reply whether the folder is gone. Raises an error if the script failed."""
        reply.check()
        return self.folder not in reply.lines
