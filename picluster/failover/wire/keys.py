"""The cluster's secret: one key, or two while the key is being changed.

A key is 32 random bytes. It is never a passphrase: an attacker who records datagrams can test guesses offline, and only a
random key of that length makes this hopeless. A key file is text, so that it can be copied by hand:

    # one or two lines of 64 hexadecimal digits; the first one seals, both are accepted
    5c0f…

To change the key of a running cluster without an interruption:

1. on every node, add the new key as the *second* line: all nodes accept it, none uses it yet;
2. on every node, swap the lines: all nodes still accept both, so the order of the nodes does not matter;
3. on every node, remove the old key, now the second line.

`picluster key --rotate` takes these steps in a file.
"""

from __future__ import annotations

import hashlib
import re
import secrets
from dataclasses import field

from picluster.core.frozen import frozen_dataclass
from picluster.errors import InventoryError, Mistake

KEY_BYTES = 32
KEY_ID_BYTES = 4
MOST_KEYS = 2
_HEX_DIGITS = re.compile("[0-9a-fA-F]{64}")


def key_id(key: bytes) -> bytes:
    """Return a public id of four bytes for a key. It comes from BLAKE2b keyed with the key and personalised for this use
    alone, so it reveals no more of the key than a seal does. It does show which datagrams share a key, and so when the key
    was changed."""
    return hashlib.blake2b(key=key, digest_size=KEY_ID_BYTES, person=b"picluster key id").digest()


@frozen_dataclass
class Keyring:
    """The keys that are valid now: the first one seals, all are accepted. Its `repr` has only the keys' ids."""

    keys: tuple[bytes, ...] = field(repr=False)

    def __post_init__(self) -> None:
        """Raise ValueError unless there are one or two different keys of the right length."""
        if not 1 <= len(self.keys) <= MOST_KEYS or any(len(key) != KEY_BYTES for key in self.keys):
            raise ValueError(f"a keyring must have one or {MOST_KEYS} keys of {KEY_BYTES} bytes")
        if len(set(self.ids)) != len(self.keys):
            raise ValueError("the two keys are identical")

    def __repr__(self) -> str:
        """Show the ids of the keys, and never the keys themselves."""
        return f"Keyring({', '.join(identifier.hex() for identifier in self.ids)})"

    @property
    def ids(self) -> tuple[bytes, ...]:
        return tuple(key_id(key) for key in self.keys)

    @classmethod
    def parse(cls, text: str, source: str = "key file") -> Keyring:
        """Parse the text of a key file. `source` is the file's name for errors.

        Raises `InventoryError` with all mistakes at once. None quotes the line, which may have most of a key."""
        numbered_lines = [(number, line.strip()) for number, line in enumerate(text.splitlines(), start=1)]
        key_lines = [(number, line) for number, line in numbered_lines if line and not line.startswith("#")]
        mistakes = [
            Mistake(
                source, number, "", "this is not a key", f"A key is {2 * KEY_BYTES} hexadecimal digits, on a line of its own"
            )
            for number, line in key_lines
            if not _HEX_DIGITS.fullmatch(line)
        ]
        if not 1 <= len(key_lines) <= MOST_KEYS:
            problem = "there is no key in it" if not key_lines else f"there are {len(key_lines)} keys in it"
            mistakes.append(Mistake(source, None, "", problem, "Keep one key, or two during a key rotation"))
        if mistakes:
            raise InventoryError(mistakes)
        keys = tuple(bytes.fromhex(line) for _, line in key_lines)
        if len(keys) != len({key_id(key) for key in keys}):
            duplicate_mistake = Mistake(
                source,
                key_lines[1][0],
                "",
                "the second key is the same as the first",
                "Create a new key, or remove the line",
            )
            raise InventoryError([duplicate_mistake])
        return cls(keys)

    @staticmethod
    def fresh() -> str:
        """Return the text of a new key file, with a key from the operating system's random source."""
        return f"# The cluster's secret. The same on every node, readable by nobody else.\n{secrets.token_hex(KEY_BYTES)}\n"
