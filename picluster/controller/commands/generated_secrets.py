"""The files that `picluster up` adds to the folder of secrets: keys for volumes and backups, and the marker of data."""

from __future__ import annotations

from pathlib import Path

from picluster.backup.secrets import SecretMakers, prepare_backup_material
from picluster.controller.edits.holdings import request_holdings
from picluster.core.model.inventory import Inventory
from picluster.core.system.files import create_file
from picluster.errors import PiclusterError
from picluster.provision.commands.ssh_session import Session
from picluster.provision.node_context import BackupMaterial
from picluster.provision.nodes.calls import send_quietly
from picluster.provision.secrets import Secrets
from picluster.volumes.install.replicator import copied_volumes

ASK_S = 60.0
HAD_DATA = "had-data"
"""The file in the folder of secrets which records that the cluster has had data. If all cards are new, only the backups
show that otherwise."""


def record_that_cluster_had_data(path: Path) -> None:
    """Create the marker in the inventory's folder of secrets which says that the cluster has had data, unless it exists."""
    if not (file := path.with_suffix(".secrets") / HAD_DATA).exists():
        create_file(file, "This cluster has had data. If all cards are new, it needs: picluster recover\n", 0o600)


def load_volume_key(secrets: Secrets, inventory: Inventory) -> bytes:
    """Return the replicators' key and certificate, which are created if they are missing; empty if no volume is copied."""
    if not copied_volumes(inventory):
        return b""

    def make_key() -> str:
        """Return a new key and certificate for the replicators."""
        from picluster.volumes.system.certificate import make_certificate  # noqa: PLC0415  it is slow, and needed once

        return make_certificate(inventory.cluster)

    return secrets.ensure_volume_key(make_key, create_file)


def refuse_second_backup_password(session: Session, inventory: Inventory) -> None:
    """Raise PiclusterError if the nodes already make backups and this copy lacks their password. A generated one would
    replace it on the nodes, and open none of the backups."""
    file = session.secrets.directory / "backup/password"
    if inventory.backup is None or file.exists():
        return
    outcomes = send_quietly(session.pool, inventory.nodes, request_holdings(), ASK_S).values()
    if any(outcome.value and outcome.value.inventory and outcome.value.inventory.backup for outcome in outcomes):
        raise PiclusterError(
            f"the Pis already make backups, but {file} is missing. Copy the secrets from the computer that set up the "
            "backups, or write the two words of the password on your sheet into that file. If you have neither, get it "
            "from the Pis: picluster recover --login ADDRESS-OF-A-PI"
        )


def load_backup_secrets(inventory: Inventory, inventory_path: Path, secrets: Secrets) -> BackupMaterial:
    """Return the passwords and keys for backups, which are created if they are missing; empty if the inventory has no
    `[backup]`."""
    if inventory.backup is None:
        return BackupMaterial()
    from picluster.backup.system.password import encrypt_with_password, generate_backup_password  # noqa: PLC0415  as above
    from picluster.provision.ssh.keys import make_key_pair  # noqa: PLC0415  as above

    return prepare_backup_material(
        inventory,
        inventory_path,
        secrets,
        SecretMakers(generate_backup_password, make_key_pair, create_file, encrypt_with_password),
    )
