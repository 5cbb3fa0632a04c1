"""Virtual Pis with a kernel of their own, for what the kernel of the machine that runs the tests cannot do: DRBD.

A play sets its Pis up as always. Then `Board` makes an image of a Pi's card, and boots it in the same place of the network
with User-mode Linux, Debian's build: a kernel that is a program, whose processes run on the processor itself.

Where such a kernel alone is killed, its processes go on as processes of this machine. So each board has a PID namespace,
which ends with its first process, and none of its programs has rights here.
"""

import json
import os
import shlex
import shutil
import signal
import socket
import subprocess
import time
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from zlib import crc32

from picluster.lab.booted.root_system import cache_directory_of
from picluster.lab.processes import start_program
from tests.own_network import outside

PACKAGES = ("user-mode-linux", "kmod")
MODULES = (
    *("crypto", "drivers/block", "lib", "net"),
    *("fs/fscache", "fs/lockd", "fs/netfs", "fs/nfs", "fs/nfs_common", "fs/overlayfs"),
)
NETWORK = """[Unit]
DefaultDependencies=no
Before=network.target network-online.target ssh.service
Wants=network-online.target
[Service]
Type=oneshot
RemainAfterExit=yes
ExecStart=modprobe -a {modules}
ExecStart=/bin/sh -c 'ip link set lo up; {add} ip link set eth0 up'
[Install]
WantedBy=multi-user.target
"""
IDLE = (
    *("systemd-udev-trigger.service", "systemd-logind.service", "serial-getty@ttyS0.service", "getty@tty1.service"),
    *("modprobe@loop.service", "modprobe@fuse.service", "modprobe@configfs.service", "modprobe@dm_mod.service"),
    *("modprobe@drm.service", "modprobe@efi_pstore.service", "sys-kernel-debug.mount", "sys-kernel-tracing.mount"),
    *("sys-kernel-config.mount", "sys-fs-fuse-connections.mount", "dev-hugepages.mount", "dev-mqueue.mount"),
    *("systemd-update-utmp.service", "systemd-pstore.service", "systemd-random-seed.service", "lab-loops.service"),
    *("picluster-companion.service", "responder.service", "systemd-timesyncd.service", "e2scrub_reap.service"),
    *("systemd-modules-load.service", "systemd-remount-fs.service", "avahi-daemon.service", "avahi-daemon.socket"),
)
"""They would only make its boot longer."""
NOBODY = 65534
PREPARE = (
    "mount -t tmpfs -o mode=1777 tmpfs /tmp; "  # for its memory and all else that ends with it
    "mknod -m 666 /tmp/tun c 10 200; mount --bind /tmp/tun /dev/net/tun"
)
START = (
    *("nice", "--adjustment=-5"),  # leases end in real time, also where other tests need the processor
    *("unshare", "--mount", "--pid", "--fork", "--kill-child"),
    *("sh", "-ec", f'{PREPARE}; "$@" & wait', "sh"),
    *("setpriv", f"--reuid={NOBODY}", f"--regid={NOBODY}", "--clear-groups", "--no-new-privs"),
    *("env", "TMPDIR=/tmp"),
)
IMAGE, MEMORY = "900M", "320M"
BOOTING_S = 180.0


def kernel():
    """A directory with the kernel, and its modules in `tree`. A test has it made before its play begins, which cannot fetch
    anything."""
    made_of = crc32(repr((PACKAGES, MODULES)).encode())
    found = cache_directory_of().parent / f"user-mode-linux-{made_of:08x}"
    if not (found / "kernel").exists():
        with outside():
            shutil.rmtree(found, ignore_errors=True)
            found.mkdir(parents=True)
            _unpack(found)
    return found


def _unpack(target: Path) -> None:
    for package in PACKAGES:
        subprocess.run(["apt-get", "download", "-qq", package], cwd=target, check=True)
    for file in target.glob("*.deb"):
        subprocess.run(["dpkg-deb", "--extract", file, target / "all"], check=True)
    modules = next((target / "all/usr/lib/uml/modules").iterdir())
    kept = target / "tree/usr/lib/modules" / modules.name
    for part in MODULES:
        shutil.copytree(modules / "kernel" / part, kept / "kernel" / part)
    for file in modules.glob("modules.*"):
        shutil.copy(file, kept)
    programs = target / "tree/usr/sbin"
    programs.mkdir()
    shutil.copy(target / "all/bin/kmod", programs)
    for program in ("modprobe", "modinfo", "depmod"):
        (programs / program).symlink_to("kmod")
    subprocess.run([programs / "depmod", "--basedir", target / "tree/usr", modules.name], check=True)
    (target / "all/usr/bin/linux.uml").rename(target / "kernel")


def complete(stage, volume):
    """Until both copies are current, as pi3 knows, which only votes."""
    records = stage.pi("pi3").host_path_of("/var/lib/picluster-volumes/records.json")
    stage.until(lambda: len(json.loads(records.read_text())[volume][-1]) == 2, "both nodes have all data", 240.0)


STATE_OF_A_BOARD = """
journalctl --no-hostname --lines=120; cat /proc/drbd; systemctl list-jobs; grep -s . /run/picluster-volumes/*.note
for task in $(grep -l '^State:.D' /proc/[0-9]*/task/*/status); do cat ${task%/*}/comm ${task%/*}/stack; done
for verb in ps volumes; do timeout 20 /opt/picluster/bin/picluster $verb; done
"""
"""Tells a service that was never started from one that waits for its volume, and from a write that hangs in the kernel."""


@contextmanager
def reporting_journals(*boards):
    """Add what the boards have logged to a failure. The logs of the play end where a board takes the place of its Pi."""
    try:
        yield
    except (AssertionError, TimeoutError) as failure:
        for board in boards:
            journal = ""
            with suppress(subprocess.TimeoutExpired):
                journal = board.run("sh", "-c", shlex.quote(STATE_OF_A_BOARD), code=None)
            failure.add_note(f"── {board.name}, with its own kernel\n{board.console(15)}\n{journal}")
        raise


def mask_units(folder, units):
    """The masks go into a folder that takes precedence. In place of picluster's files, they would count as damage."""
    masks = folder.with_name("system.control")
    masks.mkdir(exist_ok=True)
    for unit in units:
        (masks / unit).unlink(missing_ok=True)
        (masks / unit).symlink_to("/dev/null")


class Board:
    """One Pi of the play, which has no power there any more."""

    def __init__(self, stage, name, *disks):
        """`disks` are files, besides that of the card."""
        self.name, self._stage, self._disks = name, stage, disks
        world = stage.world
        if name in world.powered:
            world.cut(name)
        self._place = world.directory / f"{name}-board"
        self._place.mkdir()
        self._image = self._place / "card"
        self._write_image(world.pi(name).root, world.stack.pi(name).addresses)
        self._network = world.connect_guest(f"{name}-board", f"02:00:00:00:01:{int(name[2:]):02x}", ())
        with self._network.enter():
            tap = f"tuntap add tap mode tap user {NOBODY}"
            for line in ("link add name switch type bridge", tap, "link set eth0 master switch"):
                subprocess.run(["ip", *line.split()], check=True)
            for link in ("tap", "switch"):
                subprocess.run(["ip", "link", "set", link, "up"], check=True)
            subprocess.run(["ip", "link", "set", "tap", "master", "switch"], check=True)
        self._process = None

    def _write_image(self, root, addresses):
        subprocess.run(["cp", "--archive", f"{kernel()}/tree/.", root], check=True)
        self._write_settings(root, addresses, "drbd loop")
        subprocess.run(["mke2fs", "-q", "-t", "ext4", "-d", root, self._image, IMAGE], check=True)

    @staticmethod
    def _write_settings(root, addresses, modules):
        units = root / "etc/systemd/system"
        add = "".join(f"ip address add {address} dev eth0;" for address in addresses)
        (units / "board-network.service").write_text(NETWORK.format(add=add, modules=modules))
        (units / "multi-user.target.wants/board-network.service").symlink_to("../board-network.service")
        mask_units(units, IDLE)
        (root / "etc/fstab").write_text("")
        (root / "etc/systemd/journald.conf.d/lab.conf").write_text("[Journal]\nStorage=volatile\n")

    def plug(self):
        mac = self._stage.world.stack.pi(self.name).mac
        words = ["quiet", "systemd.show_status=true", "con=null", "con0=null,fd:1", "uml_dir=/tmp", f"mem={MEMORY}"]
        words += ["root=/dev/ubda", "rw", "cgroup_disable=cpu", f"eth0=tuntap,tap,{mac}"]
        self._ended, running = os.pipe()
        with self._network.enter(), ExitStack() as files:
            files.callback(os.close, running)
            opened = [files.enter_context(file.open("r+b")).fileno() for file in (self._image, *self._disks)]
            for number, file in enumerate(opened):
                os.fchown(file, NOBODY, NOBODY)
                words.append(f"ubd{number}=/proc/self/fd/{file}")
            command = ["taskset", "--cpu-list", str(self._processor()), *START, str(kernel() / "kernel"), *words]
            self._process = start_program(command, self._place / "console", keep=[*opened, running])

    def _processor(self):
        """Each system call goes from a program to its kernel and back. Between two processors that takes several times as
        long."""
        processors = sorted(os.sched_getaffinity(0))
        return processors[int(self.name[2:]) % len(processors)]

    def cut(self):
        """Its power goes: what was not written to the card is lost."""
        self._process.kill()
        self._process.wait()
        assert not os.read(self._ended, 1)  # until the last of its processes has ended
        os.close(self._ended)

    @contextmanager
    def frozen(self):
        """It hangs, and notices afterwards that time has passed."""
        shell = self._child_of(self._process.pid)
        board = self._child_of(shell)
        os.kill(board, signal.SIGSTOP)
        try:
            yield
        finally:
            os.kill(board, signal.SIGCONT)

    @staticmethod
    def _child_of(process):
        return int(Path(f"/proc/{process}/task/{process}/children").read_text())

    def wait(self):
        """Until it can be reached. A question costs its processor a second, so few are asked."""
        deadline = time.monotonic() + BOOTING_S
        while not self._answers():
            assert time.monotonic() < deadline, f"{self.name} does not boot\n{self.console()}"
            self._stage.world.handle_shutdowns()
            time.sleep(1)

    def _answers(self):
        place = self._stage.world.address(self.name), 22
        with self._stage.world.controller.enter(), suppress(OSError), socket.create_connection(place, 1) as asked:
            asked.settimeout(20)
            return asked.recv(4) == b"SSH-"
        return False

    def run(self, *words, code=0):
        """Run a command there as root; returns what it says."""
        address = self._stage.world.address(self.name)
        command = ["ssh", "-i", self._stage.desk / "home.secrets/controller", "-o", "StrictHostKeyChecking=no"]
        command += ["-o", f"UserKnownHostsFile={self._place}/known", "-o", "LogLevel=ERROR", "-o", "ControlMaster=auto"]
        command += ["-o", f"ControlPath={self._place}/ssh", "-o", "ControlPersist=60", "-o", "ConnectTimeout=10"]
        with self._stage.world.controller.enter():
            done = subprocess.run(
                [*map(str, command), f"pi@{address}", "sudo", *words],
                stdin=subprocess.DEVNULL,
                capture_output=True,
                text=True,
                timeout=60,
                check=False,
            )
        assert code in (None, done.returncode), f"{self.name}: {' '.join(words)}: {done.stdout}{done.stderr}"
        return done.stdout

    def console(self, lines=40):
        said = (self._place / "console").read_text(errors="replace").splitlines()
        return "\n".join(said[-lines:])
