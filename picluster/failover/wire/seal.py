"""The sealed envelope around a body. The header is checked first, then the seal, and only then the body is read.

    offset  bytes  field
         0      3  magic, b1 50 69: no text, no DNS, no IP header begins with it
         3      1  version of the format of the rest, 1
         4      8  cluster tag: BLAKE2b of the cluster's name
        12      4  key id: which key sealed it (`picluster.failover.wire.keys`)
        16      n  body (`picluster.failover.wire.body`), at most 1,168 bytes
    16 + n     16  seal: BLAKE2b keyed with the cluster's key, over everything before it

All datagrams that one key seals have the same header of 16 bytes. So the hash of the header is computed once; for each
datagram its state is copied, and updated with the body. For the same reason opening starts with one look-up of the first 16
bytes; only where that fails the fields of the header are examined.

Keyed BLAKE2b is a MAC by itself and needs no HMAC around it (RFC 7693). `person` separates seals from key ids, which use the
same key. With 16 bytes, a forged datagram is accepted with a probability of 2^-128.
"""

from __future__ import annotations

import hashlib
import hmac
import struct

from picluster.errors import WireError
from picluster.failover.wire.decode_errors import WireFault
from picluster.failover.wire.keys import Keyring, key_id

LONGEST_DATAGRAM = 1_200
"""The longest datagram in bytes. It passes every link unfragmented: IPv6 guarantees 1,280 (RFC 8200 section 5), less IP and
UDP headers, less a tunnel's; QUIC uses the same number (RFC 9000 section 14)."""
MAGIC = b"\xb1Pi"
VERSION = 1
SEAL_BYTES = 16
_HEADER = struct.Struct("!3sB8s4s")
HEADER_BYTES = _HEADER.size
LONGEST_BODY = LONGEST_DATAGRAM - HEADER_BYTES - SEAL_BYTES


def cluster_tag(name: str) -> bytes:
    """Return a hash of eight bytes of the cluster's name, which tells clusters apart. It is no secret: mDNS announces the
    name itself."""
    return hashlib.blake2b(name.encode(), digest_size=8, person=b"picluster name").digest()


class Seal:
    """Seals and opens the datagrams of one cluster with the keys that are valid now."""

    def __init__(self, cluster: str, keyring: Keyring) -> None:
        self._tag = cluster_tag(cluster)
        self._states: dict[bytes, hashlib.blake2b] = {}
        for key in keyring.keys:
            header = _HEADER.pack(MAGIC, VERSION, self._tag, key_id(key))
            state = hashlib.blake2b(header, key=key, digest_size=SEAL_BYTES, person=b"picluster seal")
            self._states[header] = state
        self._first_header, self._first_state = next(iter(self._states.items()))

    def close(self, body: bytes) -> bytes:
        """Return the datagram that carries this body, with a header and sealed with the first key."""
        state = self._first_state.copy()
        state.update(body)
        return b"".join((self._first_header, body, state.digest()))

    def open(self, datagram: bytes) -> bytes:
        """Verify the datagram's seal, and return its body. Raises `WireError` if its length, header or seal is wrong."""
        if len(datagram) > LONGEST_DATAGRAM:
            raise WireError(WireFault.TOO_LONG, f"more than {LONGEST_DATAGRAM} bytes")
        if len(datagram) < HEADER_BYTES + SEAL_BYTES:
            raise WireError(WireFault.TOO_SHORT, f"{len(datagram)} bytes")
        header_state = self._states.get(datagram[:HEADER_BYTES])
        if header_state is None:
            raise self._diagnose_unknown_header(datagram)
        state = header_state.copy()
        body = datagram[HEADER_BYTES:-SEAL_BYTES]
        state.update(body)
        if not hmac.compare_digest(state.digest(), datagram[-SEAL_BYTES:]):
            raise WireError(WireFault.FORGED, "the seal is invalid")
        return body

    def _diagnose_unknown_header(self, datagram: bytes) -> WireError:
        """Return the error for a header that belongs to none of the keys: another protocol, version, cluster or key."""
        magic, version, tag, sealed_by = _HEADER.unpack_from(datagram)
        if magic != MAGIC:
            return WireError(WireFault.NOT_OURS, "it does not begin with picluster's magic bytes")
        if version != VERSION:
            return WireError(WireFault.VERSION, f"format version {version}, but this node uses version {VERSION}")
        if tag != self._tag:
            return WireError(WireFault.OTHER_CLUSTER, f"cluster tag {tag.hex()}")
        return WireError(WireFault.OTHER_KEY, f"key id {sealed_by.hex()}")
