"""Plays with cards that were written: an image that picluster has prepared is put into a Pi, and boots there.

    @flashed(3)
    def test_a_first_boot(stage: FlashedStage) -> None:
        cards = stage.prepared(stage.image(images.trixie), "pi1")
        stage.flashed.insert("pi1", cards["pi1"])
        stage.begin("pi1")

The Pi's root file system is the image's second partition, read-only, with whatever the Pi writes over it. The
files of its first partition are copied to /boot/firmware, since not every kernel can mount FAT; from there the command line
of each boot is taken, as a firmware does. So what an image says, and nothing else, decides what becomes of its Pi.
"""

from __future__ import annotations

import json
import shutil
from collections.abc import Callable, Sequence
from pathlib import Path

import pytest

from picluster.errors import LabError
from picluster.lab.booted.control_groups import ControlGroup
from picluster.lab.booted.fresh_pis import FreshWorld
from picluster.lab.booted.hardware import Hardware
from picluster.lab.booted.machine import Machine
from picluster.lab.booted.machines import run_world
from picluster.lab.booted.root_system import CARD, CARD_ARM64, ensure_root_system
from picluster.lab.cluster_files import Stack
from tests import images_made, loops
from tests.images_made import run
from tests.machines.support import images
from tests.machines.support.fresh import FreshStage, as_test, play
from tests.own_network import outside
from tests.scenarios.stage import Setting

FIRST_BOOT = " init=/usr/lib/raspberrypi-sys-mods/firstboot"
"""Of bookworm: what is started once instead of init, and takes itself off the command line."""
MAKE_KEYS = "usr/lib/raspberrypi-sys-mods/regenerate_ssh_host_keys"
CPUINFO = "processor\t: 0\nSerial\t\t: {serial}\nModel\t\t: {model}\n"
RUN = "systemd.run="
EMULATOR = Path("/proc/sys/fs/binfmt_misc/qemu-aarch64")
NO_EMULATOR = "an emulator for arm64 that the kernel knows (qemu-user-static; binfmt_misc has to be mounted)"
BOOTING_S = 120.0
WHOLE_S = 400.0
"""Of a machine that has other things to do as well. Whoever is quick waits for neither."""
SLOWER = 10


class FlashedWorld(FreshWorld):
    """Pis boot from images; one into which none was put has an ordinary fresh card."""

    def __init__(self, stack: Stack, directory: Path, hardware: Hardware) -> None:
        self._images: dict[str, Path] = {}
        self._unmanaged: set[str] = set()
        super().__init__(stack, directory, hardware, {})

    def insert(self, name: str, image: Path, *, managed: bool = True) -> None:
        """Take the old card out, and put in one that this image was written to. The Pi has no power afterwards. `managed`:
        the Pi sees to its network itself, as it was told on its card."""
        self.flash(name)
        self._images[name] = image
        (self._unmanaged.discard if managed else self._unmanaged.add)(name)

    def serial(self, name: str) -> str:
        """Of the board."""
        return images.SERIAL.format(number=self.stack.pi(name).number)

    def _uses_network_manager(self, name: str) -> bool:
        return name in self._images and name not in self._unmanaged

    def _kernel_arguments_of(self, name: str) -> Sequence[str]:
        if name not in self._images:
            return ()
        return (self._pis[name].root / "boot/firmware/cmdline.txt").read_text(encoding="utf-8").split()

    def _assemble_machine(self, name: str, home: Path) -> Machine:
        if name not in self._images:
            return super()._assemble_machine(name, home)
        system = home.with_name(f"system-of-{home.name}")
        system.mkdir()
        offset, size = images.ROOT
        options = f"ro,loop,offset={offset},sizelimit={size}"
        run("mount", "-t", "ext4", "-o", options, str(self._images[name]), str(system))
        return Machine(name, home, [system], ControlGroup(f"{self._token}-{name}"))

    def _write_card_files(self, name: str, root: Path) -> None:
        if name not in self._images:
            super()._write_card_files(name, root)
            return
        cpuinfo = CPUINFO.format(serial=self.serial(name), model=images.MODEL)
        (root / "etc/board").write_text(cpuinfo, encoding="utf-8")
        boot = self._copy_boot_files(name, root)
        command_line = boot / "cmdline.txt"
        text = command_line.read_text(encoding="utf-8")
        if FIRST_BOOT in text:
            command_line.write_text(text.replace(FIRST_BOOT, ""), encoding="utf-8")
            run("chroot", str(root), "ssh-keygen", "-A")

    def rewrite(self, name: str, image: Path) -> None:
        """Of the card in a Pi without power, the boot partition alone becomes that of another image."""
        self._images[name] = image
        self._copy_boot_files(name, self._pis[name].root)

    def _copy_boot_files(self, name: str, root: Path) -> Path:
        """As they look where FAT is mounted, which knows no modes."""
        boot = root / "boot/firmware"
        shutil.rmtree(boot)
        boot.mkdir()
        run("mcopy", "-i", f"{self._images[name]}@@{images.BOOT[0]}", "-s", "::/*", str(boot))
        for file in boot.rglob("*"):
            file.chmod(0o755)
        return boot


class FlashedStage(FreshStage):
    """With images to put into its Pis."""

    def __init__(self, world: FlashedWorld, booting_s: float) -> None:
        super().__init__(world)
        self.flashed = world
        self._booting_s = booting_s

    def image(self, make: Callable[[Path], Path]) -> Path:
        """`images.trixie` or `images.bookworm`, made where it is not there yet."""
        workshop = self.world.directory / make.__name__
        workshop.mkdir()
        return make(workshop)

    def prepared(self, image: Path, *names: str) -> dict[str, Path]:
        """An image for each of these nodes."""
        place = self.desk / f"images-{len(list(self.desk.glob('images-*')))}"
        place.mkdir()
        self.picluster("image", "prepare", *names, "--image", str(image), "--output", str(place))
        return {name: place / f"{name}.img" for name in names}

    def begin(self, *names: str) -> None:
        """They get power, and are through with their first boot once this returns, with all that it starts."""
        for name in names:
            self.world.plug(name)
        for name in names:
            self.until_through(name)

    def until_through(self, name: str, meanwhile: Callable[[], None] = lambda: None) -> None:
        """Until all is started that is to be, and nothing has failed; something may be done again and again meanwhile."""

        def is_through() -> bool:
            meanwhile()
            return self._is_through(name)

        self.until(is_through, f"{name} is through with its boots", self._booting_s)
        failed = self.pi(name).run("systemctl", "list-units", "--failed", "--plain", "--no-legend")
        log = ("journalctl", "--lines=30", "--output=cat", *(f"--unit={line.split()[0]}" for line in failed.splitlines()))
        assert not failed, f"{name} has units that failed: {failed}\n{self.pi(name).run(*log, check=False)}"

    def _is_through(self, name: str) -> bool:
        """Whether its systemd has started all that it wants to, and that was more than the script of a first boot."""
        try:
            words = self.pi(name).host_path_of("/proc/1/cmdline").read_text()
            state = self.pi(name).run("systemctl", "is-system-running", check=False)
        except (LabError, OSError):
            return False
        return RUN not in words and state in {"running", "degraded"}

    def discovered(self) -> dict[str, dict[str, str]]:
        """What `picluster discover` says of each machine, by the node that it is; it may have found none yet."""
        said = self.picluster("discover", "home.toml", "--json", code=None)
        picture, _ = json.JSONDecoder().raw_decode(said.text)
        return {one["node"]: one for one in picture["found"]}


Body = Callable[[FlashedStage], None]


def flashed(size: int, *, emulated: bool = False) -> Callable[[Body], Callable[[], None]]:
    """Decorates a test. No Pi has power when it begins. `emulated`: it boots what is not for this machine's processor, which
    takes ten times as long; such tests run where they are asked for, alone."""
    system, slower = (CARD_ARM64, SLOWER) if emulated else (CARD, 1)

    def decorate(body: Body) -> Callable[[], None]:
        def run_flashed(inside: Callable[[FlashedWorld], int]) -> int:
            return run_world(lambda place, hardware: FlashedWorld(Setting(size), place, hardware), inside, print)

        def played() -> None:
            if missing := images_made.MISSING or loops.MISSING or (emulated and not EMULATOR.exists() and NO_EMULATOR):
                pytest.skip(f"missing: {missing}")
            with outside():
                for needed in (system, images.BOOKWORM):
                    ensure_root_system(print, needed)
            play(run_flashed, lambda world: body(FlashedStage(world, BOOTING_S * slower)), WHOLE_S * slower)

        test = as_test(body, played, WHOLE_S * slower)
        return pytest.mark.emulated(test) if emulated else test

    return decorate
