"""Puts the owner's files into a volume before a container starts, unless containers have written there.

    python -m picluster.runtime.system.mounts.seeds NOTE VOLUME PATH ARCHIVE

So `./conf` follows the owner's edits, and `./data` only begins with the owner's files. An extended attribute has the archive
that was looked at last, and a digest of the files that it has brought; it is copied with the data. If the archive is not
used, a line in the file NOTE says why.
"""

from __future__ import annotations

import hashlib
import io
import os
import shutil
import stat
import sys
import tarfile
import time
from collections.abc import Iterator
from itertools import islice
from pathlib import Path

from picluster.runtime.places import READ_ONLY_SEED
from picluster.runtime.system.mounts.folders import open_folder
from picluster.runtime.system.mounts.seed_marks import MARK, read_archive, read_seed_mark

OWNER_OF_COPY = "user.picluster.owner-of-copy"
# These two folders are at the top of the volume.
STAGED = ".picluster-seed"
REPLACED = ".picluster-seed-replaced"
# No archive exceeds these limits, so the rest of a folder with data need not be read.
MOST_ENTRIES = 2_001
LARGEST_BYTES = 8_000_000


def apply_seed(top: Path, path: str, packed: bytes) -> bool:
    """Replace `path` in the volume `top` by the archive's files, unless containers have written there. Raises OSError.

    A read-only seed is used even then, and the old files are set aside. Nothing is replaced if the archive is the same as
    last time, or the path passes a link. The result is False only if the archive has changed and is not used, which the
    owner should be told. `packed` is the content of the tar.gz archive.
    """
    if not _has_no_links(top, path):
        return True  # the container's start tells of that link
    target = top / path
    archive_digest = hashlib.sha256(packed).hexdigest()
    if not os.path.lexists(target) and os.path.lexists(top / REPLACED / path):  # the power was cut between two renames
        (top / REPLACED / path).rename(target)
    last_archive_digest, seeded_digest = read_seed_mark(target)
    if last_archive_digest == archive_digest:
        return True
    for work_folder in (STAGED, REPLACED):
        shutil.rmtree(top / work_folder, ignore_errors=True)
    (top / STAGED).mkdir(mode=0o700)
    is_read_only = _unpack_seed(packed, top / STAGED)
    staged = top / STAGED / "seed"
    present_digest = _hash_files(target)
    staged_digest = _hash_files(staged)
    is_untouched = present_digest in (None, seeded_digest, staged_digest)
    is_just_moved = not last_archive_digest and present_digest is not None and present_digest == staged_digest
    if is_untouched or is_read_only:
        _keep_moved_owners(target, staged, is_just_moved=is_just_moved)
    os.setxattr(
        staged if is_untouched or is_read_only else target,
        MARK,
        f"{archive_digest} {staged_digest if is_untouched or is_read_only else seeded_digest}".encode(),
    )
    if is_untouched or is_read_only:
        aside = top / (REPLACED if is_untouched else f".replaced-{time.strftime('%Y-%m-%d-%H%M%S')}") / path
        os.sync()
        if os.path.lexists(target):
            aside.parent.mkdir(parents=True, exist_ok=True)
            target.rename(aside)
        target.parent.mkdir(parents=True, exist_ok=True)
        staged.rename(target)
    for work_folder in (STAGED, REPLACED):
        shutil.rmtree(top / work_folder, ignore_errors=True)
    return is_untouched or is_read_only or not last_archive_digest


def _keep_moved_owners(present: Path, staged: Path, *, is_just_moved: bool) -> None:
    """A move brings files with the owners that their app needs, while the copies on the controller all belong to its user.

    So a moved file keeps its owner through all edits, until its copy is given to someone else.
    """
    if present.is_symlink() or staged.is_symlink() or not present.exists():
        return
    owner_of_copy = _format_owner(staged)
    was_kept = OWNER_OF_COPY in os.listxattr(present) and os.getxattr(present, OWNER_OF_COPY) == owner_of_copy
    if (is_just_moved or was_kept) and _format_owner(present) != owner_of_copy:
        os.setxattr(staged, OWNER_OF_COPY, owner_of_copy)
        status = present.lstat()
        os.lchown(staged, status.st_uid, status.st_gid)
    for child in staged.iterdir() if staged.is_dir() else ():
        _keep_moved_owners(present / child.name, child, is_just_moved=is_just_moved)


def _format_owner(path: Path) -> bytes:
    status = path.lstat()
    return f"{status.st_uid}:{status.st_gid}".encode()


def _has_no_links(top: Path, path: str) -> bool:
    """Tell whether no part of `path` below `top` is a symbolic link."""
    return not any((top / part).is_symlink() for part in (Path(path), *Path(path).parents[:-1]))


def _unpack_seed(packed: bytes, folder: Path) -> bool:
    """Unpack the archive into `folder`, and return whether it is marked as read-only for containers.

    Only root writes the archives, and no path in one passes a link. `packed` is the content of the tar.gz archive. Modes are
    restored, and owners too if the caller is root.
    """
    with tarfile.open(fileobj=io.BytesIO(packed)) as archive:
        for entry in archive:
            file = folder / entry.name
            content = archive.extractfile(entry) if entry.isfile() else None
            if content:
                file.write_bytes(content.read())
            elif entry.isdir():
                file.mkdir()
            else:
                file.symlink_to(entry.linkname)
            if os.geteuid() == 0:
                os.lchown(file, entry.uid, entry.gid)
            if not entry.issym():
                file.chmod(entry.mode)
        return READ_ONLY_SEED in archive.pax_headers


def _hash_files(path: Path) -> str | None:
    """Return a digest of the names and contents of the files at or below `path`, or None if there are none. Special files
    and those over `LARGEST_BYTES` count only by name, and the walk ends once `MOST_ENTRIES` is exceeded.

    Owners, modes and empty folders do not count, since entry points and mounts change those.
    """
    digest = hashlib.sha256()
    files = list(islice(_walk_files(path), MOST_ENTRIES + 1))
    for file in files:
        status = file.lstat()
        is_small_file = stat.S_ISREG(status.st_mode) and status.st_size <= LARGEST_BYTES
        if file.is_symlink():
            content = os.fsencode(file.readlink())
        elif is_small_file:
            content = file.read_bytes()
        else:
            content = b"other"
        digest.update(os.fsencode(file.relative_to(path)) + b"\0" + hashlib.sha256(content).digest())
    return digest.hexdigest() if files else None


def _walk_files(path: Path) -> Iterator[Path]:
    """Yield everything but folders at or below `path`, in sorted order and without following links."""
    if path.is_dir() and not path.is_symlink():
        for child in sorted(path.iterdir()):
            yield from _walk_files(child)
    elif os.path.lexists(path):
        yield path


def main(note: str, volume: str, path: str, first_piece: str) -> int:
    """Apply a seed archive to `path` in the volume, write to the file `note` if it is not used, and return the exit code.

    The archive has further pieces in `first_piece`.1 and so on.
    """
    try:
        with open_folder(volume, create=False) as folder:
            folder.lock()  # several containers may have it
            is_used = apply_seed(Path(volume), path, read_archive(first_piece))
        if not is_used:
            print(line := f"your edit of {path} is not used because the app has written its own files to {volume}/{path}")
            Path(note).parent.mkdir(parents=True, exist_ok=True)
            with Path(note).open("a", encoding="utf-8") as file:
                print(line, file=file)
    except (OSError, EOFError, tarfile.TarError) as error:
        print(
            f"{volume}/{path} could not be populated: {error}. Free up space in its volume, or run picluster up",
            file=sys.stderr,
        )
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
