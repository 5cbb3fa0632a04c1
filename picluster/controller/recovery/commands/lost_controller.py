"""`picluster recover --from`: from the line on paper back to inventory, files and secrets."""

from __future__ import annotations

import base64
import re
from pathlib import Path

from picluster.backup.inventory import KINDS
from picluster.backup.places import CLUSTER_FILES
from picluster.controller.commands.up_run import note_data
from picluster.controller.recovery.commands.survey import ASK_S
from picluster.controller.recovery.system.controller_files import archive_in_repository, unpack
from picluster.core.console.dialogue import show_message, typed
from picluster.core.model.inventory import DEFAULT_SSH_PORT
from picluster.errors import BackupError, PiclusterError
from picluster.inventory.files import read_for_nodes
from picluster.provision.commands.console import Quiet
from picluster.provision.commands.ssh_session import open_session
from picluster.provision.nodes.calls import send
from picluster.provision.nodes.privileges import Rights
from picluster.provision.nodes.requests import CommandRequest, Reply

HOST = re.compile(
    r"""(?:[\w.-]+@)?
    (?: (?: (?P<name>[\w.-]+) | \[(?P<bracketed>[\da-fA-F:]+)\] ) (?::(?P<port>\d{1,5}))?
    | (?P<bare>[\da-fA-F]*:[\da-fA-F:]+) )""",
    re.VERBOSE,
)
"""A login before it is of no use: the password opens that of the backups."""
MADE_UP = re.compile(r"[a-z0-9]{5}(?:-[a-z0-9]{5})+")
"""A word of a password that picluster has made, which has no capitals and no long dashes."""


class GetClusterFiles(CommandRequest[bytes]):
    """Get the encrypted archive of the controller's files. It is empty if the node has none."""

    rights = Rights.ROOT
    timeout_s = ASK_S

    def command(self) -> str:
        return f"cat {CLUSTER_FILES}* 2>/dev/null | base64"

    def read(self, reply: Reply) -> bytes:
        return base64.b64decode("".join(reply.lines))


def bring_back_files(place: str, folder: Path) -> Path:
    """Write the controller's files into this folder; returns the inventory. Raises PiclusterError."""
    host_in(place)  # before the password is typed
    line = asked_line()
    archive = fetched_archive(place, line)
    try:
        path = unpack(archive, folder)
        if (folder / "outside").is_dir():
            show_message("! files from outside the inventory's folder are in outside/. Put them where it expects them")
        if len(newer := archives_of_nodes(path)) == 1:
            unpack(_decrypted(newer.pop(), line), folder, archive)
        note_data(path)
    except OSError as error:
        raise PiclusterError(f"{error.filename} cannot be written: {error.strerror}") from error
    return path


def archives_of_nodes(path: Path) -> set[bytes]:
    """Nodes that still run have that of the last `up`, which may be later than the last backup."""

    inventory = read_for_nodes(path)[0]
    with open_session(path, inventory, Quiet(inventory.nodes)) as session:
        outcomes = session.pool.each(inventory.nodes, lambda _node, shell: send(shell, GetClusterFiles()), ASK_S)
    return {outcome.value for outcome in outcomes.values() if outcome.value}


def asked_line() -> str:
    """Raises PiclusterError."""
    line = typed("The password on your sheet, both words: ", secret=True)
    plain = re.sub("[\u2010-\u2015\u2212]", "-", line).lower()
    words = (plain if all(map(MADE_UP.fullmatch, plain.split())) else line).split()
    if len(words) != 2:
        raise BackupError(f"the password has two words with a blank between them, and this has {len(words)}. Try again")
    return " ".join(words)


def host_in(place: str) -> tuple[str, int] | None:
    """The Pi and its port; None for a repository or a folder. Raises BackupError if it is none of these."""
    if place.partition(":")[0] in KINDS or Path(place).is_dir():
        return None
    if match := HOST.fullmatch(place):
        return match["name"] or match["bracketed"] or match["bare"], int(match["port"] or DEFAULT_SSH_PORT)
    fix = "Name the address of the Pi, a folder that exists, or a repository of restic such as sftp:me@nas:/backup"
    raise BackupError(f"--from {place} is no place of backups. {fix}")


def fetched_archive(place: str, line: str) -> bytes:
    """Decrypted, from a repository, a folder, or the Pi with the repository. Raises BackupError."""
    if (host := host_in(place)) is None:
        return _decrypted(archive_in_repository(place, line.partition(" ")[0]), line)
    from picluster.backup.paper_key import paper_key  # noqa: PLC0415  its library is slow to load
    from picluster.controller.recovery.ssh.paper_login import archive_on_node  # noqa: PLC0415  paramiko is slow to load

    return _decrypted(archive_on_node(*host, paper_key(line)[0]), line)


def _decrypted(sealed: bytes, line: str) -> bytes:
    from picluster.backup.system.password import decrypted  # noqa: PLC0415  its library is slow to load

    return decrypted(sealed, line)
