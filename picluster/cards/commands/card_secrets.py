"""Reads what goes onto a cluster's cards: the inventory, the SSH keys and the Wi-Fi passphrase."""

from __future__ import annotations

import re
import uuid
from dataclasses import field
from pathlib import Path

from picluster.cards.card import Card, KeyPair, build_card
from picluster.core.console.dialogue import ask_at_terminal, show_message
from picluster.core.frozen import frozen_dataclass
from picluster.core.model.inventory import Inventory, Node
from picluster.core.model.text_encoding import decode
from picluster.core.portable.host import WINDOWS
from picluster.core.portable.permissions import suggest_write_secret_command
from picluster.core.system.files import replace_file_without_backup
from picluster.errors import AccessError, ImageError
from picluster.inventory.commands.inventory_option import find_inventory
from picluster.inventory.commands.region_warnings import require_known_regions
from picluster.inventory.files import read_inventory
from picluster.inventory.value_reader import suggest_option
from picluster.provision.secrets import Secrets, open_secrets

LABEL = re.compile(
    r"\s*(?P<label>(?:wifi-sec\.|wpa[-_])?(?:psk|passphrase|password|key))\s*[=:]\s*(?P<rest>\S.*)", re.IGNORECASE
)
"""Keys before the passphrase in wpa_supplicant.conf, nmcli and hostapd.conf."""
QUOTES = ('""', "''", "``", "“”", "„“", "„”", "‘’", "«»", "””")


@frozen_dataclass
class StrayCharacters:
    """Characters that probably do not belong to the passphrase."""

    what: str
    """A description for messages, such as `quotes around it`."""
    without: str
    """The passphrase without these characters."""


def find_stray_characters(secret: str) -> StrayCharacters | None:
    """Detect a label, blanks or quotes around the Wi-Fi passphrase in a file's line. Return None if nothing looks
    wrong, or if no passphrase would be left.

    They may still be part of the passphrase, so the user is asked before they are removed. No text here contains it.
    """
    descriptions = []
    rest = secret
    if label := LABEL.fullmatch(rest):
        descriptions.append(f"{label['label']}= in front of it")
        rest = label["rest"]
    if rest != rest.strip():
        descriptions.append("a leading or trailing space")
        rest = rest.strip()
    if len(rest) > 2 and rest[0] + rest[-1] in QUOTES:
        descriptions.append("quotes around it")
        rest = rest[1:-1]
    return StrayCharacters(" and ".join(descriptions), rest) if descriptions and rest else None


@frozen_dataclass
class ClusterCards:
    """An inventory, with the secrets for its cards."""

    path: Path
    inventory: Inventory
    secrets: Secrets
    wifi_secret: str | None = field(repr=False)
    """The Wi-Fi passphrase, or None if new cards use no Wi-Fi or an open one."""

    @classmethod
    def load(cls, inventory_path: Path | None) -> ClusterCards:
        """Read the named or the default inventory, with its secrets and its Wi-Fi passphrase. Raises PiclusterError.

        If the passphrase seems to have stray characters, the user is asked, and its file may be rewritten.
        """
        path = find_inventory(inventory_path)
        inventory = read_inventory(path)
        secrets = open_secrets(path)
        require_known_regions(path)
        wifi = inventory.system.wifi
        secret_name = None if wifi is None else wifi.secret
        return cls(
            path, inventory, secrets, None if secret_name is None else read_wifi_passphrase(secrets.directory / secret_name)
        )

    def require_node(self, name: str) -> Node:
        """Return the inventory's node of that name. Raises ImageError if there is none."""
        node = self.inventory.node(name)
        if node is None:
            names = self.inventory.node_names
            raise ImageError(f"there is no node {name} in the inventory. {suggest_option(name, names)}")
        return node

    def make_card(self, node: Node) -> Card:
        """Return the settings and keys for a node's card. Raises ImageError if a key is missing.

        Each call gives a new instance ID, since cloud-init runs once for each ID.
        """
        host_key_path = self.secrets.host_key_path(node.name)
        return build_card(
            self.inventory,
            node,
            authorized_key=self._read_key(Path(f"{self.secrets.controller_key_path}.pub")).strip(),
            host_key=KeyPair(self._read_key(host_key_path), self._read_key(Path(f"{host_key_path}.pub")).strip()),
            wifi_secret=self.wifi_secret,
            instance_id=f"picluster-{uuid.uuid4()}",
        )

    def _read_key(self, path: Path) -> str:
        """Return the text of an SSH key file. Raises ImageError, which says how to create missing keys."""
        return _read_text(path, f"`picluster new {self.inventory.cluster}` creates missing keys")


def _read_text(path: Path, fix: str) -> str:
    """Return a file's text with Unix line ends. Raises ImageError with the advice `fix` if it cannot be read."""
    try:
        return decode(path.read_bytes(), str(path)).text.replace("\r\n", "\n")
    except OSError as error:
        raise ImageError(f"{path} cannot be read: {error.strerror}; {fix}") from error


def read_wifi_passphrase(path: Path) -> str:
    """Read a Wi-Fi passphrase from its file.

    If it has quotes, a label or blanks that are probably no part of it, ask the user, and remove them from the file too.
    They stay if the user says that they belong to it. Without a terminal they stay too, and a warning is printed.
    """
    text = _read_text(
        path,
        f"run this, type the passphrase, {'and save it' if WINDOWS else 'then press Enter and Ctrl-D'}: "
        f"{suggest_write_secret_command(path)}",
    )
    secret = "\n".join(line for line in text.splitlines() if line.strip())
    stray = find_stray_characters(secret)
    if stray is None:
        return secret
    try:
        answer = ask_at_terminal(f"{path}: the passphrase has {stray.what}. Is that intentional? [y/N] ", secret=False)
    except AccessError:
        show_message(f"{path}: the passphrase has {stray.what}, and is used as is. If that is a mistake, correct the file")
        return secret
    if answer.lower() in {"y", "yes"}:
        return secret
    try:
        replace_file_without_backup(path, f"{stray.without}\n".encode())
    except OSError as error:
        raise ImageError(f"{path} cannot be written: {error.strerror}; delete it manually") from error
    return stray.without
