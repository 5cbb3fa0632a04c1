"""The questions of a recipe for a service, what the inventory answers by itself, and the check of each answer."""

from __future__ import annotations

import ipaddress
import re
from collections.abc import Mapping, Sequence

from picluster.cards.card import TIME_ZONE
from picluster.core.frozen import frozen_dataclass
from picluster.core.model.inventory import Inventory, Role

FREE_ADDRESS = "free address"
ADDRESSES = "addresses"
NODE = "node"
NODES = "nodes"
ZONE = "time zone"
PASSWORD = "password"  # noqa: S105  a kind of question
HOST = "host"
WORD = "word"
RANGE = "range"
ADAPTER = "zigbee adapter"
STICKS = {
    "deconz": r"conbee",
    "ember": r"skyconnect|zbt-[12]|slzb-06m|slzb-07(?!p)|sonoff.*(?:plus_v2|mg2[14])",
    "zboss": r"zephyr",
    "zigate": r"zigate",
    "zstack": r"sonoff.*plus|cc2[56]\d\d|slzb-0[67]|electrolama|texas_instruments",
}
"""Zigbee2MQTT's types of adapters, each with what the names of such sticks contain. The first match counts."""
NAME = r"[A-Za-z0-9-]{1,63}(?:\.[A-Za-z0-9-]{1,63})*"
ANSWER_PATTERNS = {
    "domain": (re.compile(NAME.replace("A-Z", "")), "domain"),
    HOST: (re.compile(NAME), "host name or address"),
    WORD: (re.compile(r"[A-Za-z0-9._@-]+"), "name"),
    "serial port": (
        re.compile(rf"/dev/serial/by-id/[A-Za-z0-9.,:_+-]+|tcp://{NAME}:\d{{1,5}}"),
        "path under /dev/serial/by-id or a tcp://ADDRESS:PORT",
    ),
    ADAPTER: (re.compile("|".join((*STICKS, "ezsp", "zoh"))), "type of Zigbee adapter"),
    RANGE: (re.compile(r"[\d.]{7,15}-[\d.]{7,15}"), "range of addresses (FIRST-LAST)"),
    ZONE: (TIME_ZONE, "time zone"),
}
"""The kinds of answers that are one word, each with its pattern and its noun for messages."""
KINDS = (FREE_ADDRESS, ADDRESSES, NODE, NODES, PASSWORD, *ANSWER_PATTERNS)


@frozen_dataclass
class RecipeQuestion:
    name: str
    words: str
    """The text of the question."""
    kind: str
    proposal: str = ""
    """The default answer; empty if the default is looked up, as a free address is."""
    service: str = ""
    """If the inventory has this service, nobody is asked: a host is the service's address, others are as proposed."""
    secret: str = ""
    """The file among the cluster's secrets that keeps a password."""
    when: str = ""
    """A condition such as `stick=tcp://`: the question is asked only if the earlier answer `stick` begins so. Otherwise the
    lines that use it are left out."""

    def is_applicable(self, answers: Mapping[str, str]) -> bool:
        """Return whether the question has to be asked, because the earlier answers meet its condition `when`, or it has
        none."""
        name, _, beginning = self.when.partition("=")
        return answers.get(name, "").startswith(beginning)

    def find_answer_problem(self, answer: str, nodes: Sequence[str] = ()) -> str:
        """Return what is wrong with the answer, or "" if it is valid. `nodes` are those that may be chosen."""
        entries = answer.replace(",", " ").split()
        if not (answer if self.kind == PASSWORD else entries):
            return "an answer is required"
        if self.kind == PASSWORD:
            return "" if answer.isprintable() else "a password must be one line without control characters"
        if self.kind in (NODE, NODES):
            if self.kind == NODE and len(entries) > 1:
                return "one node is needed"
            invalid_entry = next((entry for entry in entries if entry not in nodes), None)
            return "" if invalid_entry is None else f"{invalid_entry!r} is not one of {', '.join(nodes)}"
        if self.kind in ANSWER_PATTERNS:
            pattern, noun = ANSWER_PATTERNS[self.kind]
            if self.kind == HOST and _is_ip_address(answer):
                return ""
            example = f"; try {self.proposal}" if self.proposal else ""
            return (
                ""
                if pattern.fullmatch(answer)
                else f"{answer!r} is not {'an' if noun[0] in 'aeiouAI' else 'a'} {noun}{example}"
            )
        invalid_entry = next((entry for entry in entries if not _is_ip_address(entry)), None)
        if invalid_entry is None and self.kind == FREE_ADDRESS and len(entries) > 1:
            return "one address is needed"
        return "" if invalid_entry is None else f"{invalid_entry!r} is not an IP address"


def find_answer_in_inventory(question: RecipeQuestion, inventory: Inventory) -> str:
    """Return the answer that follows from the inventory, or "" if somebody has to be asked.

    That is the time zone, the only member node, or the floating address of the question's `service`. Any other question
    about a service that exists gets its proposal, unless it asks for a password.
    """
    if question.kind == ZONE:
        return inventory.system.time_zone or ""
    if question.kind in (NODE, NODES):
        return list_member_names(inventory)[0] if len(list_member_names(inventory)) == 1 else ""
    service = next((other for other in inventory.services if other.name == question.service), None)
    if service is None or question.kind == PASSWORD:
        return ""
    floating = inventory.configuration.find_address(service.address) if service.address else None
    if question.kind != HOST:
        return question.proposal
    return str(floating.address) if floating else ""


def list_member_names(inventory: Inventory) -> tuple[str, ...]:
    """Return the names of the nodes that run services, which excludes witnesses."""
    return tuple(node.name for node in inventory.nodes if node.role is Role.MEMBER)


def guess_zigbee_adapter(stick: str) -> str:
    """Return the type of adapter that the name of a Zigbee stick suggests, or "" if it suggests none."""
    return next((adapter for adapter, pattern in STICKS.items() if re.search(pattern, stick, re.IGNORECASE)), "")


def _is_ip_address(text: str) -> bool:
    """Return whether the text is an IPv4 or IPv6 address without a prefix length."""
    try:
        ipaddress.ip_address(text)
    except ValueError:
        return False
    return True
