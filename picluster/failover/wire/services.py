"""Encodes and decodes a node's report on its services.

It is sent to agents of 0.2.0 and 0.3.0, which know reasons only as sentences (`picluster.agent.messenger`).
"""

from __future__ import annotations

import struct

from picluster.core.model.messages import Services
from picluster.core.model.services import MaintenanceOrder, ServiceOrder, ServiceReport, ServiceState
from picluster.failover.wire.fields import LONGEST_NOTE, read_name, read_text, write_name, write_note, write_optional_name

_REPORT = struct.Struct("!BI")
_ORDER = struct.Struct("!IB")
_MAINTENANCE = struct.Struct("!IBI")
_MOST_U32 = (1 << 32) - 1
STATE_CODES = {
    ServiceState.STOPPED: 1,
    ServiceState.STARTING: 2,
    ServiceState.RUNNING: 3,
    ServiceState.UNHEALTHY: 4,
    ServiceState.STOPPING: 5,
    ServiceState.FAILED: 6,
    ServiceState.MISSING: 7,
}
"""The codes are part of the format, so they are explicit."""
STATES = {code: state for state, code in STATE_CODES.items()}


def write_services(services: Services, room: int) -> bytes:
    """Encode a node's report on its services in at most `room` bytes. Notes are left out first, and then the last of the
    services."""
    unable = [write_name(address) for address in services.unable]
    orders = [_ORDER.pack(order.number, order.stopped) + write_name(order.service) for order in services.orders]
    maintenance = [
        _MAINTENANCE.pack(order.number, order.on, min(order.for_s, _MOST_U32)) + write_optional_name(order.node)
        for order in services.maintenance
    ]
    room -= 4  # the counts
    for notes in (True, False):
        reports = [_write_report(report, notes=notes) for report in services.reports]
        if sum(map(len, [*unable, *reports, *orders, *maintenance])) <= room:
            break
    while sum(map(len, [*unable, *reports, *orders, *maintenance])) > room:
        (reports or unable or orders or maintenance).pop()
    return b"".join(part for pieces in (unable, reports, orders, maintenance) for part in (bytes([len(pieces)]), *pieces))


def _write_report(report: ServiceReport, *, notes: bool) -> bytes:
    """Encode one service's state, how long it has lasted, its name, and with `notes` its note."""
    fixed = _REPORT.pack(STATE_CODES[report.state], min(report.for_s, _MOST_U32))
    return fixed + write_name(report.service) + write_note(report.note if notes else "")


def read_services(body: bytes, offset: int) -> tuple[Services, int]:
    """Decode a node's report on its services at `offset`. Return it and the offset after it."""
    unable = []
    reports = []
    orders = []
    maintenance = []
    count = body[offset]
    offset = offset + 1
    for _ in range(count):
        address, offset = read_name(body, offset)
        unable.append(address)
    count = body[offset]
    offset = offset + 1
    for _ in range(count):
        state, for_s = _REPORT.unpack_from(body, offset)
        service, offset = read_name(body, offset + _REPORT.size)
        note, offset = read_text(body, offset, LONGEST_NOTE)
        reports.append(ServiceReport(service, STATES[state], for_s, note))
    count = body[offset]
    offset = offset + 1
    for _ in range(count):
        number, stopped = _ORDER.unpack_from(body, offset)
        service, offset = read_name(body, offset + _ORDER.size)
        orders.append(ServiceOrder(service, number, (False, True)[stopped]))
    count = body[offset]
    offset = offset + 1
    for _ in range(count):
        number, on, for_s = _MAINTENANCE.unpack_from(body, offset)
        node, offset = read_text(body, offset + _MAINTENANCE.size)
        maintenance.append(MaintenanceOrder(node, number, (False, True)[on], for_s))
    return Services(tuple(reports), tuple(unable), tuple(orders), tuple(maintenance)), offset
