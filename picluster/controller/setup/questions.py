"""The questions for a new cluster, and the check of each answer.

An answer is checked by loading the inventory made from it: only mistakes at the question's own keys count, since later
questions can fix the others.
"""

from __future__ import annotations

import ipaddress
import re
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from typing import TypeVar

from picluster.controller.setup.draft import Draft, NewAddress, NewNode, named, written
from picluster.errors import InventoryError, Mistake
from picluster.inventory.regions import misplaced

Item = TypeVar("Item", NewNode, NewAddress)

FLOATING_NAME = "web"
NUMBER = re.compile(r"(\d{1,3})(?: *(?:pis?|nodes?))?", re.IGNORECASE)
BETWEEN = re.compile(r"[\s,;&+]+")
AND = "and"


@dataclass(frozen=True, slots=True)
class SetupQuestion:
    flag: str
    """The option that answers the question as well."""
    words: str
    keys: tuple[str, ...]
    """Keys of the inventory whose mistakes belong to this question."""
    proposal: Callable[[Draft], str]
    """The answer that Enter means; empty where nothing can be proposed."""
    answered: Callable[[Draft, str], Draft]
    needed: bool = False
    """Whether the inventory is useless without an answer."""
    due: Callable[[Draft], bool] = lambda _: True


def open_questions(given: Iterable[str], draft: Draft) -> tuple[SetupQuestion, ...]:
    """The questions that no option has answered."""
    flags = set(given)
    return tuple(question for question in QUESTIONS if question.flag not in flags and question.due(draft))


def complaints(question: SetupQuestion, draft: Draft, time_zones: Collection[str]) -> tuple[str, ...]:
    """What is wrong with the answer and how to fix it, as sentences. `time_zones`: as for `misplaced`."""
    try:
        mistakes: Sequence[Mistake] = misplaced(written(draft), draft.cluster, time_zones)
    except InventoryError as error:
        mistakes = error.mistakes
    return tuple(
        f"{mistake.wrong}. {mistake.mend}."
        for mistake in mistakes
        if not mistake.key or mistake.key.startswith(question.keys)
    )


def node_of(word: str) -> NewNode:
    """`pi1`, or `pi1=192.168.1.21`."""
    return NewNode(*named(word))


def address_of(word: str) -> NewAddress:
    """`web=192.168.1.200`, or the address alone."""
    name, address = named(word)
    return NewAddress(name, address) if address else NewAddress(FLOATING_NAME, name)


def enough(found: Sequence[NewNode], number: int) -> list[NewNode]:
    """`number` Pis: first those that were found, then names for cards that are still to be written."""
    more = (node for node in named_by_number(number + len(found)) if node.name not in {known.name for known in found})
    return [*found, *more][:number]


def named_by_number(number: int) -> list[NewNode]:
    return [NewNode(f"pi{index}") for index in range(1, number + 1)]


def with_members(draft: Draft, members: Sequence[NewNode]) -> Draft:
    return replace(draft, nodes=(*members, *(node for node in draft.nodes if node.witness)))


def with_witnesses(draft: Draft, witnesses: Sequence[NewNode]) -> Draft:
    return replace(draft, nodes=(*draft.members, *(replace(node, witness=True) for node in witnesses)))


def _each(line: str, kept: Sequence[Item], read: Callable[[str], Item]) -> tuple[Item, ...]:
    """Several items in one line. An item that was proposed keeps its other values, such as the serial number."""
    known = {item.answer: item for item in kept}
    return tuple(known.get(word) or read(word) for word in words_of(line))


def words_of(line: str) -> Iterator[str]:
    """`pi1 and pi2`, `pi1, pi2`, `pi1 = 192.168.1.21` and `pi1 192.168.1.21`, each as `pi1` or `pi1=192.168.1.21`."""
    name = ""
    for word in BETWEEN.split(re.sub(r"\s*=\s*", "=", line.strip())):
        if word.lower() in ("", AND):
            continue
        if name and "=" not in name and _is_address(word):
            yield f"{name}={word}"
            name = ""
            continue
        if name:
            yield name
        name = word
    if name:
        yield name


def _is_address(word: str) -> bool:
    try:
        ipaddress.ip_address(word)
    except ValueError:
        return False
    return True


def _members(line: str, kept: Sequence[NewNode]) -> Sequence[NewNode]:
    """The nodes that are named; or, for a number, that many."""
    number = NUMBER.fullmatch(line.strip())
    return enough(kept, int(number[1])) if number else _each(line, kept, node_of)


def _shown(items: Iterable[Item]) -> str:
    return " ".join(item.answer for item in items)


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
        "The Pis: a number, such as 3, or their names; with an address: pi1=192.168.1.21",
        ("nodes",),
        lambda draft: _shown(draft.members),
        lambda draft, line: with_members(draft, _members(line, draft.members)),
        needed=True,
    ),
    SetupQuestion(
        "--witness",
        "A third machine that only votes, such as nas=192.168.1.5 (Enter: none, your router breaks the tie)",
        ("nodes", "quorum"),
        lambda _: "",
        lambda draft, line: with_witnesses(draft, _each(line, (), node_of)),
        due=lambda draft: len(draft.nodes) == len(draft.members) == 2 and not draft.voters,
    ),
    SetupQuestion(
        "--address",
        "The floating address for names such as https://photos.home, free in your network",
        ("addresses",),
        lambda draft: _shown(draft.addresses),
        lambda draft, line: replace(draft, addresses=_each(line, draft.addresses, address_of)),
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
