"""Gets the archive of a lost controller's files from a repository, and unpacks it (`picluster.backup.secrets` makes it)."""

from __future__ import annotations

import io
import json
import os
import re
import tarfile
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from datetime import datetime
from pathlib import Path, PurePosixPath

from picluster.backup.places import CLUSTER_FILES
from picluster.backup.repository import FOLDER, TAG
from picluster.backup.versions import NIGHTLY_PREFIX, REVOKED_PREFIX
from picluster.core.portable.atomic import write_atomically
from picluster.core.portable.permissions import make_private_directory
from picluster.core.portable.processes import start
from picluster.core.system.files import ENV_FILE, ignore_in_git
from picluster.errors import BackupError
from picluster.provision.secrets import SUFFIX
from picluster.services.mounted_folders.local_folders import NOT_BROUGHT, has_other_files


def archive_in_repository(place: str, password: str) -> tuple[bytes, set[str], list[str]]:
    """Return the archive of the controller's files from the newest backup in a restic repository, still encrypted; the
    removed credentials that any backup names; and what the newest says of the images of the nightly run.

    Credentials come from the environment. Raises BackupError. `place` is the repository's address or a folder that contains
    it, and `password` is restic's. RESTIC_REPOSITORY is used instead if it differs from `place` only by a login.
    """
    repository = str(Path(place, FOLDER)) if Path(place, FOLDER).is_dir() else place
    if re.sub("//[^/]*@", "//", os.environ.get("RESTIC_REPOSITORY", "")) == re.sub("//[^/]*@", "//", place):
        repository = os.environ["RESTIC_REPOSITORY"]  # with the server's password, which the inventory may not have

    def run_restic(*arguments: str) -> bytes:
        """Run restic on the repository, and return its standard output. Raises BackupError."""
        environment = {name: value for name, value in os.environ.items() if not name.startswith("RESTIC_PASSWORD")}
        environment |= {"RESTIC_REPOSITORY": repository, "RESTIC_PASSWORD": password}
        try:
            with start(["restic", "--no-lock", "--no-cache", *arguments], environment=environment) as restic:
                output, errors = restic.communicate()
        except FileNotFoundError as error:
            fix = "Install it, for example with apt, brew or winget, and run this again"
            raise BackupError(f"reading the repository needs restic on this machine. {fix}") from error
        if restic.returncode != 0:
            message = "; ".join(errors.decode(errors="replace").split("\n")[:2])
            fix = "Check the location, the password, and credentials in the environment, such as AWS_ACCESS_KEY_ID"
            raise BackupError(f"the repository cannot be read ({message}). {fix}")
        return output

    snapshots = json.loads(run_restic("snapshots", "--json", f"--tag={TAG}"))
    versions = [snapshot for snapshot in snapshots if CLUSTER_FILES in snapshot["paths"]]
    if not versions:
        raise BackupError("the repository has no picluster backup. Check the location")
    newest = max(versions, key=lambda snapshot: datetime.fromisoformat(snapshot["time"]))
    parts = (run_restic("dump", newest["id"], path) for path in sorted(newest["paths"]) if path.startswith(CLUSTER_FILES))
    patterns = (pattern for snapshot in snapshots for pattern in snapshot.get("excludes") or ())
    revoked = {pattern.removeprefix(REVOKED_PREFIX) for pattern in patterns if pattern.startswith(REVOKED_PREFIX)}
    images = [one.removeprefix(NIGHTLY_PREFIX) for one in newest.get("excludes") or () if one.startswith(NIGHTLY_PREFIX)]
    return b"".join(parts), revoked, images


def unpack_controller_files(archive: bytes, folder: Path, earlier_archive: bytes = b"") -> Path:
    """Write the files of the decrypted archive into the folder, and return the path of the inventory. The folder of the
    secrets is made private, and gets a `.gitignore` for everything in it. Git also ignores each `.env` file.

    Only files that came from `earlier_archive` are replaced. Raises BackupError, before anything is written, if others are
    in the way; and OSError.
    """
    files = _read_archive(archive)
    known_files = {folder / name for name in files}
    for marker in [name for name in files if name.name == NOT_BROUGHT]:
        # A clone has the whole folder. Stray files beside the inventory do not make one.
        siblings = [name for name in files if name != marker and name.is_relative_to(marker.parent)]
        is_clone = not siblings or any((folder / name).exists() for name in siblings)
        if is_clone and has_other_files(folder / marker.parent, known_files):
            del files[marker]
    replaceable = _read_archive(earlier_archive) if earlier_archive else {}
    for name, (content, _) in files.items():
        if (folder / name).exists() and (folder / name).read_bytes() not in (content, replaceable.get(name, (None,))[0]):
            raise BackupError(
                f"{folder / name} differs from the one in the backup and was not overwritten. Run this in an empty folder"
            )
    secrets = next(name.parts[0] for name in files if name.parts[0].endswith(SUFFIX))
    inventory = next(name for name in files if name.with_suffix(SUFFIX) == PurePosixPath(secrets) and name.suffix != ".json")
    make_private_directory(folder / secrets)
    files[PurePosixPath(secrets, ".gitignore")] = b"*\n", 0o600
    ignore_in_git(folder, (str(name) for name in files if ENV_FILE.search(name.name) and name.parts[0] != secrets))
    # The inventory comes last, so that other commands find none that lacks its files.
    for name, (content, mode) in sorted(files.items(), key=lambda entry: entry[0] == inventory):
        (folder / name).parent.mkdir(mode=0o700 if name.parts[0] == secrets else 0o777, parents=True, exist_ok=True)
        write_atomically(folder / name, content, mode, draft=folder / f"{name}.part")
    return folder / inventory


def write_missing_file(top: Path, file: Path, content: bytes, mode: int = 0o600) -> None:
    """Write a file below `top`, unless it exists. New folders are private. Raises OSError and BackupError."""
    if _make_room_for(top, file):
        write_atomically(file, content, mode, durable=True)


def unpack_seed_archive(top: Path, target: Path, archive: bytes) -> None:
    """Write what is missing of a file or folder that `pack_seed_archive` has packed. Raises OSError and BackupError."""
    with tarfile.open(fileobj=io.BytesIO(archive)) as tar:
        for entry in tar:
            file = target.joinpath(*PurePosixPath(entry.name).parts[1:])
            if entry.isfile() and (content := tar.extractfile(entry)):
                write_missing_file(top, file, content.read(), entry.mode & 0o777)
            elif entry.issym() and _make_room_for(top, file):
                file.symlink_to(entry.linkname)
            elif entry.isdir() and _make_room_for(top, file):
                file.mkdir()
                file.chmod(entry.mode & 0o777 | 0o700)


def _make_room_for(top: Path, file: Path) -> bool:
    """Create the folders of a file that a node has named, and return whether the file is missing."""
    if os.path.lexists(file):
        return False
    if not file.resolve().is_relative_to(top.resolve()):
        raise BackupError(f"the Pis name the file {file}, which is not within {top.resolve()}")
    make_private_directory(file.parent)
    return True


@contextmanager
def temporary_folder() -> Iterator[Path]:
    """Yield a folder that only this user can read, and delete it afterwards."""
    with tempfile.TemporaryDirectory(prefix="picluster-recover-") as folder:
        yield Path(folder)


def _read_archive(archive: bytes) -> dict[PurePosixPath, tuple[bytes, int]]:
    """Return the content and the mode of each file in the tar archive, by path, except for `known_hosts.old`. Raises
    BackupError for an entry that is no file, or whose path is absolute or has `..`."""
    files = {}
    with tarfile.open(fileobj=io.BytesIO(archive)) as tar:
        for entry in tar:
            name = PurePosixPath(entry.name)
            content = tar.extractfile(entry)
            if content is None or name.is_absolute() or ".." in name.parts:
                raise BackupError(f"the archive contains {entry.name}, which picluster never puts there")
            if name.name != "known_hosts.old":  # OpenSSH's copy; the first login here writes another
                files[name] = content.read(), entry.mode & 0o777
    return files
