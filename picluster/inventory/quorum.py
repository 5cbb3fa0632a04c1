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
from picluster.inventory.value_reader import Table, quote_value, suggest_option

TIE_BREAKERS = ("gateway",)
FIRST_EPOCH = 1


def read_quorum(section: Table, nodes: Mapping[str, Node], network: Network, epoch: int) -> tuple[tuple[str, ...], bool]:
    """Read `[quorum]`, and record its mistakes. Return the voters in the order of the file (by default all nodes), and
    whether the gateway breaks a tie. After the first `epoch`, an explicit list may have an even number of voters."""
    mistakes_before = len(section.findings.mistakes)
    listed_voters = section.read_names("voters")
    voters = tuple(nodes) if listed_voters is None else listed_voters
    gateway_decides = "two_node" in section and section.read_choice("two_node", TIE_BREAKERS, TIE_BREAKERS[0]) == "gateway"
    if not nodes or len(section.findings.mistakes) > mistakes_before:
        return voters, gateway_decides
    _check_voters(section, voters, nodes)
    if gateway_decides:
        _check_two_node(section, voters, nodes, network)
    else:
        may_be_even = listed_voters is not None and epoch > FIRST_EPOCH
        _check_voter_count(section, voters, by_default=listed_voters is None, may_be_even=may_be_even)
    return voters, gateway_decides


def _check_voters(section: Table, voters: tuple[str, ...], nodes: Mapping[str, Node]) -> None:
    """Record a mistake for each voter that is no node, and for each witness that does not vote. Nothing is recorded if
    `voters` is empty."""
    for name in voters:
        if name not in nodes:
            section.add("voters", f"{quote_value(name)} is not a node", suggest_option(name, tuple(nodes)))
    for name, node in nodes.items():
        if voters and node.role is Role.WITNESS and name not in voters:
            section.add(
                "voters", f"the witness {name} is not a voter, so it has no effect", f"Add {name}, or delete [nodes.{name}]"
            )


def _check_voter_count(section: Table, voters: tuple[str, ...], *, by_default: bool, may_be_even: bool) -> None:
    """Record a mistake if there are no voters, too many, or an even number unless `may_be_even`.

    `by_default` says that the key is missing, so that every node votes.
    """
    count = len(voters)
    preface = "every node votes if `voters` is not set, and " if by_default else ""
    example = ", ".join(quote_value(name) for name in voters[: min(count - 1, 5) | 1])
    if not voters:
        section.add("voters", "there are no voters", "List three or five nodes, or delete the key to let all nodes vote")
    elif count > MOST_VOTERS:
        problem = f"{preface}{count} voters is too many: each renewal waits for a majority of them"
        section.add("voters", problem, f"List at most {MOST_VOTERS}, such as voters = [{example}]")
    elif may_be_even:
        return
    elif count == 2:
        problem = f"{preface}two voters have no majority if one of them fails"
        fix = 'Add a witness ([nodes.NAME] with role = "witness") as the third, or set two_node = "gateway"'
        section.add("voters", problem, fix)
    elif count % 2 == 0:
        problem = f"{preface}{count} voters tolerate no more failures than {count - 1}"
        section.add("voters", problem, f"List an odd number, such as voters = [{example}], or add a witness")


def _check_two_node(section: Table, voters: tuple[str, ...], nodes: Mapping[str, Node], network: Network) -> None:
    """Record mistakes unless `two_node` can work: two voters, neither a witness, and a gateway that is neither of them."""
    if len(voters) != 2:
        problem = f"it needs exactly two voters, but there are {len(voters)}"
        section.add("two_node", problem, "Delete it, or list two voters")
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
            section.add("two_node", problem, "Set another machine as network.gateway, or add a witness as a third voter")
