"""`picluster recover --from`: restores inventory, files and secrets, given the password that the owner keeps on paper."""

from __future__ import annotations

import base64
import re
from collections.abc import Collection
from pathlib import Path

from picluster.backup.inventory import KINDS
from picluster.backup.places import CLUSTER_FILES
from picluster.controller.commands.generated_secrets import record_that_cluster_had_data
from picluster.controller.plan.commands.local_copy import record_restored_folder
from picluster.controller.recovery.commands.survey import ASK_S
from picluster.controller.recovery.system.controller_files import archive_in_repository, unpack_controller_files
from picluster.core.console.dialogue import ask_at_terminal as typed
from picluster.core.console.dialogue import show_message
from picluster.core.model.inventory import DEFAULT_SSH_PORT
from picluster.errors import BackupError, PiclusterError
from picluster.inventory.files import read_for_nodes
from picluster.provision.commands.console import QuietWatcher
from picluster.provision.commands.ssh_session import open_session
from picluster.provision.nodes.calls import send
from picluster.provision.nodes.privileges import Rights
from picluster.provision.nodes.requests import CommandRequest, Reply
from picluster.services.commands.container_images import open_container_images
from picluster.services.containers.nightly_images import find_later_pins

HOST = re.compile(
    r"""(?:[\w.-]+@)?
    (?: (?: (?P<name>[\w.-]+) | \[(?P<bracketed>[\da-fA-F:]+)\] ) (?::(?P<port>\d{1,5}))?
    | (?P<bare>[\da-fA-F]*:[\da-fA-F:]+) )""",
    re.VERBOSE,
)
"""A host with an optional port. A user name before it is ignored: the password opens the login of the backups."""
GENERATED_WORD = re.compile(r"[a-z0-9]{5}(?:-[a-z0-9]{5})+")
"""A word of a password that picluster has made, which has no capitals and no long dashes."""


class GetClusterFiles(CommandRequest[bytes]):
    """Get the encrypted archive of the controller's files. It is empty if the node has none."""

    rights = Rights.ROOT
    timeout_s = ASK_S

    def command(self) -> str:
        return f"cat {CLUSTER_FILES}* 2>/dev/null | base64"

    def read(self, reply: Reply) -> bytes:
        return base64.b64decode("".join(reply.lines))


def restore_controller_files(place: str, folder: Path) -> Path:
    """Ask for the backup password, restore the inventory, its files and its secrets from `place` into `folder`, and return
    the inventory's path. Raises PiclusterError.

    `place` is a Pi, a folder or a restic repository. The nodes are asked for their archives too; if that gives exactly
    one, it is unpacked over the backup's. The cluster is noted as one that has had data.
    """
    parse_backup_host(place)  # before the password is typed
    password = asked_line()
    archive, revoked, nightly_images = fetched_archive(place, password)
    try:
        path = unpack_controller_files(archive, folder)
        if (folder / "outside").is_dir():
            show_message("! files from outside the inventory's folder are in outside/. Move them to their original paths")
        has_node_archives = bool(node_archives := fetch_archives_from_nodes(path))
        if len(node_archives) == 1:
            unpack_controller_files(_decrypt_archive(node_archives.pop(), password), folder, archive)
        if nightly_images and not has_node_archives:  # otherwise the nodes tell which images run
            images = open_container_images(path, show_message)
            images.pin_digests(find_later_pins(images.notes, nightly_images))
        record_that_cluster_had_data(path)
        inventory = read_for_nodes(path)[0]
        with open_session(path, inventory, QuietWatcher(inventory.nodes)) as session:
            record_restored_folder(session, revoked)
    except OSError as error:
        raise PiclusterError(f"{error.filename} cannot be written: {error.strerror}") from error
    return path


def fetch_archives_from_nodes(path: Path) -> set[bytes]:
    """Return the distinct encrypted archives of the controller's files that the nodes of this inventory have.

    Nodes that still run have the archive of the last `up`, which may be later than the last backup.
    """

    inventory = read_for_nodes(path)[0]
    with open_session(path, inventory, QuietWatcher(inventory.nodes)) as session:
        outcomes = session.pool.run_on_each(inventory.nodes, lambda _node, shell: send(shell, GetClusterFiles()), ASK_S)
    return {outcome.value for outcome in outcomes.values() if outcome.value}


def asked_line() -> str:
    """Ask for the two words of the backup password, and return them. Capitals and long dashes in a generated password are
    corrected. Raises PiclusterError."""
    entered = typed("The password on your sheet, both words: ", secret=True)
    normalized = re.sub("[\u2010-\u2015\u2212]", "-", entered).lower()
    words = (normalized if all(map(GENERATED_WORD.fullmatch, normalized.split())) else entered).split()
    if not words:
        raise BackupError(
            "no password was given. If you have lost the sheet, run: picluster recover --login ADDRESS-OF-A-PI"
        )
    if len(words) != 2:
        raise BackupError(f"the password must be two words, not {len(words)}, separated by a space. Try again")
    return " ".join(words)


def parse_backup_host(place: str) -> tuple[str, int] | None:
    """Return the host and SSH port if `place` names a Pi, or None for a repository or a folder. Raises BackupError for
    anything else."""
    if place.partition(":")[0] in KINDS or Path(place).is_dir():
        return None
    if match := HOST.fullmatch(place):
        return match["name"] or match["bracketed"] or match["bare"], int(match["port"] or DEFAULT_SSH_PORT)
    fix = "Specify the Pi's address, an existing folder, or a restic repository such as sftp:me@nas:/backup"
    raise BackupError(f"--from {place} is not a backup location. {fix}")


def fetched_archive(place: str, password: str) -> tuple[bytes, Collection[str], Collection[str]]:
    """Return the decrypted archive of the controller's files, from a repository, a folder, or the Pi with the repository;
    and the removed credentials and nightly images that the backups name. A Pi tells its own later. Raises BackupError.

    `password` decrypts the archive; its first word also opens a repository, and the SSH key for a Pi is derived from it.
    """
    if (host := parse_backup_host(place)) is None:
        archive, revoked, nightly_images = archive_in_repository(place, password.partition(" ")[0])
        return _decrypt_archive(archive, password), revoked, nightly_images
    from picluster.backup.paper_key import derive_paper_key  # noqa: PLC0415  its library is slow to load
    from picluster.controller.recovery.ssh.paper_login import archive_on_node  # noqa: PLC0415  paramiko is slow to load

    return _decrypt_archive(archive_on_node(*host, derive_paper_key(password)[0]), password), (), ()


def _decrypt_archive(archive: bytes, password: str) -> bytes:
    from picluster.backup.system.password import decrypt_with_password  # noqa: PLC0415  its library is slow to load

    return decrypt_with_password(archive, password)
