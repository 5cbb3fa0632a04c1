"""Reads the controller's archive from the Pi with the repository, with the key that the line on paper gives.

The Pi's host key is not known on a new controller. That does no harm: a login by key reveals no secret, and only the owner
of the line can make an archive that it decrypts.
"""

from __future__ import annotations

import io

import paramiko

from picluster.backup.install import PAPER_FILES
from picluster.backup.places import ACCOUNT
from picluster.errors import BackupError
from picluster.provision.ssh.transport import SshTimeouts, open_tcp_connection


def archive_on_node(host: str, port: int, private_key: str) -> bytes:
    """Download the encrypted archive of the controller's files by SFTP from the Pi with the backups. Raises BackupError.

    `private_key` is the text of the Ed25519 key to log in with. The Pi's host key is not checked.
    """
    patience = SshTimeouts()
    (folder, _, prefix) = PAPER_FILES.rpartition("/")
    try:
        with paramiko.Transport(open_tcp_connection(host, port, patience)) as transport:
            transport.connect(username=ACCOUNT, pkey=paramiko.Ed25519Key.from_private_key(io.StringIO(private_key)))
            sftp = transport.open_sftp_client()
            assert sftp is not None
            names = sorted(name for name in sftp.listdir(folder) if name.startswith(prefix))
            return b"".join(sftp.open(f"{folder}/{name}").read() for name in names)
    except paramiko.AuthenticationException as error:
        fix = "Check the password, and that this is the Pi set in [backup]"
        raise BackupError(f"{host} rejected this password, or has no login for it. {fix}") from error
    except (OSError, EOFError, paramiko.SSHException) as error:
        raise BackupError(f"{host} is not responding ({error}). To find the Pis: picluster discover") from error
