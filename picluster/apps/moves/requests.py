"""The requests by which folders travel between a machine with Docker and the open volume on a node."""

from __future__ import annotations

import base64
import gzip
import re
import shlex
from collections.abc import Iterable, Sequence

from picluster.apps.moves import listings
from picluster.apps.moves.listings import Listing, encode_path_list, read_listing
from picluster.core.model.containers import Volume
from picluster.errors import ProvisionError
from picluster.provision.nodes.privileges import Rights
from picluster.provision.nodes.requests import CommandRequest, Reply, UploadRequest
from picluster.services.volume_data.incoming_data import INCOMING, VolumeCommand, format_volume_script

BEGIN_PASS = f"""[ "$(cat {INCOMING}/sources 2>/dev/null)" = "$1" ] && [ -s {INCOMING}/since ] || {{
    rm -rf {INCOMING}; mkdir -m 700 {INCOMING}; printf %s "$1" >{INCOMING}/sources; echo "$2" >{INCOMING}/since; }}
cat {INCOMING}/since; df --output=avail --block-size=1 . | tail -n 1"""
CLEAR_ATTRIBUTES = r"""import os, sys
os.chdir(sys.argv[1])
for folder in sys.stdin.buffer.read().split(b"\0")[:-1]:
    os.utime(folder, (0, 0))
    for name in os.listxattr(folder):
        if name.startswith(("user.", "trusted.", "system.posix_acl_")):
            os.removexattr(folder, name)"""


class GetArchitecture(CommandRequest[str]):
    """Get Debian's name for the node's processor."""

    rights = Rights.ROOT

    def command(self) -> str:
        """Return the shell command that prints the node's Debian architecture."""
        return "dpkg --print-architecture"

    def read(self, reply: Reply) -> str:
        reply.check()
        return reply.lines[-1]


class BeginPass(VolumeCommand[tuple[int, int]]):
    """Go on with what was staged from these sources, or begin anew.

    The answer is when their first pass began, by their `clock`, and the free space in bytes.
    """

    sources: str
    clock: str

    def command(self) -> str:
        """Return the shell command that resets the staging folder unless it is from the same sources.

        The command prints the time of the first pass, and the free space.
        """
        return _build_script_command(self.volume, BEGIN_PASS, self.sources, self.clock)

    def read(self, reply: Reply) -> tuple[int, int]:
        """Return when the first pass began, in seconds by the source's clock, and the volume's free bytes."""
        reply.check()
        since_s, free_bytes = map(int, reply.lines[-2:])
        return since_s, free_bytes


class ListFolder(VolumeCommand[Listing]):
    """List all files below a folder of the volume, except for the inner paths `without`."""

    folder: str
    without: Sequence[str] = ()

    def command(self) -> str:
        """Return the shell command that lists the folder's files recursively, with their attributes."""
        return _build_script_command(self.volume, listings.LIST, f"./{self.folder}")

    def read(self, reply: Reply) -> Listing:
        """Parse the reply into the folder's entries by path."""
        reply.check()
        return read_listing(reply.lines, f"{self.volume.path}/{self.folder}", self.without)


class NoteCopiedFolders(VolumeCommand[None], UploadRequest[None]):
    """Store the identities from `listings.identify_folders` beside a staged `place`, for the next pass."""

    place: str
    words: Sequence[bytes]

    def command(self) -> str:
        """Return the shell command that stores its input as the note of the copied folders."""
        return _build_script_command(self.volume, 'gzip -d >"$1.part" && mv "$1.part" "$1"', f"{self.place}.folders")

    def pieces(self) -> Iterable[bytes]:
        """Return the command's input: the folders' identities, compressed."""
        return [gzip.compress(b"\0".join(self.words), 1)]


class GetCopiedFolders(VolumeCommand[set[bytes]]):
    """Get what `NoteCopiedFolders` has stored. Without a note, all is copied again."""

    place: str

    def command(self) -> str:
        """Return the shell command that prints the note of the copied folders, compressed and in Base64."""
        return _build_script_command(self.volume, 'cat "$1" 2>/dev/null | gzip -1 | base64 -w 4000', f"{self.place}.folders")

    def read(self, reply: Reply) -> set[bytes]:
        """Decode the reply into the identities of the folders that the previous pass has copied."""
        reply.check()
        return set(gzip.decompress(base64.b64decode("".join(reply.lines))).split(b"\0"))


class DeleteFiles(VolumeCommand[None], UploadRequest[None]):
    """Delete names below a staged `place`. The empty name stands for the place itself."""

    place: str
    names: Sequence[bytes]

    def command(self) -> str:
        """Return the shell command that recursively deletes the paths in its input."""
        return _build_script_command(self.volume, "xargs -0 -r rm -rf --")

    def pieces(self) -> Iterable[bytes]:
        """Return the command's input: the paths to delete, each ending with a NUL byte."""
        return [encode_path_list((self.place.encode() + b"/" + name).rstrip(b"/") for name in self.names)]


class ClearAttributes(VolumeCommand[None], UploadRequest[None]):
    """Take ACLs and attributes from staged folders that come again: tar removes none, and new files would inherit them.

    The folders lose their times too, so that the next pass sends them if this one is interrupted.
    """

    place: str
    folders: Sequence[bytes]

    def command(self) -> str:
        """Return the shell command that clears the ACLs, extended attributes and times of the folders in its input."""
        return format_volume_script(self.volume.path, shlex.join(["python3", "-IS", "-c", CLEAR_ATTRIBUTES, self.place]))

    def pieces(self) -> Iterable[bytes]:
        """Return the command's input: the folders' paths, each ending with a NUL byte."""
        return [encode_path_list(self.folders)]


class UnpackFiles(VolumeCommand[None], UploadRequest[None]):
    """Unpack a tar file into a staged `place` of this `kind`."""

    place: str
    kind: str
    archive: Iterable[bytes]

    def command(self) -> str:
        """Return the shell command that unpacks a tar archive from its input into the staged place."""
        return _build_script_command(self.volume, listings.UNPACK, self.place, self.kind)

    def pieces(self) -> Iterable[bytes]:
        """Return the command's input: the chunks of the tar archive."""
        return self.archive


class PackFolder(VolumeCommand[None]):
    """Print a folder as a tar file, in lines of Base64."""

    is_stream = True
    folder: str
    without: Sequence[str] = ()

    def command(self) -> str:
        """Return the shell command that prints the folder, less the paths `without`, as a tar archive in Base64."""
        patterns = (re.sub(r"[][*?\\]", r"\\\g<0>", f"./{inner}") for inner in self.without)
        prune_options = "".join(f"-path {shlex.quote(pattern)} -prune -o " for pattern in patterns)
        list_names = f'[ ! -d "$1" ] || {{ cd "$1" && find . {prune_options}{listings.FIND_DATA} -print0; }}'
        script = f"set -o pipefail; {{ ({list_names}) | ({listings.PACK}); }} 2>/dev/null | base64 -w 65536"
        return format_volume_script(self.volume.path, shlex.join(["bash", "-c", script, "-", f"./{self.folder}", ""]))

    def read(self, reply: Reply) -> None:
        """Raise ProvisionError if the command failed. The archive itself has already been streamed to the caller."""
        if reply.code:
            raise ProvisionError(f"some files in {self.volume.path}/{self.folder} cannot be read. See picluster doctor")


def _build_script_command(volume: Volume, script: str, *arguments: str) -> str:
    return format_volume_script(volume.path, shlex.join(["sh", "-c", script, "-", *arguments]))
