"""The sensors of this board, or of a copy of /proc and /sys in another directory.

Each method reads one sensor and may raise an error if it is missing. Then the value is None, and never 0 or a guess.
"""

from __future__ import annotations

import errno
import json
import os
import re
import time
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import TypeVar

from picluster.agent.companion.part_states import PartStates
from picluster.agent.system.sensors.calls import Calls
from picluster.core.frozen import frozen_dataclass
from picluster.core.model.nightly import LAST_RUN
from picluster.core.model.vitals import JOB_FILES, SECURITY_UPDATES, Vitals
from picluster.core.mount_table import parse_mounts

Value = TypeVar("Value")

PROCESSOR_ZONES = ("cpu", "soc", "pkg", "bcm2835")
"""The name of the processor's thermal zone contains one of these: `cpu-thermal` on a Pi, `x86_pkg_temp` on a PC."""
UNDER_VOLTAGE = 0x1
FAULTS = (errno.EACCES, errno.EPERM, errno.EIO, errno.ETIMEDOUT)
"""The errors of a sensor that exists but cannot be read."""
JOB_ENDED_S = 10
MOST_PIECES = 9_999
SLURM_STEPS = "/run/slurmd"
"""Slurm's SlurmdSpoolDir, as the recipe `inventory/services/slurm.toml` sets it."""
SLURM_STEP = re.compile(r".+_(\d+)\.\d+(?:\.\d+)?")


@frozen_dataclass
class TrafficCounters:
    """The counters of one interface at one moment."""

    interface: int
    """The interface's index: one that is plugged in again has a new index, and its counters restart."""
    at_ns: int
    received: int
    sent: int


def compute_traffic_rates(before: TrafficCounters | None, now: TrafficCounters) -> tuple[int, int] | None:
    """Return the bytes per second that were received and sent between two readings of an interface's counters.

    Returns None without an earlier reading of the same interface, and if a counter has become smaller, since it wrapped or
    restarted.
    """
    if before is None or before.interface != now.interface or now.at_ns <= before.at_ns:
        return None
    received = now.received - before.received
    sent = now.sent - before.sent
    if received < 0 or sent < 0:
        return None
    seconds = (now.at_ns - before.at_ns) / 1e9
    return round(received / seconds), round(sent / seconds)


class Sensors:
    """Reads about forty small files each time. Only the call to the firmware waits for a device, briefly."""

    def __init__(
        self,
        interfaces: Sequence[str] = (),
        root: Path = Path("/"),
        calls: Calls | None = None,
        states: PartStates | None = None,
    ) -> None:
        """Prepare to read the sensors below `root`.

        `interfaces` are those for floating addresses; the first existing one is measured, or else the default route's.
        `states` is told when the temperature or the voltage cannot be read although there is a sensor.
        """
        self._interfaces = interfaces
        self._states = states or PartStates(lambda: None)
        self._failing: set[str] = set()
        """The sensors whose previous reading has failed."""
        self._root = root
        self._proc = root / "proc"
        self._sys = root / "sys"
        self._calls = calls or Calls()
        self._last_counters: TrafficCounters | None = None
        """The counters of the previous reading."""
        self._processors = len(list(self._sys.glob("devices/system/cpu/cpu[0-9]*"))) or 1

    def read(self) -> Vitals:
        """Read all sensors; the value of a missing one is None. The agent adds its scheduling delay later."""
        interface = try_sensor(self._choose_interface)
        link = self._sys / "class/net" / (interface or "none")
        received, sent = try_sensor(lambda: self._measure_traffic(link)) or (None, None)
        nightly_age_s, nightly_result = try_sensor(self._read_nightly_run) or (None, None)
        return Vitals(
            temperature_c=try_sensor(lambda: self._read_and_report("temperature sensor", self._read_temperature_c)),
            throttled=try_sensor(lambda: self._read_and_report("voltage sensor", self._read_throttled_bits)),
            clock_mhz=try_sensor(lambda: self._read_clock_mhz("scaling_cur_freq")),
            clock_limit_mhz=try_sensor(lambda: self._read_clock_mhz("cpuinfo_max_freq")),
            load_percent=try_sensor(self._read_load_percent),
            memory_percent=try_sensor(lambda: self._read_memory_percent("MemTotal", "MemAvailable")),
            swap_percent=try_sensor(lambda: self._read_memory_percent("SwapTotal", "SwapFree")),
            processor_pressure_percent=try_sensor(lambda: self._read_pressure_percent("cpu")),
            memory_pressure_percent=try_sensor(lambda: self._read_pressure_percent("memory")),
            disk_pressure_percent=try_sensor(lambda: self._read_pressure_percent("io")),
            disk_percent=try_sensor(self._read_disk_percent),
            disk_read_only=try_sensor(lambda: self._read_root_mount()[1]),
            disk_errors=try_sensor(self._read_disk_errors),
            disk_wear_percent=try_sensor(self._read_disk_wear_percent),
            link_mbps=try_sensor(lambda: parse_positive(read_text(link / "speed"))),
            link_limit_mbps=try_sensor(lambda: self._calls.fastest_mbps(link.name)),
            link_full_duplex=try_sensor(lambda: {"full": True, "half": False}[read_text(link / "duplex")]),
            link_errors=try_sensor(
                lambda: sum(int(read_text(link / f"statistics/{direction}_errors")) for direction in ("rx", "tx"))
            ),
            clock_synchronised=try_sensor(self._calls.is_synchronised),
            uptime_s=try_sensor(lambda: int(float(read_text(self._proc / "uptime").split()[0]))),
            fan_rpm=try_sensor(lambda: int(read_text(next(self._sys.glob("class/hwmon/hwmon*/fan1_input"))))),
            supply_ma=try_sensor(self._read_supply_ma),
            received_bytes_per_s=received,
            sent_bytes_per_s=sent,
            job_pieces=try_sensor(self._count_job_pieces),
            security_updates=try_sensor(lambda: int(read_text(self._root / SECURITY_UPDATES.lstrip("/")))),
            nightly_age_s=nightly_age_s,
            nightly_result=nightly_result,
        )

    def _read_nightly_run(self) -> tuple[int, int]:
        run = json.loads((self._root / LAST_RUN.lstrip("/")).read_bytes())
        return max(0, int(time.time() - run["ended_s"])), int(run["result"])

    def _read_and_report(self, name: str, sensor: Callable[[], Value]) -> Value:
        """Read a sensor, and record it as failed from its second fault in a row."""
        try:
            value = sensor()
        except OSError as error:
            if error.errno in FAULTS:
                if name in self._failing:
                    self._states.record_failure(name, ": ".join(filter(None, (error.filename, error.strerror))))
                self._failing.add(name)
            elif name in self._failing:  # it is gone, and so its value is merely unknown
                self._failing.discard(name)
                self._states.record_restart(name)
            raise
        self._failing.discard(name)
        self._states.record_working(name)
        return value

    def _count_job_pieces(self) -> int | None:
        """Return how many pieces of `picluster spread` jobs and Slurm jobs run on this node; None if there is no job.

        Each job of `picluster spread` has a file whose length is the number of its pieces. Any user may put files there, so
        none is opened.
        """
        files = [file.lstat() for file in self._root.glob(f"{JOB_FILES.lstrip('/')}*")]
        running = [file.st_size for file in files if abs(time.time() - file.st_mtime) < JOB_ENDED_S]
        slurm = self._count_slurm_jobs()
        return min(sum(running) + slurm, MOST_PIECES) if running or slurm else None

    def _count_slurm_jobs(self) -> int:
        """Count the Slurm jobs on this node by the sockets of their steps, such as `pi1_7.0` for the first step of job
        7."""
        matches = (SLURM_STEP.fullmatch(step.name) for step in self._root.glob(f"{SLURM_STEPS.lstrip('/')}/*"))
        return len({step[1] for step in matches if step})

    def _read_temperature_c(self) -> float:
        for zone in sorted(self._sys.glob("class/thermal/thermal_zone*")):
            kind = read_text(zone / "type")
            if any(word in kind for word in PROCESSOR_ZONES):
                return round(int(read_text(zone / "temp")) / 1_000, 1)
        # AMD's processors have no thermal zone.
        return round(int(read_text(next(self._find_hardware_monitors("k10temp")) / "temp1_input")) / 1_000, 1)

    def _read_throttled_bits(self) -> int:
        """Return the firmware's bits for undervoltage and throttling, from its mailbox, which Raspberry Pi's kernels have.
        Without the mailbox, returns `UNDER_VOLTAGE` if the mainline driver's alarm is on, and raises an error if not.

        The file get_throttled in /sys is not read: it was removed, or each read logs a kernel warning with a stack trace
        (github.com/raspberrypi/linux/pull/6697).
        """
        try:
            return int(self._calls.ask_firmware("get_throttled").partition("=")[2], 16)
        except OSError:
            # The mainline driver reports only present under-voltage, so "no" does not prove that all is well.
            if any(int(read_text(monitor / "in0_lcrit_alarm")) for monitor in self._find_hardware_monitors("rpi_volt")):
                return UNDER_VOLTAGE
            raise

    def _find_hardware_monitors(self, name: str) -> Iterator[Path]:
        return (monitor for monitor in self._sys.glob("class/hwmon/hwmon*") if read_text(monitor / "name") == name)

    def _read_clock_mhz(self, file: str) -> int:
        return int(read_text(self._sys / "devices/system/cpu/cpu0/cpufreq" / file)) // 1_000

    def _read_load_percent(self) -> int:
        """Return the load average of the last minute as a percentage of the number of processors."""
        return round(float(read_text(self._proc / "loadavg").split()[0]) * 100 / self._processors)

    def _read_memory_percent(self, total: str, free: str) -> int:
        """Return the percentage of memory or swap in use, from the two named fields of /proc/meminfo.

        Raises ZeroDivisionError without swap space. `total` and `free` are the fields' names, such as `SwapTotal` and
        `SwapFree`.
        """
        lines = (line.split() for line in read_text(self._proc / "meminfo").splitlines())
        amounts = {fields[0].rstrip(":"): int(fields[1]) for fields in lines}
        return round(100 * (1 - amounts[free] / amounts[total]))

    def _read_pressure_percent(self, resource: str) -> int:
        """Return the percentage of the last ten seconds in which some task waited for the resource (`some avg10=1.53`).

        Raspberry Pi's kernels measure it only with psi=1 in cmdline.txt.
        """
        return round(float(read_text(self._proc / "pressure" / resource).split()[1].partition("=")[2]))

    def _read_disk_percent(self) -> int:
        """Return how full the root file system is, like `df`: rounded up, without the space reserved for root."""
        disk = os.statvfs(self._root)
        used = disk.f_blocks - disk.f_bfree
        return -(-100 * used // (used + disk.f_bavail))

    def _read_root_mount(self) -> tuple[str, bool]:
        """Return the root file system's device, such as `179:2`, and whether it is read-only itself.

        A service's sandbox may also mount it read-only, which is ignored.
        """
        mount = next(reversed(parse_mounts(read_text(self._proc / "self/mountinfo"), "/")))
        return mount.device, "ro" in mount.options

    def _find_root_device(self) -> Path:
        return self._sys / "dev/block" / self._read_root_mount()[0]

    def _read_disk_errors(self) -> int:
        """Return the root file system's number of errors, which ext4 counts until the file system is checked."""
        return int(read_text(self._sys / "fs/ext4" / self._find_root_device().resolve(strict=True).name / "errors_count"))

    def _read_disk_wear_percent(self) -> int:
        """Return the percentage of an eMMC's life that is used up, by the higher one of its own two estimates.

        They count started tenths of its life; 0 means "not defined" (JESD84-B51).
        """
        estimates = read_text(self._find_root_device().resolve(strict=True).parent / "device/life_time").split()
        return parse_positive(str(max(int(estimate, 16) for estimate in estimates))) * 10

    def _choose_interface(self) -> str:
        """Return the network interface to measure: the first configured one that exists, or else the default route's."""
        for interface in self._interfaces:
            if (self._sys / "class/net" / interface).exists():
                return interface
        routes = (line.split() for line in read_text(self._proc / "net/route").splitlines()[1:])
        return min((int(fields[6]), fields[0]) for fields in routes if fields[1] == fields[7] == "00000000")[1]

    def _measure_traffic(self, link: Path) -> tuple[int, int] | None:
        """Return the bytes per second that the interface received and sent since the last call; None if that is unknown.

        `link` is the interface's folder in sysfs.
        """
        received, sent = (int(read_text(link / f"statistics/{direction}_bytes")) for direction in ("rx", "tx"))
        now = TrafficCounters(int(read_text(link / "ifindex")), time.monotonic_ns(), received, sent)
        before = self._last_counters
        self._last_counters = now
        return compute_traffic_rates(before, now)

    def _read_supply_ma(self) -> int:
        """Return the most current that the power supply offers, in milliamperes, without power from a HAT.

        Only a Pi 5 reports it, as four bytes, big-endian.
        """
        content = (self._proc / "device-tree/chosen/power/max_current").read_bytes()
        return parse_positive(str(int.from_bytes(content, "big")))


def try_sensor(sensor: Callable[[], Value]) -> Value | None:
    """Call a function that reads a sensor, and return its value; None if the sensor is missing or its value invalid."""
    try:
        return sensor()
    except (OSError, ValueError, LookupError, ZeroDivisionError, StopIteration):
        return None


def read_text(path: Path) -> str:
    return path.read_text(encoding="ascii", errors="replace").strip("\0\n ")


def parse_positive(text: str) -> int:
    """Parse a positive integer. Raises ValueError for 0 and less, which mean "unknown"."""
    number = int(text)
    if number <= 0:
        raise ValueError(text)
    return number
