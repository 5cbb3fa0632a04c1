"""The cluster's secrets, in a private directory beside its inventory: `home.toml` has `home.secrets/`.

    cluster.key          seals the datagrams between nodes; copied to every node
    controller, .pub     the key pair by which the controller logs in
    hosts/pi1, .pub      the host key for pi1's card, made beforehand: so it is known at the first login
    known_hosts          the host keys that were accepted
    volumes.pem          the key by which nodes know each other when they copy volumes; made when it is needed
    authority/, sites/   what issues the certificates of sites, and these (picluster.sites.system.site_certificates)
    root-certificates/   what devices get to trust them
    lock, history.jsonl  which controller is at work, and the results of drills

Existing files are never overwritten; missing ones are created. `.gitignore` keeps the directory out of repositories. Its
files are enough to control the cluster, so files that others may read are refused.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from pathlib import Path

from picluster.core.frozen import frozen_dataclass
from picluster.core.model.text_encoding import Document, decode
from picluster.core.portable.permissions import make_private_directory, require_private
from picluster.errors import PiclusterError
from picluster.provision.trust.host_key import HostKey

KeyMaker = Callable[[str], tuple[str, str]]
"""Makes a key pair with a comment: the private file's text, and the public line."""
SUFFIX = ".secrets"
PRIVATE = 0o600
BACKUP_MARKER = "backed-up"
"""An empty file; its modification time is that of the owner's last backup of the secrets."""
FIRST_SETUP = "first-setup"
SHEET_DUE = "sheet-due"
SIGNS_OF_USE = ("had-data", "applied.json")
"""Files which show that nodes have been set up."""
OWN_RECORDS = frozenset(
    {BACKUP_MARKER, ".gitignore", "known_hosts", "known_hosts.old", "lock", "history.jsonl"}
    | {f"backup/{FIRST_SETUP}", f"backup/{SHEET_DUE}", *SIGNS_OF_USE}
)
"""Paths in the secrets that are this controller's own records. They need no backup, and would be wrong on another
controller (docs/guides/nodes.md)."""


def list_secret_files(directory: Path) -> list[Path]:
    """Return the files in a directory of secrets, without `OWN_RECORDS`."""
    files = (file for file in directory.rglob("*") if file.is_file())
    return [file for file in files if file.relative_to(directory).as_posix() not in OWN_RECORDS]


@frozen_dataclass
class Secrets:
    """An existing directory of secrets that others cannot read."""

    directory: Path

    @property
    def cluster_key_path(self) -> Path:
        """The path of the key that seals the datagrams between nodes."""
        return self.directory / "cluster.key"

    @property
    def controller_key_path(self) -> Path:
        """The path of the private SSH key with which the controller logs in. The public key is beside it, with `.pub`."""
        return self.directory / "controller"

    @property
    def known_hosts_path(self) -> Path:
        return self.directory / "known_hosts"

    def host_key_path(self, node: str) -> Path:
        """Return the path of the private host key for a node's card. The public key is beside it, with `.pub`. Neither need
        exist."""
        return self.directory / "hosts" / node

    def read_cluster_key(self) -> bytes:
        """Return the content of the cluster's key file, as every node gets it. Raises PiclusterError."""
        return _read_secret_file(self.cluster_key_path).utf8_bytes

    def ensure_volume_key(self, make_key: Callable[[], str], create_file: Callable[[Path, str, int], object]) -> bytes:
        """Return the key of the nodes that copy volumes, and create its file first if it is missing. Raises PiclusterError.

        Only for a missing file, `make_key` generates the text, and `create_file` is called with the path, text and mode.
        """
        path = self.directory / "volumes.pem"
        try:
            if not path.exists():
                create_file(path, make_key(), PRIVATE)
        except OSError as error:
            raise PiclusterError(f"{path} cannot be written: {error.strerror}") from error
        return _read_secret_file(path).utf8_bytes

    def read_host_key(self, node: str) -> HostKey | None:
        """Return the public host key that was made for a node's card, or None if none was made. Raises PiclusterError."""
        path = Path(f"{self.host_key_path(node)}.pub")
        if not path.exists():
            return None
        try:
            return HostKey.parse(_read_secret_file(path).text)
        except ValueError as error:
            raise PiclusterError(f"{path} is not a public key ({error}); remove it and its private key") from None


def locate_secrets(inventory: Path) -> Path:
    """Return the path of the inventory's directory of secrets, which need not exist."""
    return inventory.with_suffix(SUFFIX)


def open_secrets(inventory: Path) -> Secrets:
    """Return the secrets beside an inventory. Raises PiclusterError if there are none, if others may read them, or if a key
    is missing."""
    secrets = Secrets(locate_secrets(inventory))
    if not secrets.directory.is_dir():
        command = f"picluster new {inventory.stem}"
        raise PiclusterError(f"{inventory} has no secrets folder ({secrets.directory}); create them with `{command}`")
    key_files = [secrets.cluster_key_path, secrets.controller_key_path]
    for path in (secrets.directory, *key_files):
        try:
            require_private(path)
        except OSError as error:
            fix = f"`picluster new {inventory.stem}` creates any missing secrets"
            raise PiclusterError(f"{path} cannot be read: {error.strerror}; {fix}") from error
    return secrets


def make_secrets(
    inventory: Path,
    nodes: Sequence[str],
    fresh_key: Callable[[], str],
    make_pair: KeyMaker,
    create_file: Callable[[Path, str, int], object],
) -> list[Path]:
    """Create what is missing of the secrets beside the inventory, and return the new files: the cluster key, the
    controller's SSH key pair, a host key pair for each node, and a .gitignore.

    `fresh_key` makes the cluster key. `create_file` writes a text with a mode, completely and synced to the disk or not at
    all, and never overwrites. Raises PiclusterError if they cannot be written.
    """
    secrets = Secrets(locate_secrets(inventory))
    created_files = []
    try:
        for directory in (secrets.directory, secrets.directory / "hosts"):
            make_private_directory(directory)
        for path, text in _generate_missing_files(secrets, inventory.stem, nodes, fresh_key, make_pair):
            create_file(path, text, PRIVATE)
            created_files.append(path)
    except OSError as error:
        raise PiclusterError(f"{error.filename or secrets.directory} cannot be written: {error.strerror}") from error
    return created_files


def _generate_missing_files(
    secrets: Secrets, cluster: str, nodes: Sequence[str], fresh_key: Callable[[], str], make_pair: KeyMaker
) -> Iterator[tuple[Path, str]]:
    """Yield the path and newly generated text of each missing file of the secrets, in the order in which to write them.

    `fresh_key` generates the cluster key, and `make_pair` the SSH keys of the controller and the nodes, whose comments have
    the name `cluster`. A public key without its private key is deleted.
    """
    gitignore = secrets.directory / ".gitignore"
    if not gitignore.exists():
        yield gitignore, "*\n"
    if not secrets.cluster_key_path.exists():
        yield secrets.cluster_key_path, fresh_key()
    yield from _generate_missing_key_pair(secrets.controller_key_path, f"picluster {cluster}", make_pair)
    for node in nodes:
        yield from _generate_missing_key_pair(secrets.host_key_path(node), f"{node} of {cluster}", make_pair)


def _generate_missing_key_pair(path: Path, comment: str, make_pair: KeyMaker) -> Iterator[tuple[Path, str]]:
    """Yield the path and text of both files of a new key pair, unless the private key exists.

    The public key comes first. If an interruption has left it alone, it is deleted and both are made again, since that key
    was never used. `make_pair` generates the keys, with `comment` at the end of the public one.
    """
    if path.exists():
        return
    public_path = Path(f"{path}.pub")
    public_path.unlink(missing_ok=True)
    private_text, public_line = make_pair(comment)
    yield public_path, public_line
    yield path, private_text


def _read_secret_file(path: Path) -> Document:
    """Read and decode a file. Raises PiclusterError if it cannot be read."""
    try:
        return decode(path.read_bytes(), str(path), lenient=True)
    except OSError as error:
        raise PiclusterError(f"{path} cannot be read: {error.strerror}") from error
