"""The sheet to print: all that `picluster recover` needs if everything but the backups is lost."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

from picluster.backup.secrets import read_environment_file, read_private_text
from picluster.core.model.inventory import DEFAULT_SSH_PORT
from picluster.errors import BackupError
from picluster.inventory.files import read_inventory
from picluster.provision.secrets import open_secrets


def sheet(inventory_path: Path) -> Iterator[str]:
    """Yield the lines of the sheet to print: the backup password, credentials, commands for a recovery, and the nodes.

    Raises PiclusterError if backups are not set up.
    """
    inventory = read_inventory(inventory_path)
    backup = inventory.backup
    folder = open_secrets(inventory_path).directory / "backup"
    if backup is None or not (folder / "password").exists():
        raise BackupError('there are no backups yet. Set to = "pi3" in the section [backup], then run picluster up')
    yield f"picluster: how to recover the cluster {inventory.cluster}"
    yield "Keep this sheet away from the Pis. Anyone with it and the backups can read all data and control the cluster."
    yield from ("", "Password, both words:", f"    {read_private_text(folder / 'password').strip()}")
    if (folder / "environment").exists():
        yield from ("", "Set these environment variables:")
        yield from (f"    {line}" for line in read_environment_file(folder / "environment").splitlines())
    yield from ("", "If Pis have died but you still have this computer:", "    picluster recover")
    yield from ("", "On a new computer, install picluster and restic, and run one of these in an empty folder:")
    for place in backup.places:
        if node := inventory.node(place):
            port = "" if node.access.port == DEFAULT_SSH_PORT else f":{node.access.port}"
            yield (
                f"    picluster recover --from {node.address or node.name + '.local'}{port}    (if {place} is still running)"
            )
        elif place.startswith("/"):
            yield f"    picluster recover --from FOLDER    (where you have mounted the disk that was at {place})"
        else:
            login = "    (with your own SSH login on that server)" if place.startswith("sftp:") else ""
            yield f"    picluster recover --from {place}{login}"
    yield from ("", "The Pis:", *(f"    {node.name}  {node.address or 'address by DHCP'}" for node in inventory.nodes))
