"""Keeps the files that a service reads at its start in the memory of its successors.

From a slow card, a start takes several times as long as a restart. The node that starts a service notes which files it
opens, and sends the list to the other nodes of its volume. They read these files now and then, and the newest
ones of their copy of the volume. Nothing else depends on this.
"""

from __future__ import annotations

import threading
from collections.abc import Iterator, Mapping
from contextlib import suppress

from picluster.core.measures import NS_PER_S
from picluster.errors import VolumeError
from picluster.volumes.daemon.node import LocalNode, StartLists
from picluster.volumes.rules.messages import Noted, TakeStartList

INITIAL_DELAY_S = 10.0
"""The wait before the first reading. After a boot, the services that start here need the card first."""
PAUSE_S = 10.0
"""The least time between two readings, so that the lists of many services are read together."""
RETRY_S = 30.0
READ_S = 600.0
SEND_AGAIN_S = 6 * 3_600
"""The list is sent again for a node that has got a new card."""
PIECE_BYTES = 1 << 18
LONGEST_BYTES = 16 << 20
TAKEOVER_S = 120
"""A start belongs to a takeover for so long after any volume has come from another node."""


class WarmStarts:
    def __init__(self, node: LocalNode, lists: StartLists) -> None:
        self._node = node
        self._lists = lists
        self._recording = {service: threading.Lock() for service in lists.volumes}
        self._saving = threading.Lock()
        self._sent_ns: dict[tuple[str, str], int] = {}
        """When a node last confirmed a service's present list, by service and node."""
        self._read_ns: int | None = None
        self._list_changed = threading.Event()

    def follow_services(self, volumes: Mapping[str, str]) -> None:
        """Replace the table of services that may move, each with one of its volumes, after an edit of the inventory."""
        self._recording = {service: threading.Lock() for service in volumes} | self._recording
        self._lists.volumes = volumes

    def begin_recording(self, service: str, takeovers_ns: Mapping[str, int]) -> None:
        """Start recording, in the background, which files a starting service opens. `takeovers_ns` says when each volume
        last came from another node.

        The recorder slows starts down, so a takeover has none. Only a service that lacks a list, and is not being taken
        over itself, is recorded meanwhile: it may not start again for months.
        """
        since_ns = self._node.now_ns() - TAKEOVER_S * NS_PER_S
        taken_volumes = [volume for volume, taken_ns in takeovers_ns.items() if taken_ns > since_ns]
        if taken_volumes and (self._lists.volumes.get(service) in taken_volumes or self._has_list(service)):
            return
        if service in self._recording and self._recording[service].acquire(blocking=False):
            threading.Thread(target=self._record_start, args=(service,), daemon=True).start()

    def receive(self, request: TakeStartList, pieces: Iterator[bytes]) -> Noted:
        """Store a service's list of start files from another node, and have them read ahead if the list is new. Raises
        VolumeError or OSError.

        `pieces` is the content of the list. It is refused if it is longer than `LONGEST_BYTES`, or if the service is unknown
        here.
        """
        if request.service not in self._lists.volumes:
            raise VolumeError(f"{self._node.name} has no service {request.service}")
        content = bytearray()
        for piece in pieces:
            content += piece
            if len(content) > LONGEST_BYTES:
                raise VolumeError(f"the file list for {request.service} is too long")
        if self._save_if_changed(request.service, bytes(content)):
            self._read_ns = None
            self._list_changed.set()
        return Noted()

    def run_until_ended(self, ended: threading.Event) -> None:
        """Send lists and read files ahead at intervals, until `ended` is set. This needs a thread of its own."""
        ended.wait(INITIAL_DELAY_S)
        while not ended.is_set():
            self._list_changed.clear()
            self.send_and_read_ahead()
            ended.wait(PAUSE_S)
            self._list_changed.wait(RETRY_S - PAUSE_S)

    def send_and_read_ahead(self) -> None:
        """Send the lists of the services that run here to their peers, and read the files of the other services into memory
        if that is due.

        Reading is due every `READ_S`, and after a new list has arrived. An OSError is only logged.
        """
        running_services = [service for service in self._lists.volumes if self._is_running_here(service)]
        now_ns = self._node.now_ns()
        try:
            for service in running_services:
                self._send_list(now_ns, service)
            if self._read_ns is None or now_ns >= self._read_ns + READ_S * NS_PER_S:
                self._read_ns = now_ns
                self._lists.read_ahead([service for service in self._lists.volumes if service not in running_services])
        except OSError as error:
            self._node.log(f"cannot prefetch the files that services read at startup: {error}")

    def _record_start(self, service: str) -> None:
        """Record the files that a service opens while it starts. If it then runs, save the list and have it sent."""
        try:
            content = self._lists.record(service)
            if content and self._is_running_here(service):  # a start that has failed has not read all
                self._save_if_changed(service, content)
                for peer in self._list_peers(service):
                    self._sent_ns.pop((service, peer), None)
                self._list_changed.set()
        except OSError as error:
            self._node.log(f"the files that {service} reads at startup cannot be recorded: {error}")
        finally:
            self._recording[service].release()

    def _has_list(self, service: str) -> bool:
        with suppress(OSError):
            return bool(self._lists.load(service))
        return False

    def _save_if_changed(self, service: str, content: bytes) -> bool:
        """Save a service's list of start files if it differs from the stored one, and return whether it did. Raises
        OSError."""
        with self._saving:
            if is_new := content != self._lists.load(service):
                self._lists.save(service, content)
        return is_new

    def _send_list(self, now_ns: int, service: str) -> None:
        """Send a service's list of start files to each peer that has not confirmed it lately."""
        long_ago_ns = now_ns - SEND_AGAIN_S * NS_PER_S
        volume = self._lists.volumes.get(service, "")
        for peer in self._list_peers(service):
            if self._sent_ns.get((service, peer), long_ago_ns) <= long_ago_ns and (content := self._lists.load(service)):
                pieces = (content[offset : offset + PIECE_BYTES] for offset in range(0, len(content), PIECE_BYTES))
                with suppress(VolumeError):  # it is off
                    self._node.call(peer, TakeStartList(volume, service), pieces)
                    self._sent_ns[service, peer] = now_ns

    def _list_peers(self, service: str) -> list[str]:
        """Return the other nodes that have a copy of the service's volume."""
        volume = self._node.volumes().get(self._lists.volumes.get(service, ""))
        return [node for node in volume.nodes if node != self._node.name] if volume else []

    def _is_running_here(self, service: str) -> bool:
        """Return whether the service has processes on this node."""
        return service in self._node.users(self._lists.volumes.get(service, ""))
