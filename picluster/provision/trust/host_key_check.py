"""Decides whether the host key that a machine offers is the node's.

Three keys are accepted: the one that picluster made for the node's card beforehand, since no other machine can have it; a
key that is already known for the node; and a new key, after a person has confirmed its fingerprint. Any other key is
refused before the login, so that machine gets no password.

Unlike OpenSSH, the check also looks for other nodes with the same key. Two nodes with one host key usually mean a copied
card, or one machine at the address of another.
"""

from __future__ import annotations

from collections.abc import Mapping

from picluster.core.frozen import frozen_dataclass
from picluster.provision.trust.host_key import HostKey
from picluster.provision.trust.known_hosts import KnownHosts


@frozen_dataclass
class KnownKey:
    """The key is known for the node, or was made for its card."""


@frozen_dataclass
class NewKey:
    """Neither the node nor the key is known."""

    fingerprint: str


@frozen_dataclass
class ChangedKey:
    """The node is known with another key."""

    old: str
    """The fingerprint of the known key, of the same kind if there is one."""
    new: str


@frozen_dataclass
class SharedKey:
    """This is the key of other nodes."""

    fingerprint: str
    others: tuple[str, ...]


Judgement = KnownKey | NewKey | ChangedKey | SharedKey


def judge_host_key(known_hosts: KnownHosts, node: str, offered: HostKey, card_keys: Mapping[str, HostKey]) -> Judgement:
    """Decide whether an offered host key is the node's known key, another node's key, a changed key or a new one.
    `card_keys` are the keys that were made for cards, by node."""
    node_keys = known_hosts.keys_of(node)
    if offered in node_keys or card_keys.get(node) == offered:
        return KnownKey()
    card_nodes = tuple(name for name, key in card_keys.items() if key == offered)
    if other_nodes := tuple(dict.fromkeys((*known_hosts.names_of(offered), *card_nodes))):
        return SharedKey(offered.fingerprint, other_nodes)
    if node_keys:
        old = next((key for key in node_keys if key.kind == offered.kind), node_keys[0])
        return ChangedKey(old.fingerprint, offered.fingerprint)
    return NewKey(offered.fingerprint)


def list_node_key_types(known_hosts: KnownHosts, node: str, card_keys: Mapping[str, HostKey]) -> tuple[str, ...]:
    """Return the types of the host keys that are known for the node, the best first.

    A server has several keys and offers the type that the client prefers, so the client has to prefer these. OpenSSH does
    the same with `HostKeyAlgorithms`. `card_keys` has the host keys for the nodes' cards, by node name; that type comes
    after those in `known_hosts`.
    """
    card_key_types = (card_keys[node].kind,) if node in card_keys else ()
    return tuple(dict.fromkeys((*(key.kind for key in known_hosts.keys_of(node)), *card_key_types)))


def explain_refused_key(node: str, judgement: ChangedKey | SharedKey) -> str:
    """Return the message for a refused host key: why it is refused, the possible causes, and what to do about each."""
    return (
        _explain_changed_key(node, judgement) if isinstance(judgement, ChangedKey) else _explain_shared_key(node, judgement)
    )


def _explain_changed_key(node: str, changed: ChangedKey) -> str:
    """Return the message for a node that offers another host key than its known one."""
    return (
        f"the host key of {node} has changed, so no login was attempted\n"
        f"  known    {changed.old}\n"
        f"  offered  {changed.new}\n"
        f"If {node} was reflashed or has new host keys, make picluster forget the old key:\n"
        f"  picluster forget-host {node}\n"
        f"Otherwise another machine may be posing as it and could read what you send. Verify the key on {node} itself,\n"
        f"with a screen and a keyboard: ssh-keygen -lf /etc/ssh/ssh_host_ed25519_key.pub"
    )


def _explain_shared_key(node: str, shared: SharedKey) -> str:
    """Return the message for a node that offers the host key of other nodes."""
    others = " and ".join(shared.others)
    return (
        f"this is the host key of {others} ({shared.fingerprint}), so no login was attempted\n"
        f"The address of {node} may point to {others}: compare the addresses in the inventory with the router's list.\n"
        f"If one card is a clone of the other, log in at the clone's console and generate new keys:\n"
        f"  sudo sh -c 'rm /etc/ssh/ssh_host_* /etc/machine-id; ssh-keygen -A; systemd-machine-id-setup; reboot'"
    )
