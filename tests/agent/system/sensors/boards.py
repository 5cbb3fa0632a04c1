"""Boards as their /proc and /sys show them, put below a directory. None was recorded on the board itself: what the files are
called and how they are written is in the sources of Linux, and in Raspberry Pi's documentation."""

from __future__ import annotations

import errno
import os
from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path

from picluster.agent.system.sensors import Calls, Sensors

MEMORY = "MemTotal:        4000000 kB\nMemFree:          100000 kB\nMemAvailable:    3000000 kB\n"
ROUTES = (
    "Iface\tDestination\tGateway \tFlags\tRefCnt\tUse\tMetric\tMask\t\tMTU\tWindow\tIRTT\n"
    "wlan0\t00000000\t0101A8C0\t0003\t0\t0\t600\t00000000\t0\t0\t0\n"
    "eth0\t00000000\t0101A8C0\t0003\t0\t0\t100\t00000000\t0\t0\t0\n"
    "eth0\t0001A8C0\t00000000\t0001\t0\t0\t100\t00FFFFFF\t0\t0\t0\n"
)
CARD = "sys/devices/platform/soc/mmc_host/mmc0/mmc0:0001"


@dataclass(frozen=True)
class Board:
    files: Mapping[str, str | bytes]
    links: Mapping[str, str] = field(default_factory=dict)
    """Where they lead, from the root."""
    firmware: str = ""
    """What `vcgencmd get_throttled` prints; empty: the kernel has no way to ask."""
    fastest: Mapping[str, int] = field(default_factory=dict)
    synchronised: bool = True

    def sensors(self, root: Path, *interfaces: str) -> Sensors:
        for name, content in self.files.items():
            path = root / name
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_bytes(content if isinstance(content, bytes) else content.encode())
        for name, target in self.links.items():
            path = root / name
            path.parent.mkdir(parents=True, exist_ok=True)
            path.symlink_to(os.path.relpath(root / target, path.parent))
        calls = Calls(self._ask_firmware, lambda: self.synchronised, self.fastest.__getitem__)
        return Sensors(interfaces, root, calls)

    def _ask_firmware(self, command: str) -> str:
        assert command == "get_throttled"
        if not self.firmware:
            raise FileNotFoundError(errno.ENOENT, "No such file or directory", "/dev/vcio")
        return self.firmware


def processors(count: int, now_khz: int, most_khz: int) -> dict[str, str]:
    """With the clock speed of the first."""
    place = "sys/devices/system/cpu"
    speeds = {"scaling_cur_freq": f"{now_khz}\n", "cpuinfo_max_freq": f"{most_khz}\n"}
    return {f"{place}/cpu{number}/cpufreq/{name}": text for number in range(count) for name, text in speeds.items()}


def interface(name: str, speed: str, duplex: str, errors: int = 0) -> dict[str, str]:
    place = f"sys/class/net/{name}"
    counted = {f"{place}/statistics/{way}_errors": f"{errors}\n" for way in ("rx", "tx")}
    return {f"{place}/speed": f"{speed}\n", f"{place}/duplex": f"{duplex}\n", **counted}


def card(errors: int = 0) -> dict[str, str]:
    """A root file system on the second partition of an SD card."""
    return {
        "proc/self/mountinfo": (
            "21 25 0:20 / /sys rw,nosuid,nodev,noexec,relatime shared:7 - sysfs sysfs rw\n"
            "25 1 179:2 / / ro,noatime shared:1 - ext4 /dev/mmcblk0p2 rw\n"
            "90 25 179:1 / /boot/firmware rw,relatime shared:44 - vfat /dev/mmcblk0p1 rw,fmask=0022,errors=remount-ro\n"
        ),
        f"{CARD}/block/mmcblk0/mmcblk0p2/partition": "2\n",
        "sys/fs/ext4/mmcblk0p2/errors_count": f"{errors}\n",
    }


CARD_LINKS = {"sys/dev/block/179:2": f"{CARD}/block/mmcblk0/mmcblk0p2", f"{CARD}/block/mmcblk0/device": CARD}

PI_5 = Board(
    {
        "proc/loadavg": "0.52 0.58 0.59 1/262 8742\n",
        "proc/meminfo": f"{MEMORY}SwapTotal:       2000000 kB\nSwapFree:        1900000 kB\n",
        "proc/uptime": "86511.42 340000.00\n",
        "proc/net/route": ROUTES,
        "proc/device-tree/chosen/power/max_current": (5_000).to_bytes(4, "big"),
        "proc/pressure/cpu": "some avg10=1.53 avg60=0.87 avg300=0.22 total=1982575450\n",
        "proc/pressure/memory": "some avg10=0.00 avg60=0.00 avg300=0.00 total=0\nfull avg10=0.00 avg60=0 avg300=0 total=0\n",
        "proc/pressure/io": "some avg10=12.40 avg60=3.00 avg300=1.00 total=99\nfull avg10=9.00 avg60=1 avg300=0 total=9\n",
        "sys/class/thermal/thermal_zone0/type": "cpu-thermal\n",
        "sys/class/thermal/thermal_zone0/temp": "55200\n",
        "sys/class/hwmon/hwmon0/name": "cpu_thermal\n",
        "sys/class/hwmon/hwmon1/name": "rpi_volt\n",
        "sys/class/hwmon/hwmon1/in0_lcrit_alarm": "0\n",
        "sys/class/hwmon/hwmon2/name": "pwmfan\n",
        "sys/class/hwmon/hwmon2/fan1_input": "2914\n",
        **processors(4, 1_500_000, 2_400_000),
        **interface("eth0", "1000", "full", errors=3),
        **card(),
    },
    CARD_LINKS,
    firmware="throttled=0x50000",
    fastest={"eth0": 1_000},
)
PI_3 = Board(
    {
        "proc/loadavg": "2.00 1.00 0.50 1/262 8742\n",
        "proc/meminfo": f"{MEMORY}SwapTotal:             0 kB\nSwapFree:              0 kB\n",
        "sys/class/thermal/thermal_zone0/type": "cpu-thermal\n",
        "sys/class/thermal/thermal_zone0/temp": "82200\n",
        "sys/class/hwmon/hwmon1/name": "rpi_volt\n",
        "sys/class/hwmon/hwmon1/in0_lcrit_alarm": "1\n",
        **processors(4, 600_000, 1_200_000),
        **interface("eth0", "100", "full"),
        **interface("wlan0", "", ""),
        **card(errors=2),
    },
    CARD_LINKS,
    fastest={"eth0": 100},
    synchronised=False,
)
"""With Debian's own kernel, which cannot ask the firmware."""
COMPUTE_MODULE_4 = Board({**card(), f"{CARD}/life_time": "0x02 0x04\n"}, CARD_LINKS, firmware="throttled=0x0")
"""Its eMMC says how much of it is used up."""
PC = Board(
    {
        "proc/loadavg": "0.10 0.10 0.10 1/900 8742\n",
        "proc/self/mountinfo": "28 1 259:2 / / rw,relatime shared:1 - ext4 /dev/nvme0n1p2 ro,errors=remount-ro\n",
        "sys/class/thermal/thermal_zone0/type": "acpitz\n",
        "sys/class/thermal/thermal_zone0/temp": "27800\n",
        "sys/class/thermal/thermal_zone1/type": "x86_pkg_temp\n",
        "sys/class/thermal/thermal_zone1/temp": "61000\n",
        **processors(2, 800_000, 3_500_000),
        **interface("enp0s31f6", "-1", "unknown"),
    }
)
"""Whose cable is not plugged in, and whose disk has turned read-only."""
CONTAINER = Board(
    {
        "proc/loadavg": "0.10 0.10 0.10 1/900 8742\n",
        "proc/self/mountinfo": "731 692 0:154 / / rw,relatime - overlay overlay rw,lowerdir=/a:/b,upperdir=/c,workdir=/d\n",
        "proc/uptime": "not for you\n",
    }
)
