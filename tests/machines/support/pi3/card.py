"""An image for the emulated Pi: the lab's root system with the arm64 build of each package, lgpio, and the settings of
Raspberry Pi OS that concern pins and the watchdog. Its first boot is that of bookworm, by `firstrun.sh`.

Nothing here is emulated: the system is configured with this machine's programs, and these are replaced last. The agent's
environment is on the image already, since compiling it would take the emulated processor many minutes.
"""

import hashlib
import io
import os
import re
import shutil
import subprocess
import sys
import zipfile

from picluster.lab.booted.disk import write_readable_file
from picluster.lab.booted.root_system import ensure_root_system
from picluster.provision.remote.steps.environment import SCRIPT
from picluster.provision.software.agent_wheels import _IndexSource
from picluster.provision.software.package_index import download_wheel
from picluster.provision.software.wheels import LIBRARIES, Platform
from picluster.provision.steps import Blob
from tests.images_made import BOOKWORM, MIB, make_image
from tests.machines.support import arm_kernel
from tests.machines.support.own_kernel import mask_units
from tests.own_network import outside

PACKAGES = ("busybox-static", "gpiod", "kmod", "linux-image-arm64")
MODULES = (
    *("arch", "crypto", "lib", "fs/autofs", "fs/ext4", "fs/fat", "fs/jbd2", "fs/mbcache", "fs/nls"),
    *("net/core", "net/ipv4", "net/ipv6", "net/netfilter"),
    *("drivers/dma/bcm", "drivers/leds/leds-gpio", "drivers/leds/trigger", "drivers/mmc/core", "drivers/mmc/host/bcm"),
    *("drivers/net/mii", "drivers/net/usb/cdc_ether", "drivers/net/usb/usbnet", "drivers/thermal/broadcom"),
    *("drivers/usb/common", "drivers/usb/core", "drivers/usb/dwc2", "drivers/usb/gadget/udc/udc-core", "drivers/usb/phy"),
    *("drivers/usb/roles", "drivers/watchdog/bcm"),
)
BUILT_IN = ("bcm2835", "mmc_block", "crc32c_generic", "ext4", "bcm2835_wdt", "ledtrig-default-on", "leds-gpio")
"""The initramfs loads these modules, which Raspberry Pi's kernel has built in."""
PLATFORM = Platform("aarch64", (3, 13), (2, 41))
LGPIO = "0.2.2.0"
"""The version of Raspberry Pi OS. It has no wheel for Python 3.13, but that for 3.12 loads there."""
BOOT_OFFSET, BOOT_SIZE, CARD_SIZE = 8 * MIB, 56 * MIB, 2048 * MIB
"""QEMU takes only cards whose size is a power of two."""
MAC = "b8:27:eb:00:00:01"

INIT = """#!/busybox sh
/busybox mount -t devtmpfs dev /dev
for module in /*.ko; do /busybox insmod $module; done
while [ ! -b /dev/mmcblk0p2 ]; do /busybox sleep 0.1; done
/busybox mount -t ext4 /dev/mmcblk0p2 /card
exec /busybox switch_root /card /sbin/init
"""
SHELL = """[Unit]
DefaultDependencies=no
[Service]
ExecStart=/bin/sh -c 'exec <>/dev/ttyAMA0 >&0 2>&0; stty raw -echo; cat | sh'
"""
PRINT_WHEEL = """import sys
from picluster.provision.software.agent_wheels import build_picluster_wheel
sys.stdout.buffer.write(build_picluster_wheel().data)
"""
FILES = {
    "etc/fstab": "/dev/mmcblk0p1 /boot/firmware vfat defaults 0 0\n/dev/mmcblk0p2 / ext4 noatime 0 0\n",
    "etc/hostname": "raspberrypi\n",
    "etc/hosts": "127.0.0.1\tlocalhost\n127.0.1.1\traspberrypi\n",
    "etc/machine-id": f"{'3b' * 16}\n",
    "etc/locale.conf": "LANG=C.UTF-8\n",
    "etc/apt/sources.list": "",
    "etc/udev/rules.d/99-com.rules": 'SUBSYSTEM=="gpio", GROUP="gpio", MODE="0660"\n',
    "usr/lib/systemd/system.conf.d/40-rpi-enable-watchdog.conf": "[Manager]\nRuntimeWatchdogSec=1m\nRebootWatchdogSec=2m\n",
    # The rest is for the emulator. Its clock falls behind under load, which `up` would try to correct for ever.
    "etc/tmpfiles.d/emulator.conf": "f /run/systemd/timesync/synchronized\n",
    "etc/systemd/network/10-emulator.link": f"[Match]\nDriver=cdc_ether\n[Link]\nName=eth0\nMACAddress={MAC}\n",
    "etc/systemd/journald.conf.d/emulator.conf": "[Journal]\nStorage=volatile\nForwardToConsole=yes\n",
    "etc/systemd/system/board-shell.service": SHELL,
}
IDLE = (
    *("getty.target", "serial-getty@.service", "timers.target", "ldconfig.service", "e2scrub_reap.service"),
    *("systemd-journal-catalog-update.service", "systemd-hwdb-update.service", "systemd-binfmt.service"),
    *("sshd-keygen.service", "systemd-firstboot.service", "modprobe@.service", "NetworkManager-wait-online.service"),
    "systemd-timesyncd.service",
)
"""They would only make the boot longer."""
NEEDED_GENERATORS = ("systemd-fstab-generator", "systemd-run-generator")
ONLY_NAMES = ("python3-lgpio", "raspberrypi-sys-mods")
"""Packages of Raspberry Pi OS that `up` looks for."""


def fetch_parts():
    """The kernel and the arm64 packages, with a cache of wheels beside them, as a controller has it."""
    parts = arm_kernel.prepare(PACKAGES, MODULES)
    with outside():
        if not any(parts.glob("lgpio/*.whl")):
            failure = download_wheel("lgpio", LGPIO, Platform("aarch64", (3, 12), (2, 41)), parts / "lgpio", os.environ)
            assert not failure, f"lgpio cannot be downloaded: {failure}"
        source = _IndexSource(parts / "wheels", print, os.environ)
        return parts, [source.wheel(library, PLATFORM) for library in LIBRARIES]


def write_image(place, parts, libraries, environment):
    """Write `image.img` and `initrd` into the directory, and return the image. It gets the picluster that Python imports in
    this environment."""
    wheel = Blob(subprocess.check_output([sys.executable, "-c", PRINT_WHEEL], env=environment), "picluster")
    root = place / "root"
    subprocess.run(["cp", "--archive", ensure_root_system(print), root], check=True)
    _configure(root)
    _install_lgpio(root, parts)
    _install_agent(root, [wheel, *libraries])
    _change_architecture(root, parts / "tree")
    _write_initrd(root, place / "initrd")
    root_size = CARD_SIZE - BOOT_OFFSET - BOOT_SIZE
    make_image(place / "image.img", BOOKWORM, root=root, first=BOOT_OFFSET, boot_size=BOOT_SIZE, root_size=root_size)
    shutil.rmtree(root)
    return place / "image.img"


def _configure(root):
    script = "groupadd --system gpio; useradd --create-home --shell /bin/bash --password '*' --groups sudo,video,gpio pi"
    subprocess.run(["chroot", root, "sh", "-ec", script], check=True)
    for path, text in FILES.items():
        (root / path).unlink(missing_ok=True)
        write_readable_file(root / path, text)
    (root / "boot/firmware").mkdir(parents=True, exist_ok=True)
    units = root / "etc/systemd/system"
    mask_units(units, IDLE)
    (units / "multi-user.target.wants/board-shell.service").symlink_to("../board-shell.service")


def _install_lgpio(root, parts):
    site = root / "usr/lib/python3/dist-packages"
    with zipfile.ZipFile(next(parts.glob("lgpio/*.whl"))) as wheel:
        wheel.extractall(site)
    [library] = site.glob("_lgpio.*.so")
    library.rename(site / "_lgpio.so")
    with (root / "var/lib/dpkg/status").open("a") as status:
        for name in ONLY_NAMES:
            fields = {"Package": name, "Status": "install ok installed", "Architecture": "all", "Version": "1"}
            fields |= {"Maintainer": "nobody", "Description": "only its name"}
            status.write("".join(f"{key}: {value}\n" for key, value in fields.items()) + "\n")
            (root / f"var/lib/dpkg/info/{name}.list").write_text("/.\n")


def _install_agent(root, wheels):
    """Where `up` will look for it (`picluster.agent.install.agent`), so that it only checks and links it."""
    software = hashlib.sha256(" ".join(wheel.digest for wheel in wheels).encode()).hexdigest()
    path = f"/opt/picluster-{hashlib.sha256(f'{software} 3.13'.encode()).hexdigest()[:12]}"
    home = root / path[1:]
    for wheel in wheels:
        zipfile.ZipFile(io.BytesIO(wheel.data)).extractall(home / "lib/python3.13/site-packages")
    write_readable_file(home / "pyvenv.cfg", "home = /usr/bin\ninclude-system-site-packages = true\n")
    program = SCRIPT.format(python=f"{path}/bin/python3", module="picluster.cli.main", name="main", call="main")
    write_readable_file(home / "bin/picluster", program)
    (home / "bin/picluster").chmod(0o755)
    (home / "bin/python3").symlink_to("/usr/bin/python3")
    compile_all = ["python3", "-m", "compileall", "-q", f"{path}/lib", "/usr/lib/python3/dist-packages"]
    subprocess.run(["chroot", root, *compile_all], check=True)


def _change_architecture(root, tree):
    native = subprocess.check_output(["dpkg", "--print-architecture"], text=True).strip()
    for libraries in root.glob("usr/lib/*-linux-gnu"):
        shutil.rmtree(libraries)
    (root / "etc/ld.so.cache").unlink()
    generators = root / "usr/lib/systemd/system-generators"
    subprocess.run(["cp", "--archive", "--remove-destination", tree / "usr", root], check=True)
    for generator in generators.iterdir():
        if generator.name not in NEEDED_GENERATORS:
            generator.unlink()
    dpkg = root / "var/lib/dpkg"
    (dpkg / "status").write_text(
        re.sub(f"(?m)^Architecture: {native}$", "Architecture: arm64", (dpkg / "status").read_text())
    )
    for file in dpkg.glob(f"info/*:{native}.*"):
        file.rename(file.with_name(file.name.replace(f":{native}.", ":arm64.")))
    (dpkg / "arch").unlink(missing_ok=True)


def _write_initrd(root, target):
    [release] = (folder.name for folder in (root / "usr/lib/modules").iterdir())
    subprocess.run(["depmod", "--basedir", root, release], check=True)
    ask = ["modprobe", "--dirname", root, "--set-version", release, "--all", "--show-depends", *BUILT_IN]
    modules = dict.fromkeys(re.findall(r"(?m)^insmod (\S+)", subprocess.check_output(ask, text=True)))
    files = target.with_suffix(".d")
    for folder in ("card", "dev"):
        (files / folder).mkdir(parents=True)
    for number, module in enumerate(modules):
        shutil.copy(module, files / f"{number:02}.ko")
    shutil.copy(root / "usr/bin/busybox", files)
    (files / "init").write_text(INIT)
    (files / "init").chmod(0o755)
    with target.open("wb") as archive:
        names = "\n".join(file.name for file in files.iterdir()).encode()
        subprocess.run(["busybox", "cpio", "-o", "-H", "newc"], input=names, stdout=archive, cwd=files, check=True)
