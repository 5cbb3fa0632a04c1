"""The requests by which folders travel between a machine with Docker and the open volume on a node."""

from __future__ import annotations

import shlex
from collections.abc import Iterable, Sequence

from picluster.apps.moves import listings
from picluster.apps.moves.listings import Listing, as_input, read_listing
from picluster.core.model.containers import Volume
from picluster.provision.nodes.privileges import Rights
from picluster.provision.nodes.requests import CommandRequest, Reply, UploadRequest
from picluster.services.incoming_data import INCOMING, VolumeCommand, in_volume

BEGIN = f"""[ "$(cat {INCOMING}/sources 2>/dev/null)" = "$1" ] && [ -s {INCOMING}/since ] || {{
    rm -rf {INCOMING}; mkdir -m 700 {INCOMING}; printf %s "$1" >{INCOMING}/sources; echo "$2" >{INCOMING}/since; }}
cat {INCOMING}/since; df --output=avail --block-size=1 . | tail -n 1"""


class GetArchitecture(CommandRequest[str]):
    """Get Debian's name for the node's processor."""

    rights = Rights.ROOT

    def command(self) -> str:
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
        return _run_script(self.volume, BEGIN, self.sources, self.clock)

    def read(self, reply: Reply) -> tuple[int, int]:
        reply.check()
        since_s, free_bytes = map(int, reply.lines[-2:])
        return since_s, free_bytes


class ListFolder(VolumeCommand[Listing]):
    folder: str

    def command(self) -> str:
        return _run_script(self.volume, listings.LIST, f"./{self.folder}")

    def read(self, reply: Reply) -> Listing:
        reply.check()
        return read_listing(reply.lines, f"{self.volume.path}/{self.folder}")


class DeleteFiles(VolumeCommand[None], UploadRequest[None]):
    """Delete names below a staged `place`. Its `kind` is that of find(1), and tells a folder from a single file."""

    place: str
    kind: str
    names: Sequence[bytes]

    def command(self) -> str:
        return _run_script(self.volume, listings.DELETE, self.place, self.kind)

    def pieces(self) -> Iterable[bytes]:
        return [as_input(self.names)]


class UnpackFiles(VolumeCommand[None], UploadRequest[None]):
    """Unpack a tar file into a staged `place` of this `kind`."""

    place: str
    kind: str
    archive: Iterable[bytes]

    def command(self) -> str:
        return _run_script(self.volume, listings.UNPACK, self.place, self.kind)

    def pieces(self) -> Iterable[bytes]:
        return self.archive


class PackFolder(VolumeCommand[None]):
    """Print a folder as a tar file, in lines of Base64."""

    is_stream = True
    folder: str

    def command(self) -> str:
        names = r"""find -H "$1" ! -type s -printf './%P\0'"""
        script = f"{{ {names} | ({listings.PACK}); }} 2>/dev/null | base64 -w 65536"
        return _run_script(self.volume, script, self.folder, "")


def _run_script(volume: Volume, script: str, *words: str) -> str:
    return in_volume(volume.path, shlex.join(["sh", "-c", script, "-", *words]))
