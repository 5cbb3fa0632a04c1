"""A virtual Pi with the processor and the page size of a Pi 5: QEMU emulates a Cortex-A76, which boots Debian's arm64 kernel
with 16K pages.

That processor is too slow for SSH and `picluster up`. So a play sets the Pi up on this machine's processor, and `ArmBoard`
lays the arm64 build of each package over its card. They are only unpacked, which takes no emulation, and Python's compiled
files stay valid. Commands go to a shell on a virtual serial port.
"""

import lzma
import re
import shlex
import shutil
import socket
import subprocess
import tempfile
from contextlib import contextmanager
from pathlib import Path
from zlib import crc32

from picluster.lab.booted.disk import write_readable_file
from picluster.lab.booted.root_system import LAB, cache_directory_of, code_name, ensure_root_system
from picluster.lab.processes import start_program
from tests.machines.support.own_kernel import Board, mask_units
from tests.own_network import outside

QEMU = "qemu-system-aarch64"
PACKAGES = ("btrfs-progs", "busybox-static", "kmod", "linux-image-arm64-16k")
"""Besides those of the root system."""
MODULES = (
    *("arch", "crypto", "lib", "fs/btrfs", "fs/ext4", "fs/jbd2", "fs/mbcache", "net/core", "net/netfilter", "net/ipv4"),
    *("net/ipv6", "drivers/block/loop", "drivers/block/virtio", "drivers/char/virtio", "drivers/net/net_failover"),
    *("drivers/net/virtio", "drivers/virtio"),
)
"""How the paths of those modules begin that the card gets."""
INIT = """#!/busybox sh
/busybox mount -t devtmpfs dev /dev
for module in /modules/*; do /busybox insmod $module; done
/busybox mount -t ext4 /dev/vda /card
exec /busybox switch_root /card /sbin/init
"""
MAKE_INITRD = """
depmod "$0"
cd /initrd; mkdir card dev modules; cp /usr/bin/busybox .; chmod +x init
number=10
for module in $(modprobe -S "$0" -a --show-depends virtio_mmio virtio_blk virtio_net virtio_console crc32c_generic ext4 |
    awk '$1 == "insmod" && !seen[$2]++ { print $2 }'); do
    number=$((number + 1)); cp "$module" modules/$number.ko
done
find . | busybox cpio -o -H newc > /initrd.cpio
"""
"""For `sh -ec` in the root system, with the kernel's release."""
SHELL = """[Unit]
DefaultDependencies=no
After=basic.target
[Service]
ExecStart=/bin/sh -c 'exec <>$$(echo /dev/vport*) >&0 2>&0; echo; exec sh'
[Install]
WantedBy=multi-user.target
"""
PATIENT = "[Service]\nWatchdogSec=30min\nTimeoutStartSec=10min\n"
IDLE = (
    *("ssh.service", "ssh.socket", "serial-getty@ttyAMA0.service", "getty.target", "timers.target", "ldconfig.service"),
    *("systemd-udevd.service", "systemd-udevd-control.socket", "systemd-udevd-kernel.socket", "systemd-hwdb-update.service"),
    *("systemd-journal-catalog-update.service", "systemd-binfmt.service", "picluster-notifier.service"),
)
"""Besides those of every board."""
URGENT = ("nice", "--adjustment=-5")
"""Leases end in real time, also where other tests need the processor."""
MACHINE = ("-machine", "virt", "-cpu", "cortex-a76", "-smp", "1", "-m", "1G", "-nodefaults", "-display", "none")
WORDS = "console=ttyAMA0 quiet rw systemd.show_status=true mitigations=off cryptomgr.notests init_on_alloc=0 audit=0"
END = re.compile(rb"(.*)\nended with (\d+)\n", re.DOTALL)
IMAGE = "2G"
ANSWER_S = 600.0


def prepare(packages=PACKAGES, modules=MODULES):
    """A directory with the kernel, and the files of the packages in `tree`. A test has it made before its play begins, which
    cannot fetch anything."""
    made_of = crc32(repr((packages, modules, cache_directory_of().name)).encode())
    found = cache_directory_of().parent / f"arm64-kernel-{made_of:08x}"
    if not found.exists():
        with outside():
            root = ensure_root_system(print)
            with tempfile.TemporaryDirectory(dir=found.parent) as scratch:
                _unpack(root, Path(scratch) / "all", packages)
                _select(Path(scratch) / "all", Path(scratch) / "kept", modules)
                (Path(scratch) / "kept").rename(found)
    return found


def _unpack(root, target, packages):
    installed = re.findall(r"^Package: (.+)", (root / "var/lib/dpkg/status").read_text(), re.MULTILINE)
    command = ["unshare", "--mount", "mmdebstrap", "--quiet", "--variant=extract", "--architectures=arm64"]
    command += [f"--include={','.join((*installed, *packages))}", code_name(LAB), target, root / "etc/apt/sources.list"]
    subprocess.run(command, stdin=subprocess.DEVNULL, check=True)


def _select(whole, target, wanted):
    [modules] = (whole / "usr/lib/modules").iterdir()
    for file in modules.rglob("*.ko.xz"):
        if str(file.relative_to(modules / "kernel")).startswith(wanted):
            file.with_suffix("").write_bytes(lzma.decompress(file.read_bytes()))
        file.unlink()
    shutil.rmtree(whole / "usr/share")
    (target / "tree").mkdir(parents=True)
    (whole / "usr").rename(target / "tree/usr")
    (whole / f"boot/vmlinuz-{modules.name}").rename(target / "kernel")


@contextmanager
def mounted(source, target, *options):
    target.mkdir(exist_ok=True)
    subprocess.run(["mount", *options, source, target], check=True)
    try:
        yield target
    finally:
        subprocess.run(["umount", target], check=True)


class ArmBoard(Board):
    """One Pi of the play, which has no power there any more. Its agent has more time before the watchdog ends it."""

    def _write_image(self, root, addresses):
        card, tree = self._place / "files", prepare() / "tree"
        subprocess.run(["cp", "--archive", root, card], check=True)
        subprocess.run(["cp", "--archive", "--remove-destination", tree / "usr", card], check=True)
        self._write_settings(card, addresses, "btrfs loop nf_tables")
        units = card / "etc/systemd/system"
        mask_units(units, IDLE)
        write_readable_file(units / "picluster.service.d/patient.conf", PATIENT)
        write_readable_file(units / "board-shell.service", SHELL)
        (units / "multi-user.target.wants/board-shell.service").symlink_to("../board-shell.service")
        write_readable_file(card / "initrd/init", INIT)
        [modules] = (tree / "usr/lib/modules").iterdir()
        subprocess.run(["chroot", card, "sh", "-ec", MAKE_INITRD, modules.name], check=True)
        shutil.move(card / "initrd.cpio", self._place / "initrd")
        subprocess.run(["mke2fs", "-q", "-t", "ext4", "-d", card, self._image, IMAGE], check=True)
        shutil.rmtree(card)

    @contextmanager
    def card(self):
        """Its files, while it has no power."""
        with mounted(self._image, self._place / "root", "-o", "loop") as root:
            yield root

    def plug(self):
        self._shell, port = socket.socketpair()
        self._shell.settimeout(ANSWER_S)
        mac = self._stage.world.stack.pi(self.name).mac
        command = [*URGENT, QEMU, *MACHINE, "-no-reboot", "-serial", "file:/dev/stdout"]
        command += ["-kernel", str(prepare() / "kernel"), "-initrd", str(self._place / "initrd"), "-append", WORDS]
        command += ["-drive", f"if=none,id=card,format=raw,file={self._image}", "-device", "virtio-blk-device,drive=card"]
        command += ["-netdev", "tap,id=cable,ifname=tap,script=no,downscript=no"]
        command += ["-device", f"virtio-net-device,netdev=cable,mac={mac}", "-device", "virtio-serial-device"]
        command += ["-chardev", f"socket,id=shell,fd={port.fileno()}", "-device", "virtserialport,chardev=shell"]
        with self._network.enter(), port:
            self._process = start_program(command, self._place / "console", keep=[port.fileno()])

    def cut(self):
        self._process.kill()
        self._process.wait()
        self._shell.close()

    def wait(self):
        """Until its shell has started."""
        assert self._shell.recv(100), f"{self.name} does not boot\n{self.console()}"

    def run(self, *words, code=0):
        """Run a command there as root; returns what it says."""
        line = shlex.join(words)
        self._shell.sendall(f"({line}) </dev/null; printf '\\nended with %d\\n' $?\n".encode())
        said = b""
        while not (ended := END.fullmatch(said)):
            piece = self._shell.recv(1 << 16)
            assert piece, f"{self.name} has no power any more\n{self.console()}"
            said += piece
        text = ended[1].decode(errors="replace").strip()
        assert code in (None, int(ended[2])), f"{self.name}: {line}: {text}"
        return text
