"""What paramiko asks about each host key: `HostKeyVerifier` for a node, the user's own known_hosts for a jump host."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path

import paramiko

from picluster.core.model.text_encoding import decode
from picluster.errors import TrustError
from picluster.provision.ssh.host_keys import HostKeyVerifier
from picluster.provision.trust.host_key import HostKey
from picluster.provision.trust.user_known_hosts import KeyMatch, list_known_key_types, match_host_key


def host_key_of(key: paramiko.PKey) -> HostKey:
    return HostKey(key.get_name(), key.asbytes())


class NodePolicy(paramiko.MissingHostKeyPolicy):
    """Verifies a node's host key by the cluster's known_hosts. paramiko calls it for every key, since it has no known hosts
    itself."""

    def __init__(self, trust: HostKeyVerifier, node: str) -> None:
        self._trust = trust
        self._node = node

    def missing_host_key(self, client: paramiko.SSHClient, hostname: str, key: paramiko.PKey) -> None:  # noqa: ARG002 (its signature)
        """Verify the key that the node offers, and ask the user if it is new. Raises TrustError if it is refused.

        `client` and `hostname` are ignored: the key is checked for this policy's node.
        """
        self._trust.verify_key(self._node, host_key_of(key))


class UserPolicy(paramiko.MissingHostKeyPolicy):
    """Verifies a jump host's key, which must be in the user's own known_hosts."""

    def __init__(self, jump_host: str, known_hosts_name: str, files: Sequence[Path]) -> None:
        """Read the known_hosts files. `known_hosts_name` is `HOST` or `[HOST]:PORT`."""
        self._jump_host = jump_host
        self._known_hosts_name = known_hosts_name
        self._files = " and ".join(_abbreviate_home(file) for file in files) or "any file"
        self._text = "\n".join(map(_read_text, files))

    @property
    def key_types(self) -> tuple[str, ...]:
        """The types of the host keys that are known for the jump host."""
        return list_known_key_types(self._text, self._known_hosts_name)

    def missing_host_key(self, client: paramiko.SSHClient, hostname: str, key: paramiko.PKey) -> None:  # noqa: ARG002 (its signature)
        """Accept the jump host's key if the user's known_hosts has it. Raises TrustError if it is unknown, changed or
        revoked.

        `client` and `hostname` are ignored: the key is checked for this policy's jump host.
        """
        offered = host_key_of(key)
        match match_host_key(self._text, self._known_hosts_name, offered):
            case KeyMatch.KNOWN:
                return
            case KeyMatch.CHANGED:
                problem = f"presents a different host key than the one in {self._files}; nothing was sent to it"
                raise TrustError(f"the jump host {self._jump_host} {problem}. For details, run: ssh {self._jump_host}")
            case KeyMatch.REVOKED:
                problem = f"presents a host key that is marked as revoked in {self._files}; nothing was sent to it"
                raise TrustError(f"the jump host {self._jump_host} {problem}. Ask its administrator for the new key")
        raise TrustError(
            f"the jump host {self._known_hosts_name} is not in {self._files} (it presents {offered.fingerprint}); "
            f"log in to it once with ssh and confirm its key"
        )


def _abbreviate_home(file: Path) -> str:
    return f"~/{file.relative_to(Path.home())}" if file.is_relative_to(Path.home()) else str(file)


def _read_text(file: Path) -> str:
    try:
        return decode(file.read_bytes(), str(file), lenient=True).text
    except OSError:
        return ""
