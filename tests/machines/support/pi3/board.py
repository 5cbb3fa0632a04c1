"""The emulated Pi as its owner has it: a plug, LEDs to look at, and a button. Besides, a root shell on its serial port.

This module does the firmware's work, and differs from a real Pi 3 where QEMU's model falls short:

- ACT and PWR are on pins of the GPIO controller, as on other Pis, and not behind the firmware.
- The registers of the watchdog and the thermometer are in memory, where this module serves them. QEMU's watchdog resets the
  board as soon as it is armed, and its thermometer is constant.
- Time counts instructions while the board is busy, so that none of its own timeouts depends on this machine's load.
"""

import os
import re
import shutil
import subprocess
import threading
import time
from contextlib import suppress
from itertools import groupby, pairwise

from picluster.lab.processes import start_program
from tests.images_made import Mtools
from tests.machines.support.arm_kernel import QEMU, URGENT
from tests.machines.support.pi3.card import BOOT_OFFSET
from tests.machines.support.pi3.emulator import GPIO, GPSET0, Registers, connect, raise_edge
from tests.patience import until

MODEL, SERIAL = "Raspberry Pi 3 Model B Rev 1.2", "00000000a1b2c3d4"
ACT, PWR = 29, 35
"""PWR is active low, as on a Pi 4."""
WATCHDOG, THERMOMETER = 0x3E000000, 0x3E001000
"""In the graphics processor's memory, which Linux does not use."""
RSTC, RSTS, WDOG = WATCHDOG + 0x1C, WATCHDOG + 0x20, WATCHDOG + 0x24
FULL_RESET, HALT, TICKS, TICKS_PER_S = 0x20, 0x555, 0xFFFFF, 65_536
"""As in Linux's drivers/watchdog/bcm2835_wdt.c."""
PARAMETERS = (
    *("console=ttyS1,115200", "8250.nr_uarts=2", "quiet", "rw", "mitigations=off", "cryptomgr.notests", "init_on_alloc=0"),
    *("audit=0", "systemd.default_timeout_start_sec=600", "systemd.default_device_timeout_sec=600"),
)
MISSING_DEVICES = (
    *("/soc/mmc@7e300000", "/soc/serial@7e201000/bluetooth", "/wifi-pwrseq", "/soc/firmware/gpio", "/soc/watchdog@7e100000"),
)
SLOW_S = 900.0
SAMPLE_S = 0.01
ENDED = re.compile(r"begins\n(.*)\nended with (\d+)\n", re.DOTALL)


class EmulatedPi:
    """Its cable is the interface `cable` in `network`. The directory `place` has its `initrd`."""

    def __init__(self, place, parts, network):
        self._place, self._parts, self._network = place, parts, network
        self._process = self._registers = self._shell = self._gpio_mapping = self._firmware = None
        self.boots = 0
        self.has_halted = False

    def plug(self, card):
        self._card = card
        self._start()
        self._firmware = threading.Thread(target=self._serve_watchdog, daemon=True)
        self._firmware.start()

    def cut(self):
        if self._process:
            self._process.kill()
            self._process.wait()
            self._registers.close()
        if self._shell:
            self._shell.close()
        self._shell = self._gpio_mapping = None

    def _start(self):
        on_card = Mtools(self._card, BOOT_OFFSET).read("cmdline.txt").decode().split()
        parameters = [*PARAMETERS, *(word for word in on_card if word.startswith("systemd."))]
        parameters.append(f"systemd.clock_usec={time.time_ns() // 1000}")
        command = [QEMU, "-machine", "raspi3b", "-accel", "tcg", "-icount", "shift=0", "-nodefaults", "-display", "none"]
        command += ["-kernel", self._parts / "kernel", "-initrd", self._place / "initrd", "-dtb", self._write_device_tree()]
        command += ["-append", " ".join(parameters), "-drive", f"if=sd,format=raw,cache=unsafe,file={self._card}"]
        command += ["-device", "usb-net,netdev=cable", "-netdev", "tap,id=cable,ifname=cable,script=no,downscript=no"]
        listen = {name: f"unix:{self._place / name},server=on,wait=off" for name in ("shell", "qtest", "gdb")}
        command += ["-serial", listen["shell"], "-serial", "stdio", "-gdb", listen["gdb"]]
        command += ["-qtest", listen["qtest"], "-qtest-log", "none"]
        with self._network.enter():
            self._process = start_program([*URGENT, *map(str, command)], self._place / "console")
        self._registers = Registers(self._place / "qtest")
        self._registers.write(GPIO + GPSET0, (1 << 28) - 1)  # QEMU has no pull-up resistors
        self.heat(48)
        self.boots += 1

    def _write_device_tree(self):
        tree = self._place / "board.dtb"
        shutil.copy(next(self._parts.glob("tree/usr/lib/linux-image-*/broadcom/bcm2837-rpi-3-b.dtb")), tree)

        def get(node, name):
            return subprocess.check_output(["fdtget", "-t", "u", tree, node, name], text=True).split()

        controller = get("/soc/gpio@7e200000", "phandle")
        nodes = {
            "/": {"model": MODEL, "serial-number": SERIAL},
            "/system": {"linux,revision": [0xA02082]},
            "/chosen": {"rng-seed": [int.from_bytes(os.urandom(3)) for _ in range(32)]},
            "/aliases": {"mmc0": "/soc/mmc@7e202000"},
            "/leds/led-act": {"label": "ACT", "gpios": [*controller, ACT, 0], "linux,default-trigger": "mmc0"},
            "/leds/led-pwr": {"label": "PWR", "gpios": [*controller, PWR, 1], "linux,default-trigger": "default-on"},
            "/watchdog": {"compatible": "brcm,bcm2835-pm-wdt", "reg": [WATCHDOG, 0x114], "system-power-controller": []},
            "/soc": {"ranges": [*get("/soc", "ranges"), 0x7D000000, THERMOMETER, 0x1000]},
            "/soc/thermal@7e212000": {"reg": [0x7D000000, 8]},
            "/soc/usb@7e980000": {"dr_mode": "host"},
            **{node: {"status": "disabled"} for node in MISSING_DEVICES},
        }
        for node, properties in nodes.items():
            for name, value in properties.items():
                kind, values = ("s", [value]) if isinstance(value, str) else ("u", map(str, value))
                subprocess.run(["fdtput", "-p", "-t", kind, tree, node, name, *values], check=True)
        subprocess.run(["fdtput", "-d", tree, "/soc/usb@7e980000", "power-domains"], check=True)
        return tree

    def _serve_watchdog(self):
        """Linux reboots and halts by letting the watchdog run out."""
        due_s = None
        with suppress(OSError, ValueError):  # the plug was pulled
            while not self.has_halted:
                time.sleep(0.2)
                now_s, written = self._registers.now_s(), self._registers.read(WDOG)
                if written > TICKS:  # each write has a password in its high bits
                    self._registers.write(WDOG, written & TICKS)
                    due_s = now_s + (written & TICKS) / TICKS_PER_S
                if due_s is not None and now_s > due_s and self._registers.read(RSTC) & FULL_RESET:
                    due_s = None
                    self.has_halted = self._registers.read(RSTS) & HALT == HALT
                    if not self.has_halted:
                        self.cut()
                        self._start()

    def heat(self, celsius):
        """A valid reading, by the slope and the offset that Linux has for a BCM2837."""
        self._registers.write(THERMOMETER + 4, 1 << 10 | round((412 - celsius) / 0.538))

    def console(self):
        return (self._place / "console").read_text(errors="replace")

    def run(self, line):
        """Run a shell line as root, and return its output."""
        self._shell = self._shell or connect(self._place / "shell")
        self._shell.sendall(f"echo begins; ({line}) </dev/null 2>&1; printf '\\nended with %d\\n' $?\n".encode())
        said = ""
        while not (ended := ENDED.search(said)):
            piece = self._shell.recv(1 << 16)
            assert piece, "the board has no power any more"
            said += piece.decode(errors="replace")
        assert ended[2] == "0", f"{line}: {ended[1]}"
        return ended[1].strip()

    def read_outputs(self):
        return self._registers.read_outputs()

    def let_pass(self, seconds):
        end_s = self._registers.now_s() + seconds
        until(lambda: self._registers.now_s() >= end_s, f"{seconds} s pass on the board", SLOW_S)

    def set_button(self, pin, *, pressed):
        """For a button between the pin and ground."""
        if self._gpio_mapping is None:
            table = self.run(f"echo 1 >/proc/sys/kernel/kptr_restrict; grep phys={GPIO:#018x} /proc/vmallocinfo")
            self._gpio_mapping = int(table.partition("-")[0], 16)
        raise_edge(self._registers, self._place / "gdb", self._gpio_mapping, pin, not pressed)

    def press(self, pin, seconds):
        self.set_button(pin, pressed=True)
        self.let_pass(seconds)
        self.set_button(pin, pressed=False)

    def look(self, pins, seconds=3.5):
        """Watch LEDs at these pins, and return the pattern of each in the words of the manual."""
        samples = []
        while not samples or samples[-1][0] < samples[0][0] + seconds:
            samples.append((self._registers.now_s(), self.read_outputs()))
            time.sleep(SAMPLE_S)
        return {pin: name_pattern([(now_s, levels.get(pin) == (pin != PWR)) for now_s, levels in samples]) for pin in pins}


def name_pattern(samples):
    """`samples` are moments, each with whether the LED was lit. A pattern that the manual lacks is spelt out."""
    changes = [(next(same)[0], is_lit) for is_lit, same in groupby(samples, lambda sample: sample[1])]
    if len(changes) == 1:
        return "steady" if changes[0][1] else "dark"
    # The first and the last phase were seen only in part. A letter stands for each other one: a capital if it was long.
    phases = "".join(
        ("o" if is_lit else "x") if end_s - start_s < 0.5 else ("O" if is_lit else "X")
        for (start_s, is_lit), (end_s, _) in pairwise(changes[1:])
    )
    cycles = {"slow": ("OX", 2), "heartbeat": ("oxoX", 6), "three flashes": ("oxoxoX", 9), "fast": ("ox", 13)}
    return next((name for name, (cycle, fewest) in cycles.items() if len(phases) >= fewest and phases in cycle * 12), phases)
