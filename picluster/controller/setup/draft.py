"""A new inventory before it is written: the answers as users type them, and the text made from them.

Answers are kept as text. `picluster.inventory.load` checks them by reading the text that was made: it has all rules, and its
messages tell what is wrong and how to fix it. So the rules exist once, and only a valid inventory is written.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass

from picluster.core.model.inventory import DEFAULT_USER, MOST_VOTERS
from picluster.inventory.toml.editor import spelled
from picluster.inventory.value_reader import spelled_out

COMMENT_AT = 33
"""The column in which comments stand beside a value."""
USUAL_VOTERS = 5
"""For clusters with more nodes than may vote: five voters tolerate the loss of any two."""


@dataclass(frozen=True, slots=True)
class NewNode:
    name: str
    address: str = ""
    """Empty: found by mDNS."""
    witness: bool = False
    serial: str = ""
    remark: str = ""
    """One line for the comment beside the address."""

    @property
    def answer(self) -> str:
        """As it is typed: `pi1` or `pi1=192.168.1.21`."""
        return f"{self.name}={self.address}" if self.address else self.name


@dataclass(frozen=True, slots=True)
class NewAddress:
    name: str
    address: str
    remark: str = ""

    @property
    def answer(self) -> str:
        return f"{self.name}={self.address}"


@dataclass(frozen=True, slots=True)
class Draft:
    """The content of a new inventory. Empty values are left out."""

    cluster: str
    subnet: str = ""
    gateway: str = ""
    interface: str = ""
    """The interface of the floating addresses; empty: each Pi finds its own."""
    nodes: tuple[NewNode, ...] = ()
    addresses: tuple[NewAddress, ...] = ()
    user: str = DEFAULT_USER
    time_zone: str = ""
    voters: tuple[str, ...] = ()
    """Voters that the user asked for; empty: `best_voters` decides."""

    @property
    def members(self) -> tuple[NewNode, ...]:
        return tuple(node for node in self.nodes if not node.witness)

    @property
    def gateway_decides(self) -> bool:
        """A cluster of two Pis without a witness: the gateway breaks ties."""
        return len(self.nodes) == len(self.members) == 2 and not self.voters and bool(self.gateway)

    @property
    def best_voters(self) -> tuple[str, ...]:
        """The nodes that should vote; empty where all should. Witnesses always vote."""
        number = len(self.nodes)
        if self.voters or number <= 2 or (number % 2 and number <= MOST_VOTERS):
            return self.voters
        most = USUAL_VOTERS if number > MOST_VOTERS else number - 1
        witnesses = tuple(node.name for node in self.nodes if node.witness)
        chosen = {*witnesses, *[node.name for node in self.members][: max(0, most - len(witnesses))]}
        return tuple(node.name for node in self.nodes if node.name in chosen)


def named(answer: str) -> tuple[str, str]:
    """`NAME=VALUE` or `NAME`, as it was typed."""
    name, _, value = answer.partition("=")
    return name.strip(), value.strip()


def written(draft: Draft) -> str:
    """The text of the inventory, with comments."""
    sections = (
        _head(draft),
        _network(draft),
        _quorum(draft),
        _failover(draft),
        _addresses(draft),
        _rest(draft),
        _nodes(draft),
    )
    return "\n".join("\n".join(lines) + "\n" for lines in map(list, sections) if lines)


def _head(draft: Draft) -> Iterator[str]:
    yield "# Written by `picluster new`, and yours from now on: commands that change it keep your comments and their order."
    yield "# All keys: `picluster docs inventory`. What this means: `picluster check`. To make it so: `picluster up`"
    yield ""
    yield "[cluster]"
    yield _line("name", draft.cluster, "tells your clusters apart; lower-case letters, digits and hyphens")


def _network(draft: Draft) -> Iterator[str]:
    yield "[network]"
    if draft.subnet:
        yield _line("subnet", draft.subnet, "your home network: lets picluster detect mistyped addresses")
    if draft.gateway:
        yield _line("gateway", draft.gateway, "your router")
    if draft.interface:
        yield _line("interface", draft.interface, "where the Pis carry the floating address; a node may name its own")


def _quorum(draft: Draft) -> Iterator[str]:
    if draft.gateway_decides:
        yield "# Two Pis alone cannot tell a failed Pi from a cut cable: the gateway's answer decides. A third machine as"
        yield '# witness ([nodes.NAME] with role = "witness") is safer; then delete this section.'
        yield "[quorum]"
        yield _line("two_node", "gateway")
    elif draft.best_voters:
        yield "# An odd number: one more voter tolerates no more failures. Choose nodes on different power supplies."
        yield "[quorum]"
        yield f"voters = [{', '.join(map(spelled, draft.best_voters))}]"


def _failover(draft: Draft) -> Iterator[str]:
    wireless = draft.interface.startswith("wl")
    yield "[failover]"
    if wireless:
        yield _line("preset", "wifi", 'Wi-Fi stalls for hundreds of milliseconds; with cables write "wired"')
    else:
        yield _line(
            "preset", "wired", 'for one switch and cables; on Wi-Fi write "wifi". `picluster tune` measures what fits'
        )


def _addresses(draft: Draft) -> Iterator[str]:
    for number, floating in enumerate(draft.addresses):
        if number == 0:
            yield "# A floating address is held by one node at a time. Point your clients, DNS or your router's"
            yield "# port forwarding at it. Your router's DHCP must never assign it: check there, picluster cannot."
        else:
            yield ""
        yield f"[{spelled_out(('addresses', floating.name))}]"
        yield _line("address", floating.address, floating.remark)


def _rest(draft: Draft) -> Iterator[str]:
    yield "# How picluster logs in on the Pis, by SSH."
    yield "[access]"
    yield _line("user", draft.user, "the login on the cards; a node may have its own `user`")
    yield ""
    yield "# Settings of every node's system. A missing key leaves a setting unchanged."
    yield "[system]"
    if draft.time_zone:
        yield _line("time_zone", draft.time_zone)
    else:
        yield '# time_zone = "Europe/London"'
    yield '# locale = "en_GB.UTF-8"'
    yield '# wifi_country = "GB"'
    yield '# packages = ["htop", "tmux"]'


def _nodes(draft: Draft) -> Iterator[str]:
    everybody = "" if draft.gateway_decides or draft.best_voters else " All of them vote."
    yield f"# The nodes. An empty section is enough: mDNS finds the Pi of that name, whatever address it has.{everybody}"
    for number, node in enumerate(draft.nodes):
        if number:
            yield ""
        yield f"[{spelled_out(('nodes', node.name))}]"
        if node.witness:
            yield _line("role", "witness", "votes, never holds an address")
        if node.address:
            yield _line("address", node.address, node.remark)
        if node.serial:
            yield _line("serial", node.serial, "its board: the agent refuses to run under this name on another")


def _line(key: str, value: str, remark: str = "") -> str:
    setting = f"{key} = {spelled(value)}"
    return f"{setting:<{COMMENT_AT - 1}} # {remark}" if remark else setting


# ── what is proposed ────────────────────────────────────────────────────────────────────────────────────────────────────
