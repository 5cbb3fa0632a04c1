"""The SSH key that follows from the line on paper. Nodes have only its first word, so none of them can make this key."""

from __future__ import annotations

import hashlib

from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat, PublicFormat


def paper_key(line: str) -> tuple[str, str]:
    """The private file's text, and the public line. The line has 250 random bits, so one hash is enough."""
    key = Ed25519PrivateKey.from_private_bytes(hashlib.sha256(f"picluster recover {line}".encode()).digest())
    private = key.private_bytes(Encoding.PEM, PrivateFormat.OpenSSH, NoEncryption()).decode()
    return private, key.public_key().public_bytes(Encoding.OpenSSH, PublicFormat.OpenSSH).decode()
