"""What nodes need to make backups, from the directory `backup` of the cluster's secrets. Missing files are made:

password       two passwords in a line. The first encrypts the backups, and nodes have it; both together encrypt the
               cluster's secrets, which are backed up too and which no node can read
key, key.pub   the key pair by which nodes log in where the backups are
environment    optional: credentials for a repository elsewhere, a line NAME=value each
first-setup    made with the password of a new cluster, and deleted once that is set up
sheet-due      made with the password, and deleted once `up` has told the owner how to save that
"""

from __future__ import annotations

import gzip
import io
import tarfile
from collections.abc import Callable, Iterable, Iterator
from pathlib import Path

from picluster.backup.places import MOST_PARTS
from picluster.core.frozen import frozen_dataclass
from picluster.core.model.inventory import Inventory
from picluster.core.model.text_encoding import decode
from picluster.core.portable.host import WINDOWS
from picluster.core.portable.permissions import require_private
from picluster.core.secret_files import parse_secret_variables
from picluster.errors import PiclusterError
from picluster.inventory.apps import apps_of
from picluster.provision.node_context import BackupMaterial
from picluster.provision.secrets import FIRST_SETUP, OWN_RECORDS, SHEET_DUE, SIGNS_OF_USE, KeyMaker, Secrets, locate_secrets
from picluster.provision.steps import MAX_INLINE_BYTES
from picluster.provision.trust.known_hosts import KnownHosts
from picluster.services.mounted_folders.local_folders import NOT_BROUGHT, NOT_BROUGHT_TEXT, has_other_files

PRIVATE = 0o600
PRIVATE_DIRECTORY = 0o700
SHEET_DUE_TEXT = "The password is new. To print it: picluster backup --sheet\n"


@frozen_dataclass
class SecretMakers:
    """The functions that generate, write and encrypt secrets, which this module may not do itself."""

    password: Callable[[], str]
    key_pair: KeyMaker
    create_file: Callable[[Path, str, int], object]
    encrypt: Callable[[bytes, str], bytes]


def prepare_backup_material(
    inventory: Inventory, inventory_path: Path, secrets: Secrets, makers: SecretMakers
) -> BackupMaterial:
    """Return the password, keys, credentials and encrypted cluster files that nodes need for backups.

    A missing password or key pair is created in `secrets`. The result is empty if nothing is backed up. Raises
    PiclusterError if a file is unusable, or if the cluster's files are too large.
    """
    if inventory.backup is None:
        return BackupMaterial()
    from picluster.backup.paper_key import derive_paper_key  # noqa: PLC0415  its library is slow to load

    directory = secrets.directory / "backup"
    try:
        _create_missing_secrets(directory, inventory.cluster, makers)
        password_words = read_private_text(directory / "password").split()
        if len(password_words) != 2:
            raise PiclusterError(
                f"{directory / 'password'} has {len(password_words)} words instead of the two that picluster generated"
            )
        environment = _read_private_environment(directory / "environment") if (directory / "environment").exists() else ""
        encrypted_archive = makers.encrypt(_pack_cluster_files(inventory, inventory_path, secrets), " ".join(password_words))
        if len(encrypted_archive) > MOST_PARTS * MAX_INLINE_BYTES:
            largest = max(
                _list_archive_entries(inventory, inventory_path, secrets).values(), key=lambda file: file.stat().st_size
            )
            problem = f"the inventory, its files and its secrets take up {len(encrypted_archive) // 1024} KiB in a backup"
            limit_text = f"the limit is {MOST_PARTS * MAX_INLINE_BYTES // 1024} KiB"
            raise PiclusterError(f"{problem}, but {limit_text}. Move large files elsewhere, such as {largest}")
        return BackupMaterial(
            password=f"{password_words[0]}\n".encode(),
            key=read_private_text(directory / "key").encode(),
            public_key=read_private_text(Path(f"{directory / 'key'}.pub")).strip(),
            environment=environment.encode(),
            cluster=encrypted_archive,
            host_keys=lambda node: read_host_keys(secrets, node),
            paper_key=derive_paper_key(" ".join(password_words))[1],
            is_first_setup=(directory / FIRST_SETUP).exists(),
        )
    except OSError as error:
        raise PiclusterError(f"{error.filename or directory} cannot be read or written: {error.strerror}") from error


def _create_missing_secrets(directory: Path, cluster: str, makers: SecretMakers) -> None:
    """Create the directory, the backup password and the SSH key pair, as far as they do not exist.

    `cluster` is the cluster's name, for the key's comment. A public key without its private one is replaced.
    """
    directory.mkdir(mode=PRIVATE_DIRECTORY, exist_ok=True)
    if not (directory / "password").exists():
        if not any(file.exists() for file in (directory / FIRST_SETUP, *map(directory.with_name, SIGNS_OF_USE))):
            makers.create_file(directory / FIRST_SETUP, "This cluster is being set up, and has no backups yet.\n", PRIVATE)
        if not (directory / SHEET_DUE).exists():
            makers.create_file(directory / SHEET_DUE, SHEET_DUE_TEXT, PRIVATE)
        makers.create_file(directory / "password", f"{makers.password()} {makers.password()}\n", PRIVATE)
    if not (directory / "key").exists():
        public_path = Path(f"{directory / 'key'}.pub")
        public_path.unlink(missing_ok=True)
        private_text, public_line = makers.key_pair(f"backups of {cluster}")
        makers.create_file(public_path, public_line, PRIVATE)
        makers.create_file(directory / "key", private_text, PRIVATE)


def read_private_text(path: Path) -> str:
    """Return the text of a secret file, after checking that other users cannot read it."""
    require_private(path)
    return decode(path.read_bytes(), str(path), lenient=True).text


def _read_private_environment(path: Path) -> str:
    """Return a file of credentials as lines `NAME=value`, after checking that other users cannot read it."""
    require_private(path)
    return read_environment_file(path)


def read_environment_file(path: Path) -> str:
    """Return a file of credentials as lines `NAME=value` without quotes and comments, as nodes read it."""
    variables = parse_secret_variables(path.read_bytes(), str(path), "AWS_ACCESS_KEY_ID=…")
    return "".join(f"{name}={value}\n" for name, value in variables.items())


def read_host_keys(secrets: Secrets, node: str) -> str:
    """Return the lines of known_hosts for a node: its known keys, else the key that was made for its card, else nothing."""
    known_hosts = KnownHosts()
    if secrets.known_hosts_path.exists():
        known_hosts = KnownHosts.parse(decode(secrets.known_hosts_path.read_bytes(), "known_hosts", lenient=True).text)
    prepared_key = secrets.read_host_key(node)
    keys = known_hosts.keys_of(node) or ((prepared_key,) if prepared_key else ())
    return "".join(f"{node} {key.text}\n" for key in keys)


def _pack_cluster_files(inventory: Inventory, inventory_path: Path, secrets: Secrets) -> bytes:
    """Return the inventory, its secrets and the files that it names as a gzipped tar file that depends only on their
    content."""
    packed = io.BytesIO()
    with tarfile.open(fileobj=packed, mode="w") as archive:
        entries = _list_archive_entries(inventory, inventory_path, secrets)
        for name in _list_partial_folders(inventory, inventory_path.parent.resolve(), entries.values()):
            entry = tarfile.TarInfo(f"{name}/{NOT_BROUGHT}")
            entry.size = len(NOT_BROUGHT_TEXT)
            archive.addfile(entry, io.BytesIO(NOT_BROUGHT_TEXT))
        for name, file in entries.items():
            entry = tarfile.TarInfo(name)
            entry.size = file.stat().st_size
            entry.mode = file.stat().st_mode & (0o700 if WINDOWS else 0o777)
            with file.open("rb") as content:
                archive.addfile(entry, content)
    return gzip.compress(packed.getvalue(), mtime=0)


def _list_archive_entries(inventory: Inventory, inventory_path: Path, secrets: Secrets) -> dict[str, Path]:
    """Return the files of the cluster's archive by their names in it, including Compose files and what they read."""
    folder = inventory_path.parent.resolve()
    files = [
        (folder / place.relative_to(inventory_path.parent), file)
        for place, file in _list_inventory_files(inventory, inventory_path, secrets)
    ]
    files += [(Path(source), Path(source)) for app in apps_of(inventory).values() for source in app.sources]
    return {_name_entry(place, folder): file for place, file in files}


def _name_entry(written_place: Path, folder: Path) -> str:
    """A path outside the inventory's `folder` is whole below `outside`, since tar extracts no name with `..`."""
    place = written_place.resolve() if ".." in written_place.parts else written_place
    return (place.relative_to(folder) if place.is_relative_to(folder) else Path("outside", *place.parts[1:])).as_posix()


def _list_partial_folders(inventory: Inventory, folder: Path, archived_files: Iterable[Path]) -> Iterator[str]:
    """Yield the archive's names of the mounted folders of which it has some files, but not all.

    From a new computer, `up` would put that part in the place of the app's folder.
    """
    archived = {file.parent.resolve() / file.name for file in archived_files}
    parents = {parent for file in archived for parent in file.parents}
    for source in sorted({seed.source for service in inventory.services for seed in service.seeds}):
        top = (folder / source).resolve()
        if top in parents and has_other_files(top, archived):
            yield _name_entry(folder / source, folder)


def _list_inventory_files(inventory: Inventory, inventory_path: Path, secrets: Secrets) -> list[tuple[Path, Path]]:
    """Return the inventory, its file of images, its services' files and its secrets, as pairs of paths.

    A pair has where the file belongs, and where it is read. These differ if `secrets` is the copy of a dry run.
    """
    service_files = (inventory_path.parent / source for service in inventory.services for _, source in service.files)
    files = {file: file for file in (inventory_path, inventory_path.with_suffix(".images.json"), *service_files)}
    secret_files = (
        file for file in _walk_files(secrets.directory) if file.relative_to(secrets.directory).as_posix() not in OWN_RECORDS
    )
    files |= {locate_secrets(inventory_path) / file.relative_to(secrets.directory): file for file in secret_files}
    return sorted((place, file) for place, file in files.items() if file.is_file())


def _walk_files(path: Path) -> Iterator[Path]:
    """Yield every file below a folder, or the path itself if it is no folder.

    Links to folders are followed, which `rglob` does not do. Raises OSError for a folder that cannot be read.
    """
    if path.is_dir():
        for entry in path.iterdir():
            yield from _walk_files(entry)
    else:
        yield path
