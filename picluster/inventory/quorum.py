"""The section `[quorum]`: the nodes that vote. A majority of the voters decides, so their number should be odd: four voters
tolerate no more failures than three. But voters are added and removed one at a time, each in a new epoch, so between two odd
numbers there is an even one. It is accepted from the second epoch on, if the voters are listed.

Of two voters, both are needed for a majority. A witness as the third is the safe solution; without one, `two_node =
"gateway"` lets the gateway's answer to ARP break the tie, with the limits that docs/reference/inventory.md names.
"""

from __future__ import annotations

from collections.abc import Mapping

from picluster.core.model.inventory import MOST_VOTERS, Node, Role
from picluster.inventory.network import Network
from picluster.inventory.value_reader import Table, quoted, suggestion

TIE_BREAKERS = ("gateway",)
FIRST_EPOCH = 1


def read_quorum(section: Table, nodes: Mapping[str, Node], network: Network, epoch: int) -> tuple[tuple[str, ...], bool]:
    """The voters in the order of the file, and whether the gateway breaks a tie between two."""
    mistakes_before = len(section.findings.mistakes)
    named = section.names("voters")
    voters = tuple(nodes) if named is None else named
    gateway_decides = "two_node" in section and section.choice("two_node", TIE_BREAKERS, TIE_BREAKERS[0]) == "gateway"
    if not nodes or len(section.findings.mistakes) > mistakes_before:
        return voters, gateway_decides
    _check_voters(section, voters, nodes)
    if gateway_decides:
        _check_two_node(section, voters, nodes, network)
    else:
        on_the_way = named is not None and epoch > FIRST_EPOCH
        _check_number(section, voters, by_default=named is None, on_the_way=on_the_way)
    return voters, gateway_decides


def _check_voters(section: Table, voters: tuple[str, ...], nodes: Mapping[str, Node]) -> None:
    for name in voters:
        if name not in nodes:
            section.add("voters", f"{quoted(name)} names no node", suggestion(name, tuple(nodes)))
    for name, node in nodes.items():
        if voters and node.role is Role.WITNESS and name not in voters:
            section.add(
                "voters", f"the witness {name} is not a voter, so it has no effect", f"Add {name}, or delete [nodes.{name}]"
            )


def _check_number(section: Table, voters: tuple[str, ...], *, by_default: bool, on_the_way: bool) -> None:
    number = len(voters)
    source = "every node votes if voters is missing, and " if by_default else ""
    example = ", ".join(quoted(name) for name in voters[: min(number - 1, 5) | 1])
    if not voters:
        section.add("voters", "there are no voters", "Name three or five nodes; or delete the key: then all nodes vote")
    elif number > MOST_VOTERS:
        problem = f"{source}{number} voters are too many: each renewal waits for a majority of them"
        section.add("voters", problem, f"Name {MOST_VOTERS} at most, such as voters = [{example}]")
    elif on_the_way:
        return
    elif number == 2:
        problem = f"{source}two voters have no majority if one of them fails"
        fix = 'Add a witness ([nodes.NAME] with role = "witness") as the third, or write two_node = "gateway"'
        section.add("voters", problem, fix)
    elif number % 2 == 0:
        problem = f"{source}{number} voters tolerate no more failures than {number - 1}"
        section.add("voters", problem, f"Name an odd number, such as voters = [{example}], or add a witness")


def _check_two_node(section: Table, voters: tuple[str, ...], nodes: Mapping[str, Node], network: Network) -> None:
    if len(voters) != 2:
        problem = f"it needs exactly two voters, but there are {len(voters)}"
        section.add("two_node", problem, "Delete it, or name two voters")
        return
    witnesses = [name for name in voters if name in nodes and nodes[name].role is Role.WITNESS]
    if witnesses:
        problem = f"{witnesses[0]} is a witness, so only one candidate is left, and there is no tie"
        section.add("two_node", problem, "Delete two_node, and let both Pis and the witness vote")
    if not network.names_gateway:
        section.add(
            "two_node", "there is no gateway to break the tie", 'Add a line such as gateway = "192.168.1.1" to [network]'
        )
    for name in voters:
        if name in nodes and network.gateway is not None and nodes[name].address == network.gateway:
            problem = f"the gateway {network.gateway} is the voter {name}, which cannot break its own tie"
            section.add("two_node", problem, "Name another machine as network.gateway, or add a witness as third voter")
