"""The text of a known_hosts file as a value (man 8 sshd, "SSH_KNOWN_HOSTS FILE FORMAT"): `NAME[,NAME…] KIND BASE64
[COMMENT]`.

OpenSSH reads the same file (`picluster ssh`), and people may edit it. So lines that this module does not parse (comments,
hashed names, markers such as `@revoked`, patterns, unknown kinds of keys) stay unchanged, and make no key known. Names are
compared as a whole: `pi3`, or `[192.168.1.23]:2222` as OpenSSH writes a port that is not 22.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from dataclasses import replace

from picluster.core.frozen import frozen_dataclass
from picluster.provision.trust.host_key import HostKey

NOT_A_NAME = re.compile(r"[#@|*?!]")
"""Characters of comments, markers, hashed names and patterns."""


@frozen_dataclass
class _Entry:
    names: tuple[str, ...]
    key: HostKey


def _parse_entry(line: str) -> _Entry | None:
    """Return the names and the key on a line of known_hosts, or None if it is not a plain entry."""
    names, _, rest = line.strip().partition(" ")
    if not names or NOT_A_NAME.search(names):
        return None
    try:
        return _Entry(tuple(names.split(",")), HostKey.parse(rest))
    except ValueError:
        return None


@frozen_dataclass
class KnownHosts:
    """The known keys. Immutable: each change returns a new value."""

    lines: tuple[str, ...] = ()
    line_end: str = "\n"

    @classmethod
    def parse(cls, text: str) -> KnownHosts:
        return cls(tuple(text.splitlines()), "\r\n" if "\r\n" in text else "\n")

    @property
    def text(self) -> str:
        return "".join(f"{line}{self.line_end}" for line in self.lines)

    def keys_of(self, name: str) -> tuple[HostKey, ...]:
        """Return the keys that are known for a node, in the order of their lines."""
        return tuple(entry.key for entry in self._parse_entries() if name in entry.names)

    def names_of(self, key: HostKey) -> tuple[str, ...]:
        return tuple(dict.fromkeys(name for entry in self._parse_entries() if entry.key == key for name in entry.names))

    def add(self, name: str, key: HostKey) -> KnownHosts:
        """Return a copy that has this key for the node. Nothing changes if the key is known already."""
        return self if key in self.keys_of(name) else replace(self, lines=(*self.lines, f"{name} {key.text}"))

    def replace(self, name: str, key: HostKey) -> KnownHosts:
        """Return a copy in which this is the node's only key."""
        return self.forget(name).add(name, key)

    def forget(self, name: str) -> KnownHosts:
        """Return a copy without any key of the node. Other names on its lines keep their keys."""
        return replace(
            self, lines=tuple(remaining_line for line in self.lines for remaining_line in _remove_name(line, name))
        )

    def _parse_entries(self) -> Iterator[_Entry]:
        """Yield the names and the key of each line that can be parsed."""
        return (entry for line in self.lines if (entry := _parse_entry(line)) is not None)


def _remove_name(line: str, name: str) -> Iterator[str]:
    """Yield the known_hosts line without this host name, or nothing if it was the line's only name."""
    entry = _parse_entry(line)
    if entry is None or name not in entry.names:
        yield line
    elif others := [other for other in entry.names if other != name]:
        yield f"{','.join(others)} {line.strip().partition(' ')[2]}"
