"""The SSH key of the nightly run.

It is derived from the controller's key, the cluster key, and the name and card of the node in charge. So each copy of the
secrets installs the same key, no node can compute it, and it is replaced whenever one of these changes.
"""

from __future__ import annotations

import base64
import hmac
import textwrap
from collections.abc import Callable
from dataclasses import field
from functools import partial
from pathlib import Path

from picluster.backup.secrets import read_host_keys
from picluster.core.frozen import frozen_dataclass
from picluster.core.model.inventory import Inventory
from picluster.core.model.nightly import Nightly
from picluster.provision.secrets import open_secrets

KIND = b"ssh-ed25519"
BLOCK_BYTES = 8


@frozen_dataclass
class NightlyLogin:
    private_key: bytes = field(repr=False)
    public_key: str
    host_keys: Callable[[str], str] = field(repr=False, hash=False, compare=False)
    """Returns a node's lines of known_hosts. It is called during the plan, since a first login may just have added some."""


def prepare_login(inventory_path: str, inventory: Inventory) -> NightlyLogin | None:
    if (settings := inventory.setting(Nightly)) is None:
        return None
    secrets = open_secrets(Path(inventory_path))
    controller_key = b"".join(secrets.controller_key_path.read_bytes().split())
    card_key = secrets.read_host_key(settings.node)  # `node replace` makes a new one
    node = f"{settings.node} {card_key.text if card_key else ''}"
    purpose = b" ".join((b"picluster nightly", node.encode(), *secrets.read_cluster_key().split()))
    return NightlyLogin(*format_key_pair(hmac.digest(controller_key, purpose, "sha256")), partial(read_host_keys, secrets))


def format_key_pair(seed: bytes) -> tuple[bytes, str]:
    """Return the private file and the public line of an Ed25519 key (PROTOCOL.key in OpenSSH's source).

    Libraries put a random check number into the file, so each plan would write it again.
    """
    from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey  # noqa: PLC0415  nodes lack it

    public = Ed25519PrivateKey.from_private_bytes(seed).public_key().public_bytes_raw()
    private = bytes(8) + _pack_strings(KIND, public, seed + public, b"")
    private += bytes(range(1, 1 + -len(private) % BLOCK_BYTES))
    public_blob = _pack_strings(KIND, public)
    header = b"openssh-key-v1\0" + _pack_strings(b"none", b"none", b"") + (1).to_bytes(4, "big")
    lines = textwrap.wrap(base64.b64encode(header + _pack_strings(public_blob, private)).decode(), 70)
    label = "OPENSSH PRIVATE KEY"
    text = "\n".join((f"-----BEGIN {label}-----", *lines, f"-----END {label}-----", ""))
    return text.encode(), f"{KIND.decode()} {base64.b64encode(public_blob).decode()}"


def _pack_strings(*strings: bytes) -> bytes:
    return b"".join(len(string).to_bytes(4, "big") + string for string in strings)
