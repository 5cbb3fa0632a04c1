"""Makes passwords that people can write down, and encrypts data with one, so that openssl can decrypt it anywhere:

openssl enc -d -aes-256-cbc -pbkdf2

The format is that of openssl(1) enc: `Salted__`, eight bytes of salt, the encrypted data.
"""

from __future__ import annotations

import hashlib
import hmac
import secrets

from cryptography.hazmat.primitives.ciphers import Cipher
from cryptography.hazmat.primitives.ciphers.algorithms import AES
from cryptography.hazmat.primitives.ciphers.modes import CBC
from cryptography.hazmat.primitives.padding import PKCS7

__all__ = ["encrypted", "new_password"]

LETTERS = "abcdefghijkmnpqrstuvwxyz23456789"
"""32 of them, without those that look alike."""
GROUPS, LENGTH = 5, 5
MARK = b"Salted__"
ROUNDS = 10_000
"""The default of `openssl enc -pbkdf2`. The passwords made here have 125 bits, which need no more rounds."""


def new_password() -> str:
    """125 random bits: `k3mzp-…`."""
    return "-".join("".join(secrets.choice(LETTERS) for _ in range(LENGTH)) for _ in range(GROUPS))


def encrypted(data: bytes, password: str) -> bytes:
    """The same data and password give the same bytes, so that nothing has to be copied again."""
    salt = hmac.digest(password.encode(), data, "sha256")[:8]
    both = hashlib.pbkdf2_hmac("sha256", password.encode(), salt, ROUNDS, 48)
    padding, encryptor = PKCS7(128).padder(), Cipher(AES(both[:32]), CBC(both[32:])).encryptor()
    padded = padding.update(data) + padding.finalize()
    return MARK + salt + encryptor.update(padded) + encryptor.finalize()
