"""Reads values that the kernel has in no file. This starts no program and needs no privilege, except for the firmware's
device, which the group `video` may open.

Each function raises OSError or LookupError if there is no answer.
"""

from __future__ import annotations

import ctypes
import fcntl
import os
import socket
import struct
from collections.abc import Callable, Sequence
from contextlib import suppress

from picluster.core.frozen import frozen_dataclass

# What `vcgencmd` does (github.com/raspberrypi/utils, vcgencmd.c): one message with one tag, to the firmware's mailbox.
FIRMWARE = ("/dev/vcio_gencmd", "/dev/vcio")
"""The first device only accepts such commands, and exists since May 2026 (raspberrypi/linux PR 7351). With it, the other one
may be restricted to root."""
MAILBOX = 3 << 30 | struct.calcsize("P") << 16 | 100 << 8
"""_IOWR(100, 0, char *): the number contains the size of a pointer."""
COMMAND_TAG = 0x00030080
LONGEST_COMMAND = 1_024
MESSAGE = struct.Struct(f"=6I{LONGEST_COMMAND}sI")
"""Length, request, then the tag: its name, buffer size, length and error, the text, and the end tag."""

TIME_ERROR = 5
"""adjtimex returns this while no service synchronises the clock (man 2 adjtimex)."""
LARGEST_TIMEX = 512
"""Bytes; more than any architecture's struct timex has."""

SIOCETHTOOL = 0x8946
ETHTOOL_GSET = 0x1
ETHTOOL_COMMAND = struct.Struct("=2I36x")
"""linux/ethtool.h, struct ethtool_cmd: after the command come the supported modes, one bit each."""
INTERFACE_REQUEST = struct.Struct("16sP16x")
"""man 7 netdevice, struct ifreq."""
SPEEDS_MBPS = {1 << 12: 10_000, 1 << 4 | 1 << 5 | 1 << 17: 1_000, 1 << 2 | 1 << 3: 100, 1 << 0 | 1 << 1: 10}


def ask_firmware(command: str) -> str:
    """Send a command to the firmware, and return what `vcgencmd COMMAND` would print, such as `throttled=0x50000`."""
    message = bytearray(pack_firmware_command(command))
    descriptor = open_first_device(FIRMWARE)
    try:
        fcntl.ioctl(descriptor, MAILBOX, message)
    finally:
        os.close(descriptor)
    return unpack_firmware_answer(message)


def open_first_device(devices: Sequence[str]) -> int:
    """Return a descriptor of the first device that can be opened. Raises the OSError of the last one.

    `devices` are paths, which are tried in order and opened read-only.
    """
    for device in devices[:-1]:
        with suppress(OSError):
            return os.open(device, os.O_RDONLY | os.O_CLOEXEC)
    return os.open(devices[-1], os.O_RDONLY | os.O_CLOEXEC)


def pack_firmware_command(command: str) -> bytes:
    return MESSAGE.pack(MESSAGE.size, 0, COMMAND_TAG, LONGEST_COMMAND, 0, 0, command.encode(), 0)


def unpack_firmware_answer(message: bytes | bytearray) -> str:
    """Return the text that the firmware has written into the mailbox message. Raises LookupError for an unknown command."""
    *_, error, text, _ = MESSAGE.unpack(message)
    if error:
        raise LookupError("the firmware does not support this command")
    return bytes(text).partition(b"\0")[0].decode("ascii", errors="replace")


def is_synchronised() -> bool:
    """Return whether the kernel's clock is synchronised, by systemd-timesyncd, chrony or another service."""
    # All zeros: read without changing anything.
    state: int = ctypes.CDLL(None, use_errno=True).adjtimex(ctypes.create_string_buffer(LARGEST_TIMEX))
    if state < 0:
        raise OSError(ctypes.get_errno(), "adjtimex")
    return state != TIME_ERROR


def fastest_mbps(interface: str) -> int:
    """Return the highest speed that the network interface supports, in Mbit/s. Raises LookupError if it names no known
    speed, and OSError if it cannot be asked."""
    settings = ctypes.create_string_buffer(ETHTOOL_COMMAND.pack(ETHTOOL_GSET, 0), ETHTOOL_COMMAND.size)
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as ioctl_socket:
        fcntl.ioctl(ioctl_socket, SIOCETHTOOL, INTERFACE_REQUEST.pack(interface.encode(), ctypes.addressof(settings)))
    _, modes = ETHTOOL_COMMAND.unpack(settings.raw)
    for bits, speed_mbps in SPEEDS_MBPS.items():
        if modes & bits:
            return speed_mbps
    raise LookupError(f"{interface} reports no link speeds")


@frozen_dataclass
class Calls:
    """The three functions, which tests replace."""

    ask_firmware: Callable[[str], str] = ask_firmware
    is_synchronised: Callable[[], bool] = is_synchronised
    fastest_mbps: Callable[[str], int] = fastest_mbps
