"""One virtual Pi that really boots: systemd as its process 1, in a container of systemd-nspawn (man 1 systemd-nspawn).

It shares this machine's kernel. Processes, network, mounts and boot ID are its own. So it behaves like a Pi from the first
unit on, but a Pi's firmware, card and clock crystal are not simulated.

nspawn does not register it with systemd-machined, and gets a network namespace with addresses from the lab.
"""

from __future__ import annotations

import os
import shutil
import subprocess
import threading
import time
from collections.abc import Sequence
from pathlib import Path

from picluster.core.system.network.namespaces import NetworkNamespace, mount_overlay
from picluster.errors import LabError
from picluster.lab.booted import control_groups, root_system
from picluster.lab.booted.control_groups import UNLIMITED, ControlGroup, DiskSpeed
from picluster.lab.booted.hardware import DEFAULT_HARDWARE, Hardware, Profile
from picluster.lab.booted.small_board import MEMINFO, SmallBoard
from picluster.lab.processes import start_program

PROGRAMS = {
    "mkfs.ext4": "e2fsprogs",
    "nsenter": "util-linux",
    "systemd-nspawn": "systemd-container",
    "systemd-sysusers": "systemd",
    "tc": "iproute2",
}
"""The required programs, and the packages that have them."""
REBOOT_EXIT_CODE = 133
"""The exit code of nspawn when the system in it reboots."""
CAPABILITIES = "CAP_NET_ADMIN,CAP_SYS_RESOURCE,CAP_IPC_LOCK"
"""Capabilities that root has on a Pi, and by default not in a container."""
NSPAWN_ENVIRONMENT = ("SYSTEMD_NSPAWN_API_VFS_WRITABLE=network", "SYSTEMD_NSPAWN_UNIFIED_HIERARCHY=1")
"""The variables for nspawn. The Pi's root may write to /proc/sys/net, as NetworkManager does. The Pi has only control groups
of version 2, like Raspberry Pi OS, whatever this machine has."""
CONTAINERS = "var/lib/containers"
"""Podman's storage. It is mounted from the card directly, since an overlay cannot write to another overlay."""
STALLED = DiskSpeed(read_bytes=2, written_bytes=2)
"""The lowest limit that the kernel takes."""
BOOT_TIMEOUT_S = 20.0
COMMAND_TIMEOUT_S = 30.0
POLL_INTERVAL_S = 0.01


class Machine:
    """A virtual Pi: its disk, its control group, and the nspawn process while it has power."""

    def __init__(self, name: str, home: Path, layers: list[Path], group: ControlGroup) -> None:
        """Mount the Pi's disk below `home`, as an overlay over `layers`.

        `home` is empty, or has in `disk` and `containers` the files that a Pi wrote over the same layers. The disk is
        unmounted with the mount namespace. `close` removes the group.
        """
        self.name = name
        self.root = home / "root"
        self._group = group
        self._process: subprocess.Popen[bytes] | None = None
        self._board: SmallBoard | None = None
        self._disk_speed = UNLIMITED
        self._stall: threading.Timer | None = None
        self._layers = layers
        self.mount_disk()

    def mount_disk(self) -> None:
        """Mount `root`. That is needed again whenever the card was unmounted."""
        home = self.root.parent
        directories = [self.root, home / "disk", home / "scratch"]
        for directory in directories:
            directory.mkdir(mode=0o755, exist_ok=True)
        mount_overlay(self.root, self._layers, *directories[1:])
        for directory in (home / "containers", self.root / CONTAINERS):
            directory.mkdir(mode=0o755, exist_ok=True)
        subprocess.run(["mount", "--bind", home / "containers", self.root / CONTAINERS], check=True)

    def imitate_board(self, profile: Profile, meminfo: Path) -> None:
        """Limit the Pi's processor and memory to those of a real board. Call this before the first boot.

        `meminfo` is an unused path outside all cards, for the file that the Pi sees as /proc/meminfo.
        """
        self._board = SmallBoard(profile, self._group, self.root, meminfo)

    def boot(self, network: NetworkNamespace, log: Path, kernel_arguments: Sequence[str] = ()) -> subprocess.Popen[bytes]:
        """Start booting the Pi, and return the nspawn process. The output of the console goes into the log.

        In a container, systemd and cloud-init read `kernel_arguments` from the arguments of process 1.
        """
        binds = [f"--bind-ro={self._board.meminfo}:{MEMINFO}"] if self._board else []
        options = (*binds, *self._build_nspawn_options(network), *kernel_arguments)
        command = self._group.wrap_command("systemd-nspawn", *options, counts_operations=self._board is not None)
        self._process = start_program(["env", *NSPAWN_ENVIRONMENT, *command], log)
        return self._process

    def run(self, *arguments: str, check: bool = True) -> str:
        """Run a command on the Pi as root, and return its standard output.

        Raises LabError if the command takes too long or, with `check`, if it fails.
        """
        command = [*build_nsenter_prefix(self.find_init_pid()), *arguments]
        try:
            process = subprocess.run(
                command,
                capture_output=True,
                text=True,
                errors="replace",
                stdin=subprocess.DEVNULL,
                timeout=COMMAND_TIMEOUT_S,
                check=False,
            )
        except subprocess.TimeoutExpired as error:
            raise LabError(
                f"a command on {self.name} took longer than {COMMAND_TIMEOUT_S:.0f} s: {' '.join(arguments)}"
            ) from error
        if check and process.returncode != 0:
            raise LabError(f"a command failed on {self.name}: {' '.join(arguments)}. Error: {process.stderr.strip()}")
        return process.stdout.strip()

    @property
    def group(self) -> Path:
        """The directory of the control group that has all processes of the Pi."""
        return self._group.path

    def find_init_pid(self) -> int:
        """Return the PID that the Pi's process 1 has on this machine, waiting for it during boot. Raises LabError if the Pi
        is not running."""
        deadline = time.monotonic() + BOOT_TIMEOUT_S
        while self._process is not None and self._process.poll() is None and time.monotonic() < deadline:
            for child in self._list_child_pids(self._process.pid):
                if is_init_process(child):
                    return child
            time.sleep(POLL_INTERVAL_S)
        raise LabError(f"{self.name} is not running")

    def host_path_of(self, path: str) -> Path:
        """Return the path by which this machine reaches a path of the running Pi, even in its file systems in memory."""
        return Path(f"/proc/{self.find_init_pid()}/root") / path.lstrip("/")

    def freeze(self, *, wait: bool = True) -> None:
        """Suspend all processes of the Pi. The kernel, and so the Pi's network, continues to run."""
        self._group.freeze(wait=wait)

    def thaw(self) -> None:
        self._group.thaw()

    def limit_memory(self, size_bytes: int) -> None:
        """Limit the memory of all the machine's processes together to `size_bytes`, without swap. Raises LabError if memory
        cannot be limited here."""
        self._group.limit_memory(size_bytes)

    def limit_disk(self, device: str, speed: DiskSpeed) -> None:
        """Limit the speed of the Pi's block device (`major:minor`). This also ends a stall."""
        if self._cancel_stall_timer() or speed != self._disk_speed:
            self._group.limit_disk(device, speed)
        self._disk_speed = speed

    def stall_disk(self, device: str, seconds: float) -> None:
        """Block the Pi's reads and writes on the device for some seconds, and return at once.

        A thread ends the stall, since the caller itself may come to wait for the disk.
        """
        self._cancel_stall_timer()
        self._group.limit_disk(device, STALLED)
        self._stall = threading.Timer(seconds, self._group.limit_disk, (device, self._disk_speed))
        self._stall.start()

    def _cancel_stall_timer(self) -> bool:
        """Cancel the timer that would end a stall of the disk, and return whether there was one."""
        if self._stall is None:
            return False
        self._stall.cancel()
        self._stall.join()
        self._stall = None
        return True

    def kill(self, *, wait: bool = True) -> None:
        """Kill all processes of the Pi. With `wait`, wait for their end and remove the control groups that they created."""
        self._group.kill()
        if not wait:
            return
        if self._process is not None:
            self._process.wait()
            self._process = None
        self._group.remove_subgroups()

    def close(self) -> None:
        """Remove the Pi's control group. All processes of the Pi must have ended."""
        if self._board:
            self._board.close()
        self._group.remove()

    def _build_nspawn_options(self, network: NetworkNamespace) -> list[str]:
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
    def _list_child_pids(pid: int) -> list[int]:
        try:
            return [int(child) for child in Path(f"/proc/{pid}/task/{pid}/children").read_text(encoding="ascii").split()]
        except OSError:
            return []


def build_nsenter_prefix(init_pid: int) -> list[str]:
    """Return the beginning of a command line that runs inside a Pi. `init_pid` is its process 1, as the caller sees it."""
    return ["nsenter", f"--target={init_pid}", "--mount", "--uts", "--ipc", "--net", "--pid", "--wd", "--"]


def is_init_process(pid: int) -> bool:
    """Return whether the process is number 1 of its PID namespace and has executed systemd already."""
    try:
        status = Path(f"/proc/{pid}/status").read_text(encoding="ascii", errors="replace")
    except OSError:
        return False
    fields = dict(line.split(":\t", 1) for line in status.splitlines() if ":\t" in line)
    return fields["Name"] == "systemd" and fields["NSpid"].split()[-1] == "1"


def find_booted_lab_obstacle(hardware: Hardware = DEFAULT_HARDWARE) -> str:
    """Return why this machine cannot boot Pis with the given hardware, as the end of a sentence, or an empty string if it
    can. It needs root, the lab's programs, and control groups with the hardware's limits, for which a trial group is
    created."""
    if os.geteuid() != 0:
        return "booting Pis requires root"
    missing_packages = sorted({package for program, package in PROGRAMS.items() if shutil.which(program) is None})
    try:
        if not all(map(root_system.is_built, hardware.systems)) and shutil.which("mmdebstrap") is None:
            missing_packages.append("mmdebstrap")
    except LabError as error:
        return str(error)
    if missing_packages:
        return f"required programs are missing. Run: apt install {' '.join(missing_packages)}"
    is_small = bool(hardware.like)
    return control_groups.find_control_group_obstacle(disks=hardware.slow or is_small, memory=is_small, processor=is_small)
