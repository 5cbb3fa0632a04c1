"""A new inventory before it is written: the answers as users type them, and the text made from them.

Answers are kept as text. `picluster.inventory.load` checks them by reading the text that was made: it has all rules, and its
messages tell what is wrong and how to fix it. So the rules exist once, and only a valid inventory is written.
"""

from __future__ import annotations

from collections.abc import Iterator

from picluster.core.frozen import frozen_dataclass
from picluster.core.model.inventory import DEFAULT_USER, MOST_VOTERS
from picluster.inventory.toml.editor import format_toml_value
from picluster.inventory.value_reader import format_key_path

COMMENT_COLUMN = 33
"""The column in which comments stand beside a value."""
USUAL_VOTERS = 5
"""The number of voters in a cluster with more nodes than may vote. Five tolerate the loss of any two."""


@frozen_dataclass
class NewNode:
    name: str
    address: str = ""
    """The node's IP address; empty if mDNS finds it."""
    witness: bool = False
    serial: str = ""
    remark: str = ""
    """One line for the comment beside the address."""
    mac: str = ""

    @property
    def answer(self) -> str:
        """The node as a user types it: `pi1` or `pi1=192.168.1.21`."""
        return f"{self.name}={self.address}" if self.address else self.name


@frozen_dataclass
class NewAddress:
    name: str
    address: str
    remark: str = ""

    @property
    def answer(self) -> str:
        """The floating address as a user types it: `web=192.168.1.200`."""
        return f"{self.name}={self.address}"


@frozen_dataclass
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
        """The nodes that are not witnesses."""
        return tuple(node for node in self.nodes if not node.witness)

    @property
    def gateway_decides(self) -> bool:
        """Whether the gateway breaks ties, as it does for two Pis without a witness or chosen voters."""
        return len(self.nodes) == len(self.members) == 2 and not self.voters and bool(self.gateway)

    @property
    def best_voters(self) -> tuple[str, ...]:
        """The voters that the user chose, or else an odd number of nodes; empty if all should vote. Witnesses always
        vote."""
        node_count = len(self.nodes)
        if self.voters or node_count <= 2 or (node_count % 2 and node_count <= MOST_VOTERS):
            return self.voters
        voter_count = USUAL_VOTERS if node_count > MOST_VOTERS else node_count - 1
        witnesses = tuple(node.name for node in self.nodes if node.witness)
        chosen = {*witnesses, *[node.name for node in self.members][: max(0, voter_count - len(witnesses))]}
        return tuple(node.name for node in self.nodes if node.name in chosen)


def split_name_and_value(answer: str) -> tuple[str, str]:
    """Split `NAME=VALUE` into its two stripped parts. The value of a bare `NAME` is empty."""
    name, _, value = answer.partition("=")
    return name.strip(), value.strip()


def render_inventory(draft: Draft) -> str:
    """Return the TOML text of the new inventory, with comments."""
    sections = (
        _render_header(draft),
        _render_network(draft),
        _render_quorum(draft),
        _render_failover(draft),
        _render_addresses(draft),
        _render_access_and_system(draft),
        _render_nodes(draft),
    )
    return "\n".join("\n".join(lines) + "\n" for lines in map(list, sections) if lines)


def _render_header(draft: Draft) -> Iterator[str]:
    """Yield the lines of the opening comment and of [cluster]."""
    yield "# Created by `picluster new`. Edit it freely: commands that change it preserve your comments and ordering."
    yield "# List all keys with `picluster docs inventory`, validate with `picluster check`, and apply with `picluster up`."
    yield ""
    yield "[cluster]"
    yield _render_setting("name", draft.cluster, "tells your clusters apart; lower-case letters, digits and hyphens")


def _render_network(draft: Draft) -> Iterator[str]:
    """Yield the lines of [network], with the subnet, gateway and interface that are known."""
    yield "[network]"
    if draft.subnet:
        yield _render_setting("subnet", draft.subnet, "your home network: lets picluster detect mistyped addresses")
    if draft.gateway:
        yield _render_setting("gateway", draft.gateway, "your router")
    if draft.interface:
        yield _render_setting("interface", draft.interface, "the interface for the floating address; a node may override it")


def _render_quorum(draft: Draft) -> Iterator[str]:
    """Yield the lines of [quorum], with the gateway as tie breaker or a list of voters; nothing if simply all nodes
    vote."""
    if draft.gateway_decides:
        yield "# Two Pis cannot tell a failed Pi from a cut cable, so the gateway breaks the tie. It is safer to add a"
        yield '# third machine ([nodes.NAME] with role = "witness") and delete this section.'
        yield "[quorum]"
        yield _render_setting("two_node", "gateway")
    elif draft.best_voters:
        yield "# Use an odd number of voters, on different power supplies. An even number tolerates no extra failure."
        yield "[quorum]"
        yield f"voters = [{', '.join(map(format_toml_value, draft.best_voters))}]"


def _render_failover(draft: Draft) -> Iterator[str]:
    """Yield the lines of [failover], with the preset "wifi" for a wireless interface and "wired" otherwise."""
    wireless = draft.interface.startswith("wl")
    yield "[failover]"
    if wireless:
        yield _render_setting("preset", "wifi", 'Wi-Fi stalls for hundreds of milliseconds; with cables write "wired"')
    else:
        yield _render_setting(
            "preset", "wired", 'for Ethernet on one switch; on Wi-Fi use "wifi". `picluster tune` suggests values'
        )


def _render_addresses(draft: Draft) -> Iterator[str]:
    """Yield the lines of a section for each floating address."""
    for number, floating in enumerate(draft.addresses):
        if number == 0:
            yield "# A floating address is held by one node at a time. Point your clients, DNS or your router's"
            yield "# port forwarding at it. Keep it outside your router's DHCP range; picluster cannot check this."
        else:
            yield ""
        yield f"[{format_key_path(('addresses', floating.name))}]"
        yield _render_setting("address", floating.address, floating.remark)


def _render_access_and_system(draft: Draft) -> Iterator[str]:
    """Yield the lines of [access] and [system], with the login user and the time zone."""
    yield "# How picluster logs in to the Pis over SSH."
    yield "[access]"
    yield _render_setting("user", draft.user, "the login on the cards; a node may have its own `user`")
    yield ""
    yield "# System settings for all nodes. A missing key leaves a setting unchanged."
    yield "[system]"
    if draft.time_zone:
        yield _render_setting("time_zone", draft.time_zone)
    else:
        yield '# time_zone = "Europe/London"'
    yield '# locale = "en_GB.UTF-8"'
    yield '# wifi_country = "GB"'
    yield '# packages = ["htop", "tmux"]'


def _render_nodes(draft: Draft) -> Iterator[str]:
    voting_note = "" if draft.gateway_decides or draft.best_voters else " All of them vote."
    yield f"# The nodes. An empty section is enough: mDNS finds the Pi by its name, at any address.{voting_note}"
    for number, node in enumerate(draft.nodes):
        if number:
            yield ""
        yield f"[{format_key_path(('nodes', node.name))}]"
        if node.witness:
            yield _render_setting("role", "witness", "votes, never holds an address")
        if node.address:
            yield _render_setting("address", node.address, node.remark)
        if node.mac:
            yield _render_setting("mac", node.mac, node.remark)
        if node.serial:
            yield _render_setting("serial", node.serial, "ties this node to one board: its agent will not run on another")


def _render_setting(key: str, value: str, remark: str = "") -> str:
    """Return the TOML line `key = "value"`, with the remark as an aligned comment."""
    setting = f"{key} = {format_toml_value(value)}"
    return f"{setting:<{COMMENT_COLUMN - 1}} # {remark}" if remark else setting
