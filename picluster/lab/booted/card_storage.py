"""The storage of a virtual Pi's card: an ext4 file system in a sparse file on this machine's disk.

The file has no name, and is mounted only in the lab's mount namespace. So the kernel frees its space and its loop device
when the lab ends, even if it is killed.
"""

from __future__ import annotations

import os
import subprocess
import tempfile
from pathlib import Path

from picluster.errors import LabError

CARD_BYTES = 32 << 30
BLOCK_BYTES = 4096
FORMAT = ("mkfs.ext4", "-q", "-F", "-m", "0", "-O", "^resize_inode,sparse_super2", "-E", "nodiscard,lazy_journal_init")
"""Few tables, since the file system never outlives the kernel that mounted it."""
OPTIONS = "loop,noatime,noinit_itable"


class CardStorage:
    """An empty file system at `home`. To be created in a mount namespace of the lab's own."""

    def __init__(self, home: Path, directory: Path | None, *, journal: bool = False) -> None:
        """The file takes its space from the file system of `directory`. With a `journal`, one program's sync makes others
        wait, as on a real card. Raises LabError.

        Without a directory the card is in memory. Only then it has barriers, which would wait for this machine's disk.
        """
        self.home = home
        self._filler = home / "filler"
        home.mkdir()
        options = f"{OPTIONS},nobarrier" if directory else OPTIONS
        with tempfile.TemporaryFile(dir=directory) if directory else os.fdopen(os.memfd_create("card"), "wb") as file:
            file.truncate(CARD_BYTES)
            source = f"/proc/self/fd/{file.fileno()}"
            for command in (
                [*FORMAT, "-O", "has_journal" if journal else "^has_journal", source],
                ["mount", "--no-canonicalize", "-t", "ext4", "-o", options, source, str(home)],
            ):
                done = subprocess.run(command, pass_fds=[file.fileno()], capture_output=True, text=True, check=False)
                if done.returncode != 0:
                    place = directory or "memory"
                    raise LabError(f"cannot make a Pi's card in {place}, on a loop device: {done.stderr.strip()}")

    @property
    def device(self) -> str:
        """The numbers of its block device, as `major:minor`."""
        number = self.home.stat().st_dev
        return f"{os.major(number)}:{os.minor(number)}"

    def fill(self, left_bytes: int) -> None:
        """Allocate all but so much of its free space. That takes no space on this machine's disk."""
        self.empty()
        with self._filler.open("wb") as filler:
            # In halves, since the file's own tables take space too, and the Pi goes on writing.
            size = 0
            while (free := self._free_bytes() - left_bytes) > 0:
                step = max(BLOCK_BYTES, free // 2 // BLOCK_BYTES * BLOCK_BYTES)
                os.posix_fallocate(filler.fileno(), size, step)
                size += step

    def empty(self) -> None:
        """Undo `fill`."""
        self._filler.unlink(missing_ok=True)

    def _free_bytes(self) -> int:
        status = os.statvfs(self.home)
        return status.f_bavail * status.f_frsize
