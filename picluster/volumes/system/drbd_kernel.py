"""Requests to the kernel's DRBD 8.4 by generic netlink (linux/drbd_genl.h, linux/genetlink.h).

DRBD's own programs would show the shared secret in their command lines, and take longer than a lease that ends allows.
"""

from __future__ import annotations

import socket
import struct
import threading
from collections.abc import Callable
from contextlib import suppress
from ipaddress import ip_address
from pathlib import Path

from picluster.core.model.containers import derive_mirror_number
from picluster.core.system.network.netlink import Netlink, encode_attribute, encode_nested, encode_string, parse_attributes
from picluster.errors import VolumeError
from picluster.volumes.rules.mirror import Mirror, parse_mirror_state

DEVICES = Path("/proc/drbd")
NETLINK_GENERIC = 16
GENL_ID_CTRL = 0x10
CTRL_CMD_GETFAMILY = 3
CTRL_ATTR_FAMILY_ID = 1
CTRL_ATTR_FAMILY_NAME = 2
HEADER = struct.Struct("=BBH")
"""struct genlmsghdr: command, version, nothing."""
DRBD_HEADER = struct.Struct("=Ii")
"""struct drbd_genlmsghdr: the device's number, and in answers the result."""
NO_DEVICE = 0xFFFF_FFFF
NO_ERROR = 101
SS_SUCCESS = 1
CFG_REPLY = 1
CFG_CONTEXT = 2
NET_CONF = 5
SET_ROLE_PARMS = 6
NEW_C_UUID_PARMS = 10
DISCONNECT_PARMS = 12
CONNECT = 10
DISCONNECT = 11
PRIMARY = 14
SECONDARY = 15
NEW_C_UUID = 16
RESUME_IO = 24
INFO_TEXT = 1
RESOURCE_NAME = 2
MY_ADDRESS = 3
PEER_ADDRESS = 4
SHARED_SECRET = 1
HMAC = 2
CONNECT_S = 7
TIMEOUT_DS = 8
PING_S = 9
PING_TIMEOUT_DS = 10
DISCARD_MY_DATA = 25
SHORT_TIMEOUTS = ((CONNECT_S, 1), (TIMEOUT_DS, 20), (PING_S, 1), (PING_TIMEOUT_DS, 5))
"""A silent node is noticed after one to two seconds."""

End = tuple[str, int]
"""An address and a port."""


def connect(resource: str, local_end: End, peer_end: End, secret: str, *, gives_way: bool) -> None:
    """Have DRBD connect a resource with its peer. With `gives_way`, this node's data is replaced if the two have diverged.
    Raises VolumeError.

    `secret` is the shared secret by which the two ends authenticate each other.
    """
    settings = [
        encode_string(SHARED_SECRET, secret),
        encode_string(HMAC, "sha256"),
        *(encode_attribute(kind, struct.pack("=I", value)) for kind, value in SHORT_TIMEOUTS),
        encode_attribute(DISCARD_MY_DATA, bytes([gives_way])),
    ]
    context = encode_nested(CFG_CONTEXT, encode_string(RESOURCE_NAME, resource), *_encode_ends(local_end, peer_end))
    _send_command(CONNECT, 0, context, encode_nested(NET_CONF, *settings))


def disconnect(local_end: End, peer_end: End) -> None:
    """Have DRBD close the connection between these ends as a failure of the network would. Raises VolumeError.

    It is forced, since a primary that had agreed to it would write alone without calling `fence-peer`. The kernel refuses
    the request if that names a resource or a device (`drbd_adm_prepare` in drivers/block/drbd/drbd_nl.c).
    """
    force = encode_nested(DISCONNECT_PARMS, encode_attribute(1, b"\1"))
    _send_command(DISCONNECT, NO_DEVICE, encode_nested(CFG_CONTEXT, *_encode_ends(local_end, peer_end)), force)


def skip_initial_sync(number: int) -> None:
    """Declare the two new disks of a device to be equal, so that nothing is copied. Raises VolumeError.

    `number` is the N of /dev/drbdN.
    """
    _send_command(NEW_C_UUID, number, encode_nested(NEW_C_UUID_PARMS, encode_attribute(1, b"\1")))


def promote(number: int, *, force: bool = False) -> None:
    """Make this node the primary of a device. If the other node is silent, this waits for the answer of the handler
    `fence-peer`. Raises VolumeError.

    `number` is the N of /dev/drbdN. With `force`, DRBD agrees even if it does not consider this node's data up to date.
    """
    _send_command(PRIMARY, number, encode_nested(SET_ROLE_PARMS, encode_attribute(1, bytes([force]))))


def demote(number: int) -> None:
    """Make this node a secondary of a device. Raises VolumeError.

    `number` is the N of /dev/drbdN.
    """
    _send_command(SECONDARY, number, encode_nested(SET_ROLE_PARMS, encode_attribute(1, b"\0")))


def resume_writes(number: int) -> None:
    """Complete writes that wait for an answer about the other node, on this disk alone. Raises VolumeError.

    `number` is the N of /dev/drbdN.
    """
    _send_command(RESUME_IO, number)


def read_device_state(number: int) -> Mirror | None:
    """Return the state of a DRBD device from /proc/drbd, or None if there is no such device.

    `number` is the N of /dev/drbdN.
    """
    with suppress(OSError):
        return parse_mirror_state(DEVICES.read_text(encoding="ascii"), number)
    return None


def release_suspended_writes(volume: str, log: Callable[[str], None]) -> None:
    """Complete, in the background, a mirror's writes that wait for an answer about the other node.

    A killed program cannot end before that. Since it was killed, nobody is told that the writes are done. `log` gets a
    message if it fails. Nothing happens if no writes are suspended, or their release is under way.
    """
    number = derive_mirror_number(volume)

    def resume() -> None:
        """Resume the device's suspended writes, and log a failure."""
        try:
            resume_writes(number)
        except VolumeError as error:
            log(f"the writes to {volume} cannot be released: {error}")

    mirror = read_device_state(number)
    name = f"resume-{volume}"
    if mirror is not None and mirror.suspended and all(thread.name != name for thread in threading.enumerate()):
        threading.Thread(target=resume, name=name, daemon=True).start()


def _send_command(command: int, number: int, *encoded_attributes: bytes) -> None:
    """Send a netlink command about a device to the kernel's DRBD. Raises VolumeError if it is refused.

    `number` is the N of /dev/drbdN.
    """
    try:
        with Netlink(NETLINK_GENERIC) as kernel:
            family_request = HEADER.pack(CTRL_CMD_GETFAMILY, 1, 0) + encode_string(CTRL_ATTR_FAMILY_NAME, "drbd")
            family = parse_attributes(kernel.ask(GENL_ID_CTRL, 0, family_request)[0].body[HEADER.size :])[
                CTRL_ATTR_FAMILY_ID
            ]
            body = HEADER.pack(command, 1, 0) + DRBD_HEADER.pack(number, 0) + b"".join(encoded_attributes)
            answers = kernel.ask(struct.unpack("=H", family)[0], 0, body)
    except OSError as error:
        raise VolumeError(f"the kernel's DRBD refused the request: {error.strerror}") from error
    for answer in answers:
        _, return_code = DRBD_HEADER.unpack_from(answer.body, HEADER.size)
        if return_code not in (NO_ERROR, SS_SUCCESS):
            reply = parse_attributes(answer.body[HEADER.size + DRBD_HEADER.size :]).get(CFG_REPLY)
            info_text = parse_attributes(reply).get(INFO_TEXT) if reply is not None else None
            reason = bytes(info_text).rstrip(b"\0").decode(errors="replace") if info_text is not None else "no reason"
            raise VolumeError(f"DRBD refused the request: {reason} ({return_code})")


def _encode_ends(local_end: End, peer_end: End) -> tuple[bytes, bytes]:
    return (
        encode_attribute(MY_ADDRESS, _encode_socket_address(local_end)),
        encode_attribute(PEER_ADDRESS, _encode_socket_address(peer_end)),
    )


def _encode_socket_address(end: End) -> bytes:
    """Return an address and port as a struct sockaddr_in or sockaddr_in6."""
    address = ip_address(end[0])
    port = struct.pack("!H", end[1])
    if address.version == 4:
        return struct.pack("=H", socket.AF_INET) + port + address.packed + bytes(8)
    return struct.pack("=H", socket.AF_INET6) + port + bytes(4) + address.packed + bytes(4)
