"""Reports on services, their data and held addresses, of any length: compressed JSON, in as many datagrams as it takes."""

from __future__ import annotations

import json
import re
import struct
import zlib
from typing import Any, cast

from picluster.core.model.messages import DataReports, Envelope, Fragment, HeldAddresses, Report, Services
from picluster.core.model.serialization import from_plain, to_plain
from picluster.failover.wire.fields import make_malformed_error

FRAGMENT_BYTES = 1_070
"""The bytes of a report that fit into a datagram with the longest names."""
LONGEST_REPORT = 1 << 20
LONGEST_VALUE = 300
REORDER_WINDOW = 64
"""A fragment that is this many sequence numbers behind, or more, comes from a sender that counts anew."""
KINDS: dict[str, type[Report]] = {"services": Services, "data": DataReports, "held": HeldAddresses}
_HEAD = struct.Struct("!BBH")
_UNPRINTABLE = re.compile("[\x00-\x1f\x7f-\x9f\ud800-\udfff]")


def split_into_fragments(message: Report) -> list[Fragment]:
    """Encode a report as compressed JSON, and split that into fragments that each fit into a datagram. Reports on services
    are sent without `note` and `passed_s`, and with the values of their reasons shortened and made printable."""
    fields = cast("dict[str, Any]", to_plain(message))
    for report in fields["reports"] if isinstance(message, Services) else ():
        del report["note"], report["passed_s"]
        for reason in report["reasons"]:  # they may quote any error, and are printed on terminals
            reason["values"] = [_UNPRINTABLE.sub(" ", value[:LONGEST_VALUE]) for value in reason["values"]]
    kind = next(name for name, report_type in KINDS.items() if isinstance(message, report_type))
    # The default settings take 256 kB for each call.
    compressor = zlib.compressobj(wbits=12, memLevel=4)
    compressed = compressor.compress(json.dumps([kind, fields], separators=(",", ":")).encode()) + compressor.flush()
    starts = range(0, len(compressed), FRAGMENT_BYTES)
    return [Fragment(number, len(starts), compressed[start : start + FRAGMENT_BYTES]) for number, start in enumerate(starts)]


def write_fragment(fragment: Fragment) -> bytes:
    """Encode one fragment of a report: its number, the count of fragments, and its data."""
    return _HEAD.pack(fragment.number, fragment.count, len(fragment.data)) + fragment.data


def read_fragment(body: bytes, offset: int) -> tuple[Fragment, int]:
    """Decode the fragment of a report at `offset`. Return it and the offset after it."""
    number, count, length = _HEAD.unpack_from(body, offset)
    offset += _HEAD.size
    if number >= count or length > min(FRAGMENT_BYTES, len(body) - offset):
        raise make_malformed_error(f"fragment {number} of {count}, with {length} bytes")
    return Fragment(number, count, body[offset : offset + length]), offset + length


class Reassembly:
    """Puts the fragments of one sender's reports together. The fragments of a report have consecutive sequence numbers. A
    report with a gap is dropped, as a lost datagram would be; the next one has everything again."""

    def __init__(self) -> None:
        self._incarnation = 0
        self._first_sequence = 0
        self._pieces: dict[int, bytes] = {}

    def add(self, envelope: Envelope, fragment: Fragment) -> Report | None:
        """Store a fragment, and return the report if it is complete now; otherwise None. A late fragment of a slightly older
        report is ignored; one of any other report discards the stored fragments. Raises WireError if the report cannot be
        read. The fragments of a complete report are cleared in either case."""
        first_sequence = envelope.sequence - fragment.number
        if envelope.incarnation == self._incarnation and 0 < self._first_sequence - first_sequence < REORDER_WINDOW:
            return None
        if (envelope.incarnation, first_sequence) != (self._incarnation, self._first_sequence):
            self._incarnation = envelope.incarnation
            self._first_sequence = first_sequence
            self._pieces = {}
        self._pieces[fragment.number] = fragment.data
        if len(self._pieces) < fragment.count:
            return None
        compressed = b"".join(piece for _, piece in sorted(self._pieces.items()))
        self._pieces = {}
        try:
            kind, fields = json.loads(zlib.decompressobj().decompress(compressed, LONGEST_REPORT))
            return from_plain(KINDS[kind], fields)
        except (zlib.error, ValueError, TypeError, KeyError, RecursionError) as error:
            raise make_malformed_error(f"{type(error).__name__}: {error}") from error
