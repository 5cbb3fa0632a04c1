"""Starts the second copy of a service for a rehearsal, asks its check inside its network, and removes every trace."""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from functools import partial
from pathlib import Path

from picluster.backup.second_copy import NAME, UNIT
from picluster.core.model.containers import IMAGES
from picluster.core.model.services import Check
from picluster.core.system.network.namespaces import NetworkNamespace
from picluster.core.system.programs import run
from picluster.errors import BackupError
from picluster.services.system.health_checks import problem_of

__all__ = ["SecondCopy", "free_memory", "image_number"]

UNIT_FILE = Path("/run/systemd/system", UNIT)
SCRATCH = Path("/run", NAME)
ROOT = SCRATCH / "root"
SCRATCH_BYTES = 256_000_000
_run = partial(run, most_s=120.0, kind=BackupError)


class SecondCopy:
    """Every method raises BackupError."""

    root = str(ROOT)

    def texts(self, unit: str) -> tuple[list[str], dict[str, str]]:
        """The files of the first copy's unit, without the one that ties it to its lease; and some properties."""
        shown = _run("systemctl", "show", "--property=FragmentPath,DropInPaths,User,Group,RuntimeDirectory", unit)
        found = dict(line.split("=", 1) for line in shown.splitlines() if "=" in line)
        paths = [found.get("FragmentPath", ""), *found.get("DropInPaths", "").split()]
        files = [Path(path) for path in paths if path and not path.endswith("/picluster.conf")]
        if not files:
            raise BackupError(f"systemd knows no unit {unit}. Run picluster up")
        return [file.read_text(encoding="utf-8") for file in files], found

    @contextmanager
    def root_system(self) -> Iterator[None]:
        """Meanwhile `root` looks like the whole system. What is written there goes to memory, and is forgotten."""
        self.clean_up()
        SCRATCH.mkdir(mode=0o755)
        _run("mount", "-t", "tmpfs", "-o", f"mode=755,size={SCRATCH_BYTES}", "tmpfs", str(SCRATCH))
        try:
            for name in ("root", "upper", "work"):
                (SCRATCH / name).mkdir(mode=0o755)
            layers = f"lowerdir=/,upperdir={SCRATCH}/upper,workdir={SCRATCH}/work"
            _run("mount", "-t", "overlay", "-o", layers, "overlay", self.root)
            yield
        finally:
            self.clean_up()

    @contextmanager
    def running(self, text: str) -> Iterator[None]:
        """Start it, and stop it in the end."""
        UNIT_FILE.parent.mkdir(parents=True, exist_ok=True)
        UNIT_FILE.write_text(text, encoding="utf-8")
        try:
            _run("systemctl", "daemon-reload")
            _run("systemctl", "start", "--no-block", UNIT)
            yield
        finally:
            with suppress(BackupError):
                _run("systemctl", "stop", UNIT)
            UNIT_FILE.unlink(missing_ok=True)
            with suppress(BackupError):
                _run("systemctl", "reset-failed", UNIT)
            _run("systemctl", "daemon-reload")

    def state(self) -> str:
        """As systemd names it: `active`, `activating`, `failed`."""
        return _run("systemctl", "show", "--property=ActiveState", "--value", UNIT).strip()

    def problem(self, check: Check) -> str:
        """What its check finds, made in the network of the copy."""
        pid = _run("systemctl", "show", "--property=MainPID", "--value", UNIT).strip()
        try:
            with NetworkNamespace(os.open(f"/proc/{pid}/ns/net", os.O_RDONLY | os.O_CLOEXEC)) as inside, inside.entered():
                return problem_of(check)
        except OSError as error:
            return f"it has no process ({error.strerror})"

    def last_words(self) -> str:
        """The end of its journal."""
        with suppress(BackupError):
            lines = _run("journalctl", f"--unit={UNIT}", "--lines=3", "--output=cat", "--no-pager", "--quiet").splitlines()
            return "; ".join(lines)
        return ""

    def clean_up(self) -> None:
        """Unmount what this rehearsal or an interrupted one has mounted."""
        for place in (ROOT, SCRATCH):
            while place.is_mount():
                _run("umount", "--lazy", str(place))
        with suppress(FileNotFoundError):
            SCRATCH.rmdir()


def image_number(service: str) -> str:
    """The ID of the image that the service's container has."""
    try:
        return Path(IMAGES, service).readlink().name
    except OSError as error:
        raise BackupError(f"{service} has no image on this node. Run picluster up") from error


def free_memory() -> int:
    """The bytes that programs can still get (man 5 proc, MemAvailable)."""
    lines = Path("/proc/meminfo").read_text(encoding="ascii").splitlines()
    return next(int(line.split()[1]) * 1_024 for line in lines if line.startswith("MemAvailable:"))
