"""A public key of SSH (RFC 4253 section 6.6), as written in `ssh_host_ed25519_key.pub` and in known_hosts.

The bytes begin with the kind of the key, so a line contains it twice: `ssh-ed25519 AAAAC3Nza…`. Keys are compared by their
fingerprint, which OpenSSH prints as `SHA256:` and the digest in base64 without padding (`ssh-keygen -l`).
"""

from __future__ import annotations

import base64
import hashlib
from dataclasses import field

from picluster.core.frozen import frozen_dataclass

PREFIX_BYTES = 4


@frozen_dataclass
class HostKey:
    kind: str
    """`ssh-ed25519`, `ecdsa-sha2-nistp256`, `ssh-rsa`."""
    blob: bytes = field(repr=False)
    """The key in the binary format of the SSH protocol."""

    @classmethod
    def parse(cls, line: str) -> HostKey:
        """Parse a public key from `KIND BASE64 [COMMENT]`. Raises ValueError if the line is not one."""
        fields = line.split(None, 2)
        if len(fields) < 2:
            raise ValueError("expected a public key: a key type followed by base64 data")
        blob = base64.b64decode(fields[1], validate=True)
        kind = fields[0].encode()
        if blob[:PREFIX_BYTES] != len(kind).to_bytes(PREFIX_BYTES, "big") or not blob.startswith(kind, PREFIX_BYTES):
            raise ValueError(f"the key data does not match the type {fields[0]}")
        return cls(fields[0], blob)

    @property
    def text(self) -> str:
        """The key as `KIND BASE64`, as known_hosts has it."""
        return f"{self.kind} {base64.b64encode(self.blob).decode()}"

    @property
    def fingerprint(self) -> str:
        """The key's fingerprint, `SHA256:…`, as OpenSSH prints it."""
        return "SHA256:" + base64.b64encode(hashlib.sha256(self.blob).digest()).decode().rstrip("=")
