"""Writes the log of a database that is mounted as a single file into that file, after its container has stopped.

The file is then whole by itself, so an export or a copy may take or replace it alone. A log that stayed would be applied to
the file that replaces it (sqlite.org/howtocorrupt.html, 1.4).
"""

from __future__ import annotations

import os
import shutil
import sqlite3
import stat
import sys
from contextlib import ExitStack, closing, suppress
from pathlib import PurePosixPath

from picluster.runtime.system.notes import complain

SUFFIXES = ("-wal", "-journal")
WORK_FOLDER = ".picluster-database"
FOLDER_FLAGS = os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW


def apply_database_log(database: str, log_beginning: str) -> bool:
    """Apply and delete the logs, and return whether that has succeeded. It may be repeated after a power cut.

    `log_beginning` is the path of a log without its suffix. Containers can change the part of both paths after `/./`. SQLite
    needs the files side by side, so it gets hard links to them. Raises OSError.
    """
    with ExitStack() as cleanup:
        database_folder = _open_parent(database, cleanup)
        log_folder = _open_parent(log_beginning, cleanup)
        name = PurePosixPath(log_beginning).name
        shutil.rmtree(WORK_FOLDER, ignore_errors=True, dir_fd=log_folder)
        os.mkdir(WORK_FOLDER, 0o700, dir_fd=log_folder)
        cleanup.callback(shutil.rmtree, WORK_FOLDER, dir_fd=log_folder)
        work_folder = os.open(WORK_FOLDER, FOLDER_FLAGS, dir_fd=log_folder)
        cleanup.callback(os.close, work_folder)
        os.link(
            PurePosixPath(database).name, "db", src_dir_fd=database_folder, dst_dir_fd=work_folder, follow_symlinks=False
        )
        for suffix in SUFFIXES:
            with suppress(FileNotFoundError):
                os.link(name + suffix, f"db{suffix}", src_dir_fd=log_folder, dst_dir_fd=work_folder, follow_symlinks=False)
        if not _run_confined(work_folder):
            return False
        for suffix in (*SUFFIXES, "-shm"):
            with suppress(FileNotFoundError):
                os.unlink(name + suffix, dir_fd=log_folder)
        os.fsync(log_folder)
    return True


def _open_parent(path: str, cleanup: ExitStack) -> int:
    """Return a descriptor of the path's folder, without following a link after `/./`."""
    top, _, inner = path.partition("/./")
    folder = os.open(top, os.O_RDONLY | os.O_DIRECTORY)
    cleanup.callback(os.close, folder)
    for part in PurePosixPath(inner).parts[:-1]:
        folder = os.open(part, FOLDER_FLAGS, dir_fd=folder)
        cleanup.callback(os.close, folder)
    return folder


def _run_confined(folder: int) -> bool:
    """Have SQLite recover the database in a child process that sees only this folder: a journal can name files to delete."""
    if not all(stat.S_ISREG(os.lstat(name, dir_fd=folder).st_mode) for name in os.listdir(folder)):
        return False
    if pid := os.fork():
        return os.waitpid(pid, 0)[1] == 0
    is_busy = True
    try:
        os.fchdir(folder)
        os.chroot(".")
        with closing(sqlite3.connect("/db")) as connection:
            connection.execute("pragma schema_version")  # reading rolls a journal back
            is_busy = bool(connection.execute("pragma wal_checkpoint(truncate)").fetchone()[0])
    finally:
        os._exit(is_busy)


def main(database: str, log_beginning: str) -> int:
    try:
        if apply_database_log(database, log_beginning):
            return 0
        complain(f"SQLite cannot apply the log of {database}. It is kept for the app's next start")
    except OSError as error:
        complain(f"the log of {database} cannot be applied: {error}")
    return 1


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
