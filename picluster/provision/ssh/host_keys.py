"""Verifies host keys by the cluster's own known_hosts file, for every connection.

The file is with the cluster's other secrets, and lists nodes by name. ~/.ssh/known_hosts is not used for nodes, since it
lists addresses, which change. It is used for jump hosts, which the user manages.

Threads share one `HostKeyVerifier`: the user is asked about one key at a time, and a decision counts for the next machine
with the same key. `wait_for_pending_keys` delays the question for a password until no new host key can appear, so that a
question about a key does not interrupt the typing.
"""

from __future__ import annotations

import threading
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager, suppress
from pathlib import Path

from picluster.core.model.text_encoding import decode
from picluster.core.system.files import replace_file
from picluster.errors import TrustError
from picluster.provision.trust.host_key import HostKey
from picluster.provision.trust.host_key_check import (
    ChangedKey,
    KnownKey,
    NewKey,
    SharedKey,
    explain_refused_key,
    judge_host_key,
    list_node_key_types,
)
from picluster.provision.trust.known_hosts import KnownHosts

Confirm = Callable[[str, str], bool]
"""Shows a node's name and the fingerprint of its key to the user; returns whether the user confirms it."""

UNSEEN_KEY_COMMENT = " made-for-its-card"
"""This comment ends the line of a key that only OpenSSH's client relies on. The card may never have been written."""
_FILE_IN_USE = threading.Lock()
"""Windows cannot replace a file while another thread reads it."""


class HostKeyVerifier:
    """Verifies the host keys of nodes, and stores the accepted ones.

    The file `known_hosts` may be missing. `pre_made` has the public keys that were made for cards, by node.
    """

    def __init__(self, known_hosts: Path, pre_made: Mapping[str, HostKey], confirm: Confirm) -> None:
        self.known_hosts = known_hosts
        self._card_keys = pre_made
        self._confirm = confirm
        self._lock = threading.Lock()
        self._pending_nodes: set[str] = set()
        """Nodes that are being connected, and whose keys are not known yet."""
        self._pending_changed = threading.Condition()
        self.questions = 0
        """The number of keys that the user was asked about."""

    def list_key_types(self, node: str) -> tuple[str, ...]:
        return list_node_key_types(self._read_known_hosts(), node, self._card_keys)

    def prepare_for_openssh(self, node: str) -> None:
        """Add the key made for the node's card to known_hosts, if the node has none there, so that OpenSSH's client accepts
        it. The file is also converted to plain UTF-8, since OpenSSH reads neither byte order marks nor UTF-16."""
        with self._lock, suppress(FileNotFoundError):
            content = self.known_hosts.read_bytes()
            if (text := decode(content, str(self.known_hosts), lenient=True).utf8_bytes) != content:
                replace_file(self.known_hosts, text)
        with self._lock:
            lines = self._read_lines()
            if node in self._card_keys and not KnownHosts.parse("\n".join(lines)).keys_of(node):
                self._write_file(
                    "".join(f"{line}\n" for line in (*lines, f"{node} {self._card_keys[node].text}{UNSEEN_KEY_COMMENT}"))
                )

    @contextmanager
    def track_connection(self, node: str) -> Iterator[None]:
        """Mark a node without a known host key as pending while the block connects to it, so that password prompts wait
        until its key is decided."""
        if not self._read_known_hosts().keys_of(node):
            with self._pending_changed:
                self._pending_nodes.add(node)
        try:
            yield
        finally:
            self._clear_pending(node)

    def wait_for_pending_keys(self) -> None:
        """Wait until each new node that is being connected has had its host key decided, or has failed."""
        with self._pending_changed:
            self._pending_changed.wait_for(lambda: not self._pending_nodes)

    def verify_key(self, node: str, offered: HostKey) -> None:
        """Accept the offered host key of a node, or raise TrustError if it is not the node's or the user rejects it.

        Waits for the user if the key is new.
        """
        self._accept_or_refuse(node, offered)
        self._clear_pending(node)

    def _clear_pending(self, node: str) -> None:
        with self._pending_changed:
            self._pending_nodes.discard(node)
            self._pending_changed.notify_all()

    def _accept_or_refuse(self, node: str, offered: HostKey) -> None:
        """Check an offered host key, ask the user if it is new, and store a node's first key. Raises TrustError if it has
        changed, is another node's, or is rejected."""
        known_hosts = self._read_known_hosts()
        if isinstance(judge_host_key(known_hosts, node, offered, self._card_keys), KnownKey):
            if not known_hosts.keys_of(node):
                self._add_key(node, offered)
            return
        with self._lock:
            match judge_host_key(self._read_known_hosts(), node, offered, self._card_keys):
                case ChangedKey() | SharedKey() as refused:
                    raise TrustError(explain_refused_key(node, refused))
                case NewKey(fingerprint):
                    self.questions += 1
                    if not self._confirm(node, fingerprint):
                        claim = f"{fingerprint} is the host key of {node}"
                        raise RefusedError(f"you have not confirmed that {claim}; nothing was sent to it")
                    self._add_key_locked(node, offered)

    def _read_known_hosts(self) -> KnownHosts:
        """Return the accepted host keys, without the cards' keys that were added only for OpenSSH's client."""
        return KnownHosts.parse("\n".join(line for line in self._read_lines() if not line.endswith(UNSEEN_KEY_COMMENT)))

    def _read_lines(self) -> list[str]:
        try:
            with _FILE_IN_USE:
                content = self.known_hosts.read_bytes()
        except FileNotFoundError:
            return []
        return decode(content, str(self.known_hosts), lenient=True).text.splitlines()

    def _add_key(self, node: str, key: HostKey) -> None:
        with self._lock:
            self._add_key_locked(node, key)

    def _add_key_locked(self, node: str, key: HostKey) -> None:
        """Add the node's key to the known_hosts file, in place of any line that was added only for OpenSSH's client. The
        caller holds the lock."""
        lines = (
            line for line in self._read_lines() if not (line.startswith(f"{node} ") and line.endswith(UNSEEN_KEY_COMMENT))
        )
        self._write_file(KnownHosts.parse("".join(f"{line}\n" for line in lines)).add(node, key).text)

    def _write_file(self, text: str) -> None:
        with _FILE_IN_USE:
            self.known_hosts.touch(mode=0o600)
            replace_file(self.known_hosts, text.encode("utf-8", errors="surrogateescape"))


class RefusedError(TrustError):
    """The user rejected the key: then no other address of the node is tried."""
