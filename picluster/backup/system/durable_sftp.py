"""Stands between restic and ssh, and has the server put each file on its disk before restic takes it for stored.

restic uploads under a temporary name and renames, but does not sync over SFTP. A power cut at the server would then empty
the files of a backup that had succeeded, and those into which `prune` has moved older versions. So a rename becomes: sync
the file, rename it, sync its folder. All else passes unchanged, and so does everything for a server that cannot sync.

Its arguments are the command of ssh. The packets are those of SFTP 3 (draft-ietf-secsh-filexfer-02) and OpenSSH's PROTOCOL.
"""

from __future__ import annotations

import os
import posixpath
import queue
import struct
import sys
import threading
import time
from collections.abc import Iterator
from contextlib import suppress
from typing import IO

from picluster.core.portable.processes import start

VERSION = b"\x02"
OPEN = b"\x03"
CLOSE = b"\x04"
RENAME = b"\x12"
STATUS = b"\x65"
HANDLE = b"\x66"
EXTENDED = b"\xc8"
FSYNC = b"fsync@openssh.com"
POSIX_RENAME = b"posix-rename@openssh.com"
FOR_READING = struct.pack(">II", 1, 0)
OK = bytes(4)
FAILURE = struct.pack(">I", 4)
"""The status for a full or broken disk. A server that does not allow a request, or cannot do it, answers with another."""
EXPLAINING_S = 0.5
"""restic stops reading the errors of ssh as soon as this program ends."""
OWN_ID = b"\xff" * 4
"""The ID of this program's own requests. restic counts its requests from zero."""


def _encode(text: bytes) -> bytes:
    return struct.pack(">I", len(text)) + text


def _split_strings(body: bytes) -> Iterator[bytes]:
    while body:
        end = 4 + int.from_bytes(body[:4], "big")
        yield body[4:end]
        body = body[end:]


def _read_packets(stream: IO[bytes]) -> Iterator[bytes]:
    """Yield packets without their length: a byte for the type, four for the ID, and the body."""
    while len(header := stream.read(4)) == 4:
        size = int.from_bytes(header, "big")
        if len(packet := stream.read(size)) < size:
            return
        yield packet


def _find_renamed_paths(packet: bytes) -> list[bytes]:
    """Return the old and the new path if the packet asks for a rename, else nothing."""
    if packet[:1] == RENAME:
        return list(_split_strings(packet[5:]))
    if packet[:1] == EXTENDED and packet[5:].startswith(_encode(POSIX_RENAME)):
        return list(_split_strings(packet[5:]))[1:]
    return []


def _has_status(answer: bytes, status: bytes) -> bool:
    return answer[:1] == STATUS and answer[5:9] == status


class _Relay:
    def __init__(self, to_server: IO[bytes], to_client: IO[bytes]) -> None:
        self._to_server = to_server
        self._to_client = to_client
        self._client_lock = threading.Lock()
        self._own_answers: queue.SimpleQueue[bytes] = queue.SimpleQueue()
        self._can_sync = False

    def pass_answers(self, from_server: IO[bytes]) -> None:
        for packet in _read_packets(from_server):
            if packet[:1] == VERSION:
                self._can_sync = FSYNC in _split_strings(packet[5:])
            if packet[1:5] == OWN_ID:
                self._own_answers.put(packet)
            else:
                self._answer(packet)

    def pass_requests(self, from_client: IO[bytes]) -> None:
        with suppress(BrokenPipeError), self._to_server:  # ssh has ended, and says why
            for packet in _read_packets(from_client):
                if self._can_sync and (paths := _find_renamed_paths(packet)):
                    answer = self._rename(packet, *paths)
                    self._answer(answer[:1] + packet[1:5] + answer[5:])
                else:
                    self._send(packet)

    def _rename(self, request: bytes, old: bytes, new: bytes) -> bytes:
        """Return the server's answer to the first step that fails, or its success."""
        if _has_status(synced := self._sync(old), FAILURE):
            return synced
        renamed = self._ask(request[:1], request[5:])
        if not _has_status(renamed, OK) or _has_status(self._sync(posixpath.dirname(new) or b"."), OK):
            return renamed
        # Some servers do not open a folder. A journaling file system also stores a new name when its file is synced.
        return synced if _has_status(synced := self._sync(new), FAILURE) else renamed

    def _sync(self, path: bytes) -> bytes:
        opened = self._ask(OPEN, _encode(path) + FOR_READING)
        if opened[:1] != HANDLE:
            return opened
        answer = self._ask(EXTENDED, _encode(FSYNC) + opened[5:])
        self._ask(CLOSE, opened[5:])
        return answer

    def _ask(self, kind: bytes, body: bytes) -> bytes:
        self._send(kind + OWN_ID + body)
        return self._own_answers.get()

    def _send(self, packet: bytes) -> None:
        self._to_server.write(_encode(packet))
        self._to_server.flush()

    def _answer(self, packet: bytes) -> None:
        with self._client_lock:
            self._to_client.write(_encode(packet))
            self._to_client.flush()


def main(command: list[str]) -> int:
    """Relay until ssh ends, and return its exit code."""
    ssh = start(command, fed=True, errors=False)
    assert ssh.stdin is not None
    assert ssh.stdout is not None
    relay = _Relay(ssh.stdin, sys.stdout.buffer)
    threading.Thread(target=relay.pass_requests, args=(sys.stdin.buffer,), daemon=True).start()
    try:
        relay.pass_answers(ssh.stdout)
    except BrokenPipeError:  # restic has ended
        ssh.terminate()
    if code := ssh.wait():
        time.sleep(EXPLAINING_S)
    return code


if __name__ == "__main__":
    os._exit(main(sys.argv[1:]))  # The other thread may still wait for restic, and would block an orderly exit.
