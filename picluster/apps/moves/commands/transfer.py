"""Carries an app's folders between a machine with Docker and the open volume on a node."""

from __future__ import annotations

import base64
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import closing

from picluster.apps.moves import listings
from picluster.apps.moves.folders import FolderPair
from picluster.apps.moves.listings import Listing, as_input, first_difference, read_listing, to_delete, to_send
from picluster.apps.moves.requests import BeginPass, DeleteFiles, ListFolder, PackFolder, UnpackFiles
from picluster.apps.moves.system.docker_host import DockerHost
from picluster.core.console.dialogue import show_message
from picluster.core.model.containers import Volume
from picluster.core.model.readable_sizes import size
from picluster.core.texts.copies import advise_on_room
from picluster.errors import PiclusterError
from picluster.provision.nodes.calls import send
from picluster.provision.nodes.shell import Shell
from picluster.services.incoming_data import INCOMING

PROGRESS_S = 5.0
MOUNT_POINT = '[ ! -e "$1" ] || findmnt --noheadings --output=TARGET --target "$1"'
EXCHANGE = '[ ! -e "$1" ] || mv -T "$1" "$1.$3" || exit; mv -T "$2" "$1" && sync'


class Transfer:
    """Its methods raise PiclusterError."""

    def __init__(self, host: DockerHost, shell: Shell, volume: Volume, pairs: Sequence[FolderPair]) -> None:
        self._host, self._shell, self._volume, self._pairs = host, shell, volume, pairs
        self._sent, self._total, self._told_s = 0, 0, time.monotonic()
        self._mount_points: dict[str, str] = {}
        """By source, the mount point on which the first pass has found it."""

    def stage(self, *, is_last: bool) -> None:
        """One pass into `INCOMING`. In the last one nothing may change, and the result is compared with its source."""
        self._check_mount_points()
        sources = "\n".join([self._host.name, *(f"{pair.source} {pair.folder}" for pair in self._pairs)])
        since_s, free = send(self._shell, BeginPass(self._volume, sources, self._host.output(listings.CLOCK).strip()))
        both = [
            (self._old(pair.source, is_strict=is_last), self._new(f"{INCOMING}/{number}"))
            for number, pair in enumerate(self._pairs)
        ]
        lacking = sum(entry.size for old, _ in both for entry in old.values())
        if (lacking := lacking - sum(entry.size for _, new in both for entry in new.values())) > free:
            problem = f"{size(lacking)} are to come, and its volume has room for {size(free)}"
            raise PiclusterError(f"{problem}. {advise_on_room(self._volume)}")
        names = [to_send(old, new, since_s if is_last else None) for old, new in both]
        self._sent, self._total = 0, sum(old[name].size for (old, _), some in zip(both, names, strict=True) for name in some)
        for number, (pair, (old, new)) in enumerate(zip(self._pairs, both, strict=True)):
            if not old:
                raise PiclusterError(f"{pair.source} is missing on {self._host.name}. If it is on a disk, mount that")
            place, kind = f"{INCOMING}/{number}", old[b""].kind.decode()
            if names[number] or to_delete(old, new):
                send(self._shell, DeleteFiles(self._volume, place, kind, to_delete(old, new)))
            if names[number]:
                script = listings.PACK if is_last else f"({listings.PACK}); [ $? -le 1 ]"
                options = "" if is_last else "--ignore-failed-read"
                with closing(self._host.stream(script, pair.source, options, fed=as_input(names[number]))) as pieces:
                    send(self._shell, UnpackFiles(self._volume, place, kind, self._counted(pieces)))
            if is_last:
                _compare(pair.source, self._old(pair.source), self._new(place))

    def give_back(self, suffix: str) -> None:
        """Docker's folders get the volume's content. What they had stays beside them, with this suffix."""
        own = {pair: self._new(pair.folder or ".") for pair in self._pairs}
        self._total = sum(entry.size for listing in own.values() for entry in listing.values())
        for pair, listing in ((pair, listing) for pair, listing in own.items() if listing):
            staged = f"{pair.source}.from-picluster"
            self._host.output('rm -rf "$1" && mkdir -p "$(dirname "$1")"', staged)
            with self._host.fed(listings.UNPACK, staged, listing[b""].kind.decode()) as write:

                def take(line: str, write: Callable[[bytes], object] = write) -> None:
                    write(*self._counted([base64.b64decode(line)]))

                send(self._shell, PackFolder(self._volume, pair.folder or "."), take)
            _compare(pair.source, listing, self._old(staged))
            self._host.output(EXCHANGE, pair.source, staged, suffix)

    def _check_mount_points(self) -> None:
        """Refuse a folder that was unmounted when the app stopped. It would look as if its files had been deleted."""
        for pair in self._pairs:
            mount_point = self._host.output(MOUNT_POINT, pair.source)
            if self._mount_points.setdefault(pair.source, mount_point) != mount_point:
                problem = f"{pair.source} was mounted or unmounted on {self._host.name} during the copy"
                raise PiclusterError(f"{problem}. Mount it so that it stays while the app is stopped")

    def _old(self, path: str, *, is_strict: bool = True) -> Listing:
        return read_listing(self._host.output(listings.LIST, path).split(), path, is_strict=is_strict)

    def _new(self, folder: str) -> Listing:
        return send(self._shell, ListFolder(self._volume, folder))

    def _counted(self, pieces: Iterable[bytes]) -> Iterator[bytes]:
        for piece in pieces:
            yield piece
            self._sent += len(piece)
            if time.monotonic() >= self._told_s + PROGRESS_S:
                self._told_s = time.monotonic()
                show_message(f"copied {size(self._sent)} of about {size(max(self._sent, self._total))}")


def _compare(path: str, source: Listing, copy: Listing) -> None:
    if name := first_difference(source, copy):
        raise PiclusterError(f"the copy of {path} differs in {name}. If another program writes there, stop that")
