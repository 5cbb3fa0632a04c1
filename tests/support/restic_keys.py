"""An empty repository of restic that opens at once.

`restic init` tunes scrypt so that each later command spends half a second of CPU on the password. This one differs only in
the cost that its key file names (restic's design document, "Keys, Encryption and MAC").
"""

import base64
import hashlib
import json
import os
from pathlib import Path

from cryptography.hazmat.primitives.ciphers import Cipher, algorithms, modes
from cryptography.hazmat.primitives.poly1305 import Poly1305

POLYNOMIAL = "25b468838dcb75"
"""An irreducible one for the chunker: the design document's."""


def make_repository(place: Path, password: str) -> None:
    for folder in ("data", "index", "keys", "locks", "snapshots"):
        (place / folder).mkdir(mode=0o700, parents=True)
    master, salt = os.urandom(64), os.urandom(64)
    keys = {"encrypt": _text(master[:32]), "mac": {"k": _text(master[32:48]), "r": _text(master[48:])}}
    sealed = _sealed(keys, hashlib.scrypt(password.encode(), salt=salt, n=128, r=1, p=1))
    key = json.dumps({"kdf": "scrypt", "N": 128, "r": 1, "p": 1, "salt": _text(salt), "data": _text(sealed)}).encode()
    (place / "keys" / hashlib.sha256(key).hexdigest()).write_bytes(key)
    configuration = {"version": 2, "id": os.urandom(32).hex(), "chunker_polynomial": POLYNOMIAL}
    (place / "config").write_bytes(_sealed(configuration, master))


def _sealed(document: object, key: bytes) -> bytes:
    """By AES-256 in counter mode, and Poly1305-AES."""
    nonce = os.urandom(16)
    hidden = Cipher(algorithms.AES(key[:32]), modes.CTR(nonce)).encryptor().update(json.dumps(document).encode())
    pad = Cipher(algorithms.AES(key[32:48]), modes.ECB()).encryptor().update(nonce)  # noqa: S305  of one block
    return nonce + hidden + Poly1305.generate_tag(key[48:] + pad, hidden)


def _text(data: bytes) -> str:
    return base64.b64encode(data).decode()
