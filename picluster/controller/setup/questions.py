"""The questions for a new cluster, the check of each answer, and the answers that are proposed from the local network.

An answer is checked by loading the inventory made from it: only mistakes at the question's own keys count, since later
questions can fix the others.
"""

from __future__ import annotations

import ipaddress
import re
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from dataclasses import replace
from typing import TypeVar

from picluster.controller.setup.draft import Draft, NewAddress, NewNode, render_inventory, split_name_and_value
from picluster.core.frozen import frozen_dataclass
from picluster.core.model.local_network import Uplink, suggest_floating_addresses
from picluster.discovery.scan.hosts import DEFAULT_NAMES, Affiliation, Host, find_affiliation, is_pi
from picluster.errors import InventoryError, Mistake
from picluster.inventory.regions import validate_regions

Item = TypeVar("Item", NewNode, NewAddress)

FLOATING_NAME = "web"
NUMBER = re.compile(r"(\d{1,3})(?: *(?:pis?|nodes?))?", re.IGNORECASE)
SEPARATORS = re.compile(r"[\s,;&+]+")
AND = "and"


@frozen_dataclass
class SetupQuestion:
    """One question of `picluster new`."""

    flag: str
    """The option that answers the question as well."""
    words: str
    """The prompt that the user sees."""
    keys: tuple[str, ...]
    """Keys of the inventory whose mistakes belong to this question."""
    proposal: Callable[[Draft], str]
    """The answer that Enter means; empty where nothing can be proposed."""
    answered: Callable[[Draft, str], Draft]
    """Returns the draft with an answer applied."""
    needed: bool = False
    """Whether the inventory is useless without an answer."""
    due: Callable[[Draft], bool] = lambda _: True
    """Returns whether the question applies to a draft."""


def list_open_questions(given_flags: Iterable[str], draft: Draft) -> tuple[SetupQuestion, ...]:
    """Return the questions that apply to the draft, and that no option has answered.

    `given_flags` are the names of the options on the command line, whose questions are left out.
    """
    flags = set(given_flags)
    return tuple(question for question in QUESTIONS if question.flag not in flags and question.due(draft))


def list_answer_problems(question: SetupQuestion, draft: Draft, time_zones: Collection[str]) -> tuple[str, ...]:
    """Return a sentence with its fix for each mistake in the draft that belongs to this question. `time_zones` are the valid
    names of zones."""
    try:
        mistakes: Sequence[Mistake] = validate_regions(render_inventory(draft), draft.cluster, time_zones)
    except InventoryError as error:
        mistakes = error.mistakes
    return tuple(
        f"{mistake.wrong}. {mistake.fix}."
        for mistake in mistakes
        if not mistake.key or mistake.key.startswith(question.keys)
    )


def parse_node_answer(answer: str) -> NewNode:
    """Parse `pi1` or `pi1=192.168.1.21` as a node."""
    return NewNode(*split_name_and_value(answer))


def parse_address_answer(answer: str) -> NewAddress:
    """Parse `web=192.168.1.200` as a floating address. An address alone gets the name `web`."""
    name, address = split_name_and_value(answer)
    return NewAddress(name, address) if address else NewAddress(FLOATING_NAME, name)


def fit_nodes_to_count(discovered: Sequence[NewNode], count: int) -> list[NewNode]:
    """Return exactly `count` nodes: first the discovered ones, then numbered names for cards that are still to be
    written."""
    extra = (
        node
        for node in make_numbered_nodes(count + len(discovered))
        if node.name not in {other.name for other in discovered}
    )
    return [*discovered, *extra][:count]


def make_numbered_nodes(count: int) -> list[NewNode]:
    """Return `count` nodes with the names pi1, pi2 and so on."""
    return [NewNode(f"pi{index}") for index in range(1, count + 1)]


def replace_members(draft: Draft, members: Sequence[NewNode]) -> Draft:
    """Return the draft with these members instead of its own. Its witnesses stay."""
    return replace(draft, nodes=(*members, *(node for node in draft.nodes if node.witness)))


def replace_witnesses(draft: Draft, witnesses: Sequence[NewNode]) -> Draft:
    """Return the draft with these nodes as its witnesses. Its members stay."""
    return replace(draft, nodes=(*draft.members, *(replace(node, witness=True) for node in witnesses)))


def _parse_entries(line: str, proposed: Sequence[Item], parse: Callable[[str], Item]) -> tuple[Item, ...]:
    """Parse the nodes or addresses in a typed line. One that was proposed keeps its other values, such as the serial
    number."""
    proposed_by_answer = {entry.answer: entry for entry in proposed}
    return tuple(proposed_by_answer.get(answer) or parse(answer) for answer in _split_answer_line(line))


def _split_answer_line(line: str) -> Iterator[str]:
    """Yield the entries of a typed line, each as `pi1` or `pi1=192.168.1.21`.

    The line may read `pi1 and pi2`, `pi1, pi2`, `pi1 = 192.168.1.21` or `pi1 192.168.1.21`.
    """
    name = ""
    for word in SEPARATORS.split(re.sub(r"\s*=\s*", "=", line.strip())):
        if word.lower() in ("", AND):
            continue
        if name and "=" not in name and _is_ip_address(word):
            yield f"{name}={word}"
            name = ""
            continue
        if name:
            yield name
        name = word
    if name:
        yield name


def _is_ip_address(word: str) -> bool:
    """Return whether the word is an IPv4 or IPv6 address without a prefix length."""
    try:
        ipaddress.ip_address(word)
    except ValueError:
        return False
    return True


def _parse_members(line: str, proposed: Sequence[NewNode]) -> Sequence[NewNode]:
    """Return the nodes that the typed line names or, if it is a number, that many nodes."""
    number = NUMBER.fullmatch(line.strip())
    return fit_nodes_to_count(proposed, int(number[1])) if number else _parse_entries(line, proposed, parse_node_answer)


def _format_answers(entries: Iterable[Item]) -> str:
    """Return the nodes or addresses in one line, as a user would type them."""
    return " ".join(entry.answer for entry in entries)


QUESTIONS = (
    SetupQuestion(
        "--subnet",
        "Your home network, such as 192.168.1.0/24",
        ("network.subnet",),
        lambda draft: draft.subnet,
        lambda draft, line: replace(draft, subnet=line),
    ),
    SetupQuestion(
        "--gateway",
        "Your router, such as 192.168.1.1",
        ("network.gateway",),
        lambda draft: draft.gateway,
        lambda draft, line: replace(draft, gateway=line),
    ),
    SetupQuestion(
        "--node",
        "The Pis: a number, such as 3, or names, with optional addresses: pi1=192.168.1.21",
        ("nodes",),
        lambda draft: _format_answers(draft.members),
        lambda draft, line: replace_members(draft, _parse_members(line, draft.members)),
        needed=True,
    ),
    SetupQuestion(
        "--witness",
        "A third machine that only votes, such as nas=192.168.1.5 (Enter: none, your router breaks the tie)",
        ("nodes", "quorum"),
        lambda _: "",
        lambda draft, line: replace_witnesses(draft, _parse_entries(line, (), parse_node_answer)),
        due=lambda draft: len(draft.nodes) == len(draft.members) == 2 and not draft.voters,
    ),
    SetupQuestion(
        "--address",
        "The floating address, an unused IP address for sites such as https://photos.home",
        ("addresses",),
        lambda draft: _format_answers(draft.addresses),
        lambda draft, line: replace(draft, addresses=_parse_entries(line, draft.addresses, parse_address_answer)),
        needed=True,
    ),
    SetupQuestion(
        "--user",
        "The user name for logging in to the Pis",
        ("access",),
        lambda draft: draft.user,
        lambda draft, line: replace(draft, user=line),
    ),
    SetupQuestion(
        "--time-zone",
        "The time zone of the Pis",
        ("system",),
        lambda draft: draft.time_zone,
        lambda draft, line: replace(draft, time_zone=line),
    ),
)


DEFAULT_NODE_COUNT = 3
"""Nodes that are proposed where no Pi was found: the smallest cluster that tolerates the loss of any node."""
MAX_SCANS = 6
CANDIDATES = 12
"""The number of addresses that are tried for a floating one."""
UNNAMED = (*DEFAULT_NAMES, "localhost", "")
"""Host names that identify no machine: the image's default, and avahi's numbered variants of it, which can change with every
boot."""


def select_fresh_pis(hosts: Iterable[Host]) -> tuple[Host, ...]:
    """Return the hosts that are Pis and belong to no cluster yet."""
    return tuple(host for host in hosts if is_pi(host) and find_affiliation(host, "") is Affiliation.FRESH)


def scan_until_stable(scan: Callable[[], tuple[Host, ...]]) -> tuple[Host, ...]:
    """Repeat the scan until two agree, at most six times, and return the hosts of the one with most new Pis.

    New Pis all have one name, and mDNS shows each only when it has found a free one (RFC 6762 section 9). So while there are
    too few for a cluster, or one name has several addresses, more may appear. A Pi that has just changed its name may have
    announced only its IPv6 address so far.
    """
    best = scan()
    for _ in range(MAX_SCANS - 1):
        hosts = scan()
        pis = select_fresh_pis(hosts)
        count_before = len(select_fresh_pis(best))
        best = max(hosts, best, key=lambda scanned: (len(select_fresh_pis(scanned)), -_count_without_ipv4(scanned)))
        is_shared = any(pi.name in UNNAMED and sum("." in address for address in pi.addresses) > 1 for pi in pis)
        if (
            len(pis) == count_before
            and not 0 < len(pis) < DEFAULT_NODE_COUNT
            and not is_shared
            and not _count_without_ipv4(best)
        ):
            break
    return best


def _count_without_ipv4(hosts: Sequence[Host]) -> int:
    """Count the new Pis of which only an IPv6 address is known."""
    return sum(":" in pi.address for pi in select_fresh_pis(hosts))


def propose_nodes(pis: Sequence[Host]) -> tuple[NewNode, ...]:
    """Return a node for each Pi. A Pi with a unique host name is found by it; any other gets a new name, and is found by
    its MAC. Its present address may be the router's to change, and is only the last resort."""
    names = [host.name for host in pis]
    unique_names = {name for name in names if name not in UNNAMED and names.count(name) == 1}
    free_names = (name for number in range(1, 1_000) if (name := f"pi{number}") not in unique_names)
    nodes = []
    for host in sorted(pis, key=_address_sort_key):
        if host.name in unique_names:
            nodes.append(NewNode(host.name, serial=host.serial))
        elif host.mac:
            remark = f"identifies it until it is renamed; seen at {host.address}"
            nodes.append(NewNode(next(free_names), serial=host.serial, remark=remark, mac=host.mac))
        else:
            remark = "nothing else identifies it: reserve this address in your router"
            nodes.append(NewNode(next(free_names), host.address, serial=host.serial, remark=remark))
    return tuple(nodes)


def _address_sort_key(host: Host) -> tuple[bool, int]:
    """Return a key that sorts hosts numerically by IP address, and those without one last."""
    return not host.address, int(ipaddress.ip_address(host.address)) if host.address else 0


def list_address_candidates(draft: Draft, uplink: Uplink | None, hosts: Iterable[Host]) -> tuple[ipaddress.IPv4Address, ...]:
    """Return candidates for the floating address, the best first, without those that are known to be in use; none if the
    draft's subnet is not known."""
    taken = {address for host in hosts for address in host.addresses}
    taken |= {draft.gateway, *(node.address for node in draft.nodes)}
    if uplink is not None:
        taken |= {str(uplink.address.ip), str(uplink.gateway)}
    return suggest_floating_addresses(draft.subnet, tuple(taken), CANDIDATES)


def replace_floating_address(draft: Draft, address: ipaddress.IPv4Address, remark: str) -> Draft:
    """Return the draft with this as its only floating address, named `web`.

    `remark` is the comment that the address gets in the inventory.
    """
    return replace(draft, addresses=(NewAddress(FLOATING_NAME, str(address), remark),))


def propose_draft(cluster: str, uplink: Uplink | None, hosts: Sequence[Host], time_zone: str) -> Draft:
    """Return a draft with this machine's network and the new Pis among `hosts`, or else pi1 to pi3.

    It has no floating address yet, and no network without `uplink`. With `uplink`, a node's IPv6 address is replaced by a
    remark that asks for the IPv4 one. `cluster` is the new cluster's name.
    """
    nodes = propose_nodes(select_fresh_pis(hosts)) or tuple(
        NewNode(f"pi{number}") for number in range(1, DEFAULT_NODE_COUNT + 1)
    )
    draft = Draft(cluster, nodes=nodes, time_zone=time_zone)
    if uplink is None:
        return draft
    ipv6_remark = "add its IPv4 address here; it was seen only at"
    nodes = tuple(
        replace(node, address="", remark=f"{ipv6_remark} {node.address}") if ":" in node.address else node for node in nodes
    )
    return replace(draft, nodes=nodes, subnet=str(uplink.address.network), gateway=str(uplink.gateway))
