"""Key pairs for SSH, in OpenSSH's format: the controller's own, and host keys for cards.

Ed25519 (RFC 8709): every OpenSSH since 6.5 supports it, its keys are short, and a Pi Zero makes one quickly.
"""

from __future__ import annotations

from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from cryptography.hazmat.primitives.serialization import (
    Encoding,
    NoEncryption,
    PrivateFormat,
    PublicFormat,
    load_ssh_private_key,
)

from picluster.provision.trust.host_key import HostKey


def make_key_pair(comment: str) -> tuple[str, str]:
    """Generate an Ed25519 key pair. Returns the text of the private file, which must get mode 0600, and the public key's
    line. Both end with a newline.

    The private key is not encrypted.
    """
    key = Ed25519PrivateKey.generate()
    private = key.private_bytes(Encoding.PEM, PrivateFormat.OpenSSH, NoEncryption()).decode()
    return private, derive_public_key(private.encode(), comment)


def derive_public_key(private_file: bytes, comment: str) -> str:
    """Return the public key's line for a private key in OpenSSH's format, which is not encrypted."""
    key = load_ssh_private_key(private_file, None).public_key()
    return f"{key.public_bytes(Encoding.OpenSSH, PublicFormat.OpenSSH).decode()} {comment}\n"


def fingerprint(public: str) -> str:
    """Return the `SHA256:…` fingerprint of a public key line, as OpenSSH prints it. Raises ValueError if the line is not
    valid."""
    return HostKey.parse(public).fingerprint
