"""The storage of a virtual Pi's card: an ext4 file system in a sparse file on this machine's disk.

The file has no name, and is mounted only in the lab's mount namespace. So the kernel frees its space and its loop device
when the lab ends, even if it is killed.
"""

from __future__ import annotations

import fcntl
import os
import struct
import subprocess
import tempfile
import time
from contextlib import suppress
from pathlib import Path

from picluster.core.system.network.namespaces import call_libc
from picluster.errors import LabError
from picluster.volumes.system.transfers.card_share import SHORT_QUEUE, USUAL_QUEUE

CARD_BYTES = 32 << 30
BLOCK_BYTES = 4096
FORMAT_COMMAND = (
    "mkfs.ext4",
    "-q",
    "-F",
    "-m",
    "0",
    "-O",
    "has_journal,^resize_inode,sparse_super2",
    "-E",
    "nodiscard,lazy_journal_init",
)
"""The command that formats a card. It writes few tables, since the file system never outlives the kernel that mounted
it."""
MOUNT_OPTIONS = "loop,noatime,noinit_itable"
EXT4_IOC_SHUTDOWN = 0x8004587D
WITHOUT_FLUSHING_THE_JOURNAL = 2
RELEASE_S = 2.0
MFD_CLOEXEC = 1


class CardStorage:
    """The file system of one card, mounted at `home`. It must be created in the lab's own mount namespace."""

    def __init__(self, home: Path, directory: Path | None) -> None:
        """Create an empty ext4 file system in a sparse file, and mount it at `home`. Raises LabError.

        The file takes its space from the file system of `directory`. If that is None, the card is in memory. Only such a
        card has write barriers, which would otherwise wait for this machine's disk.
        """
        self.home = home
        self._filler = home / "filler"
        self._directory = directory
        self._file = self._create_file()
        home.mkdir()
        os.ftruncate(self._file, CARD_BYTES)
        self._run(*FORMAT_COMMAND, _format_path(self._file))
        self._mount()

    def write_back(self) -> None:
        """Bring all that was written to the card's blocks. This has no effect while it has no power."""
        subprocess.run(["sync", "--file-system", self.home], stderr=subprocess.DEVNULL, check=False)

    def lose_power(self) -> None:
        """Let no further write reach the card's blocks, not even those of its journal. Raises OSError."""
        home = os.open(self.home, os.O_RDONLY)
        try:
            fcntl.ioctl(home, EXT4_IOC_SHUTDOWN, struct.pack("I", WITHOUT_FLUSHING_THE_JOURNAL))
        finally:
            os.close(home)

    def remount(self) -> None:
        """After `lose_power`, unmount all below `home`, and mount what the blocks have. Raises LabError.

        If something still uses the old file system, such as a copy of the lab's mounts, the blocks are copied.
        """
        device = f"/dev/{Path('/sys/dev/block', self.device).resolve().name}"
        attachment = os.open(device, os.O_RDONLY)  # or another lab might get the loop device meanwhile
        try:
            self._run("umount", "--lazy", str(self.home))
            is_released = _await_release(device)
        finally:
            os.close(attachment)
        if not is_released:
            old_file = self._file
            self._file = self._create_file()
            self._run("cp", "--sparse=always", _format_path(old_file), _format_path(self._file), other_file=old_file)
            os.close(old_file)
        self._mount()

    def _create_file(self) -> int:
        if self._directory is None:
            return call_libc("memfd_create", b"card", MFD_CLOEXEC)  # the Python that uv installs lacks it in `os`
        with tempfile.TemporaryFile(dir=self._directory) as file:
            return os.dup(file.fileno())

    def _mount(self) -> None:
        options = f"{MOUNT_OPTIONS},nobarrier" if self._directory else MOUNT_OPTIONS
        self._run("mount", "--no-canonicalize", "-t", "ext4", "-o", options, _format_path(self._file), str(self.home))

    def _run(self, *command: str, other_file: int | None = None) -> None:
        files = [self._file] if other_file is None else [self._file, other_file]
        process = subprocess.run(command, pass_fds=files, capture_output=True, text=True, check=False)
        if process.returncode != 0:
            location = self._directory or "memory"
            raise LabError(f"cannot create a Pi's card in {location}, on a loop device: {process.stderr.strip()}")

    @property
    def device(self) -> str:
        """The numbers of the card's block device, as `major:minor`."""
        number = self.home.stat().st_dev
        return f"{os.major(number)}:{os.minor(number)}"

    def fill(self, left_bytes: int) -> None:
        """Fill the card with a filler file until only `left_bytes` are free. That takes no space on this machine's disk."""
        self.remove_filler()
        with self._filler.open("wb") as filler:
            # Allocate half of the rest each time, since the file's own tables take space too, and the Pi goes on writing.
            size = 0
            while (excess_bytes := self._read_free_bytes() - left_bytes) > 0:
                step = max(BLOCK_BYTES, excess_bytes // 2 // BLOCK_BYTES * BLOCK_BYTES)
                os.posix_fallocate(filler.fileno(), size, step)
                size += step

    def remove_filler(self) -> None:
        self._filler.unlink(missing_ok=True)

    def _read_free_bytes(self) -> int:
        status = os.statvfs(self.home)
        return status.f_bavail * status.f_frsize


def _format_path(descriptor: int) -> str:
    return f"/proc/self/fd/{descriptor}"


def _await_release(device: str) -> bool:
    """Return whether the file system has let go of the block device in time (man 2 open, O_EXCL)."""
    deadline = time.monotonic() + RELEASE_S
    while time.monotonic() < deadline:
        with suppress(OSError):
            os.close(os.open(device, os.O_RDONLY | os.O_EXCL))
            return True
        time.sleep(0.01)
    return False


def reset_loop_queues(devices: Path = Path("/sys/block")) -> None:
    """Restore the usual queue settings of loop devices that Pis have shortened.

    Only unused devices are changed, so other labs keep their limits.
    """
    for device in devices.glob("loop*"):
        with suppress(OSError):  # the device is gone, or /sys is read-only and no Pi could change it
            for name, short_value in SHORT_QUEUE.items():
                setting = device / "queue" / name
                if int(setting.read_bytes()) == short_value and not (device / "loop").exists():
                    setting.write_text(str(USUAL_QUEUE[name]), encoding="ascii")
