"""Whether a service may start on this node."""

from __future__ import annotations

from collections.abc import Iterator

HUNDREDTH_NS = 10_000_000


def is_permit_valid(permit: str, now_ns: int) -> bool:
    """`picluster.services.daemon.start_permits` describes the text."""
    end = permit.partition(" ")[0].strip()
    return end.isdecimal() and now_ns // HUNDREDTH_NS < int(end)


def is_stopped_by_owner(service: str, stored_orders: str, orders: str, maintenance: str) -> bool:
    """The agent's `orders` are newer than those on the card. In maintenance the owner may start the service."""
    return (
        f"stopped {service}" in _strip_times(stored_orders)
        and f"started {service}" not in _strip_times(orders)
        and not any(line.startswith("on ") for line in _strip_times(maintenance))
    )


def _strip_times(text: str) -> Iterator[str]:
    lines = (line.partition(" ") for line in text.splitlines())
    return (rest for time, _, rest in lines if time.isdecimal() or not time)


def is_share_mount(mount: str) -> bool:
    """Tell whether the mount, given as `TYPE MOUNT-POINT`, is a share or a disk, and not the card or memory."""
    kind, _, point = mount.partition(" ")
    return bool(mount) and point != "/" and kind not in ("autofs", "tmpfs")
