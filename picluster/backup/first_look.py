"""Asks whether a repository has backups, through a node on which picluster need not be installed."""

from __future__ import annotations

import json
import shlex
from collections.abc import Collection, Iterator
from contextlib import suppress
from dataclasses import field

from picluster.backup.places import KEY
from picluster.backup.repository import SERVER_KEYS, TAG, Repository, explain_restic_error
from picluster.errors import BackupError, NoRepositoryError
from picluster.provision.node_context import BackupMaterial
from picluster.provision.nodes.privileges import Rights
from picluster.provision.nodes.requests import CommandRequest, Reply, UploadRequest

PATIENCE_S = 40
"""restic 0.17 and later try a silent server for 15 minutes."""
TIMED_OUT_CODE = 124
NOT_MOUNTED_CODE = 3


class LookInFolder(CommandRequest[bool]):
    """Ask whether a repository on the node has snapshots. With `disk`, it is an error if none is mounted there."""

    rights = Rights.ROOT
    timeout_s = PATIENCE_S
    folder: str
    disk: str = ""

    def command(self) -> str:
        disk = shlex.quote(self.disk)
        snapshots = shlex.quote(f"{self.folder}/snapshots")
        mounted = f'[ -d {disk} ] && [ "$(stat -Lc %d {disk})" != "$(stat -c %d /)" ] || exit {NOT_MOUNTED_CODE}; '
        return f"{mounted * bool(self.disk)}[ ! -e {snapshots} ] || ls {snapshots}"

    def read(self, reply: Reply) -> bool:
        if reply.code == NOT_MOUNTED_CODE:
            raise BackupError(f"no disk is mounted at {self.disk}. Mount it there")
        reply.check()
        return bool(reply.lines)


class LookOnServer(UploadRequest[bool]):
    """Ask restic whether a server has versions from one of these `hosts`. The secrets travel as the shell's input."""

    repository: Repository
    hosts: Collection[str]
    material: BackupMaterial = field(repr=False)

    def command(self) -> str:
        return "sh"

    def pieces(self) -> Iterator[bytes]:
        variables = {**self.repository.environment, "RESTIC_PASSWORD": self.material.password.decode().strip()}
        options = (option.replace(KEY, "key").replace(SERVER_KEYS, "known_hosts") for option in self.repository.options)
        arguments = ("--no-lock", "--no-cache", "--json", *options, "snapshots", "--latest=1", f"--tag={TAG}")
        lines = (
            "set -e; umask 077; folder=$(mktemp -d); trap 'rm -r \"$folder\"' EXIT; trap exit HUP PIPE TERM",
            'cd "$folder"',
            f"printf '%s\\n' {shlex.quote(self.material.key.decode().strip())} >key",
            *(f"export {shlex.quote(f'{name}={value}')}" for name, value in variables.items()),
            f"timeout {PATIENCE_S} restic {shlex.join(arguments)} </dev/null 2>&1",
        )
        yield "".join(f"{line}\n" for line in lines).encode()

    def read(self, reply: Reply) -> bool:
        for line in reply.lines if reply.code == 0 else ():
            with suppress(ValueError, TypeError, KeyError):
                return any(snapshot["hostname"] in self.hosts for snapshot in json.loads(line))
        lines = (*reply.lines, *["the request timed out"] * (reply.code == TIMED_OUT_CODE))
        error = explain_restic_error("\n".join(lines), self.repository.place)
        if isinstance(error, NoRepositoryError):
            return False
        raise error
