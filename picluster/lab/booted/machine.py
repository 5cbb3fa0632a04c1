"""One virtual Pi that really boots: systemd as its process 1, in a container of systemd-nspawn (man 1 systemd-nspawn).

It shares this machine's kernel. Processes, network, mounts and boot ID are its own. So it behaves like a Pi from the first
unit on, but a Pi's firmware, card and clock crystal are not simulated.

nspawn does not register it with systemd-machined, and gets a network namespace with addresses from the lab.
"""

from __future__ import annotations

import os
import subprocess
import threading
import time
from collections.abc import Sequence
from pathlib import Path

from picluster.core.system.network.namespaces import NetworkNamespace, mount_overlay
from picluster.errors import LabError
from picluster.lab.booted.control_groups import UNLIMITED, ControlGroup, DiskSpeed
from picluster.lab.booted.hardware import Profile
from picluster.lab.booted.small_board import MEMINFO, SmallBoard
from picluster.lab.processes import start

REBOOTS = 133
"""The exit code of nspawn when the system in it reboots."""
CAPABILITIES = "CAP_NET_ADMIN,CAP_SYS_RESOURCE,CAP_IPC_LOCK"
"""Capabilities that root has on a Pi, and by default not in a container."""
OWN_SETTINGS = ("SYSTEMD_NSPAWN_API_VFS_WRITABLE=network", "SYSTEMD_NSPAWN_UNIFIED_HIERARCHY=1")
"""In nspawn's environment: the Pi's root may write to /proc/sys/net, as NetworkManager does; and it has control groups of
version 2 alone, as Raspberry Pi OS does, whatever this machine has."""
CONTAINERS = "var/lib/containers"
"""Podman's storage. It is mounted from the card directly, since an overlay cannot write to another overlay."""
STALLED = DiskSpeed(read_bytes=2, written_bytes=2)
"""The lowest limit that the kernel takes."""
BOOTING_S = 20.0
ANSWER_S = 30.0
STEP_S = 0.01


class Machine:
    """A virtual Pi: its disk, its control group, and the nspawn process while it has power."""

    def __init__(self, name: str, home: Path, layers: list[Path], group: ControlGroup) -> None:
        """`home` is a directory for the disk. It is empty, or has in `disk` and `containers` the files that a Pi wrote over
        the same layers. The disk is unmounted with the mount namespace. `close` removes the group."""
        self.name = name
        self.root = home / "root"
        self._group = group
        self._process: subprocess.Popen[bytes] | None = None
        self._board: SmallBoard | None = None
        self._disk_speed = UNLIMITED
        self._stall: threading.Timer | None = None
        parts = [self.root, home / "disk", home / "scratch"]
        for part in parts:
            part.mkdir(mode=0o755, exist_ok=True)
        mount_overlay(self.root, layers, *parts[1:])
        for part in (home / "containers", self.root / CONTAINERS):
            part.mkdir(mode=0o755, exist_ok=True)
        subprocess.run(["mount", "--bind", home / "containers", self.root / CONTAINERS], check=True)

    def make_like(self, profile: Profile, meminfo: Path) -> None:
        """Before the first boot. `meminfo` is a free path that is on no card."""
        self._board = SmallBoard(profile, self._group, self.root, meminfo)

    def boot(self, network: NetworkNamespace, log: Path, words: Sequence[str] = ()) -> subprocess.Popen[bytes]:
        """Start to boot; the output of the console goes into the log. `words` are the kernel's command line: in a container,
        systemd and cloud-init read it from the arguments of process 1."""
        binds = [f"--bind-ro={self._board.meminfo}:{MEMINFO}"] if self._board else []
        options = (*binds, *self._options(network), *words)
        command = self._group.command("systemd-nspawn", *options, counts_operations=self._board is not None)
        self._process = start(["env", *OWN_SETTINGS, *command], log)
        return self._process

    def run(self, *words: str, check: bool = True) -> str:
        """Run a command on the Pi as root; returns its standard output. With `check`, raises LabError where the command
        fails."""
        command = [*entrance(self.leader()), *words]
        try:
            done = subprocess.run(
                command,
                capture_output=True,
                text=True,
                errors="replace",
                stdin=subprocess.DEVNULL,
                timeout=ANSWER_S,
                check=False,
            )
        except subprocess.TimeoutExpired as error:
            raise LabError(f"on {self.name} a command took longer than {ANSWER_S:.0f} s: {' '.join(words)}") from error
        if check and done.returncode != 0:
            raise LabError(f"on {self.name} a command failed: {' '.join(words)}. Its error: {done.stderr.strip()}")
        return done.stdout.strip()

    @property
    def group(self) -> Path:
        """The directory of the control group with all its processes."""
        return self._group.path

    def leader(self) -> int:
        """The PID of its process 1, as seen from here; waits for it during boot. Raises LabError where there is none."""
        deadline = time.monotonic() + BOOTING_S
        while self._process is not None and self._process.poll() is None and time.monotonic() < deadline:
            for child in self._children(self._process.pid):
                if is_first(child):
                    return child
            time.sleep(STEP_S)
        raise LabError(f"{self.name} is not running")

    def inside(self, path: str) -> Path:
        """A path of the Pi, as seen from here, including its file systems in memory."""
        return Path(f"/proc/{self.leader()}/root") / path.lstrip("/")

    def freeze(self) -> None:
        """Suspend all its processes; the kernel, and so its network, continues to run."""
        self._group.freeze()

    def thaw(self) -> None:
        self._group.thaw()

    def limit_memory(self, size_bytes: int) -> None:
        self._group.limit_memory(size_bytes)

    def limit_disk(self, device: str, speed: DiskSpeed) -> None:
        """It also ends a stall."""
        if self._cancel_stall() or speed != self._disk_speed:
            self._group.limit_disk(device, speed)
        self._disk_speed = speed

    def stall_disk(self, device: str, seconds: float) -> None:
        """Returns at once. A thread ends the stall, since the caller itself may come to wait for the disk."""
        self._cancel_stall()
        self._group.limit_disk(device, STALLED)
        self._stall = threading.Timer(seconds, self._group.limit_disk, (device, self._disk_speed))
        self._stall.start()

    def _cancel_stall(self) -> bool:
        """Stop its timer; returns whether there was one."""
        if self._stall is None:
            return False
        self._stall.cancel()
        self._stall.join()
        self._stall = None
        return True

    def kill(self, *, wait: bool = True) -> None:
        """Kill all its processes, and wait for their end."""
        self._group.kill()
        if not wait:
            return
        if self._process is not None:
            self._process.wait()
            self._process = None
        self._group.clear()

    def close(self) -> None:
        """Remove its control group. All its processes have to have ended."""
        if self._board:
            self._board.close()
        self._group.remove()

    def _options(self, network: NetworkNamespace) -> list[str]:
        return [
            "--quiet",
            "--boot",
            "--keep-unit",
            "--register=no",
            f"--directory={self.root}",
            f"--machine={self.name}",
            f"--hostname={self.name}",
            f"--network-namespace-path=/proc/{os.getpid()}/fd/{network.fileno()}",
            f"--capability={CAPABILITIES}",
            "--resolv-conf=off",
            "--timezone=off",
            "--link-journal=no",
            "--console=read-only",
            "--system-call-filter=open_by_handle_at",  # by which NFS-Ganesha serves files
            "--system-call-filter=fanotify_init fanotify_mark",  # by which the replicator notes the files of a start
            # For systemd: its messages are in the journal, which goes to the console.
            "--",
            "--show-status=no",
        ]

    @staticmethod
    def _children(pid: int) -> list[int]:
        try:
            return [int(word) for word in Path(f"/proc/{pid}/task/{pid}/children").read_text(encoding="ascii").split()]
        except OSError:
            return []


def entrance(leader: int) -> list[str]:
    """The beginning of a command line that runs inside; `leader` is the PID of its process 1, as the caller sees it."""
    return ["nsenter", f"--target={leader}", "--mount", "--uts", "--ipc", "--net", "--pid", "--wd", "--"]


def is_first(pid: int) -> bool:
    """Whether it is process 1 of its PID namespace, and has executed systemd already."""
    try:
        status = Path(f"/proc/{pid}/status").read_text(encoding="ascii", errors="replace")
    except OSError:
        return False
    fields = dict(line.split(":\t", 1) for line in status.splitlines() if ":\t" in line)
    return fields["Name"] == "systemd" and fields["NSpid"].split()[-1] == "1"
