"""Encodes and decodes a node's report on the data of its services.

It is sent to agents of 0.3.0 (`picluster.agent.messenger`).
"""

from __future__ import annotations

import struct

from picluster.core.model.messages import DataReport, DataReports
from picluster.failover.wire.fields import malformed, read_name, write_name

_REPORT = struct.Struct("!BIBII")
_NO_PERCENT, _NO_AGE = 0xFF, 0xFFFF_FFFF


def write_data_reports(message: DataReports, room: int) -> bytes:
    """As many reports as fit into `room` bytes."""
    pieces = [_write_report(report) for report in message.reports]
    while 1 + sum(map(len, pieces)) > room:
        pieces.pop()
    return bytes([len(pieces)]) + b"".join(pieces)


def _write_report(report: DataReport) -> bytes:
    ages_s = (report.copy_age_s, report.backup_age_s, report.failure_age_s)
    copy_s, backup_s, failure_s = (_NO_AGE if age_s is None else min(age_s, _NO_AGE - 1) for age_s in ages_s)
    fill = _NO_PERCENT if report.fill_percent is None else report.fill_percent
    return _REPORT.pack(fill, copy_s, report.knows_backups, backup_s, failure_s) + write_name(report.service)


def read_data_reports(body: bytes, at: int) -> tuple[DataReports, int]:
    """The reports that begin there, and where they end."""
    reports = []
    count, at = body[at], at + 1
    for _ in range(count):
        fill, copy_s, knows, backup_s, failure_s = _REPORT.unpack_from(body, at)
        service, at = read_name(body, at + _REPORT.size)
        if 100 < fill < _NO_PERCENT:
            raise malformed(f"a volume that is {fill} % full")
        percent = None if fill == _NO_PERCENT else fill
        reports.append(DataReport(service, percent, _age(copy_s), (False, True)[knows], _age(backup_s), _age(failure_s)))
    return DataReports(tuple(reports)), at


def _age(seconds: int) -> int | None:
    return None if seconds == _NO_AGE else seconds
