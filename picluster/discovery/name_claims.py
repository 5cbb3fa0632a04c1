"""Decides which names in `.local` this node answers for, and which it leaves to other devices (RFC 6762).

All nodes give the same answer, which is no conflict (section 6.6), so a name needs no failover, and a node that stops sends
no goodbye. Two rules differ from a usual responder, since a NAS that boots later than the Pis must get its name back:

- A name is checked by ordinary queries. A probe could make a device that is probing too rename itself.
- A name is never defended. It is given up at the first probe or answer with another address.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass

QUERIES = 3
"""A name is free after so many queries without another device's answer."""
QUERY_PAUSE_S = 0.7
"""The queries span more than the second in which a device does not repeat an answer."""
TAKEN_PAUSE_S = 60.0
"""The pause between queries for a name that another device has had. Wi-Fi loses some, and devices reboot."""
SPREAD_S = 0.25
REPEAT_S = 1.0
"""A record is multicast at most once in this time (section 6)."""


@dataclass(slots=True)
class _Claim:
    address: str
    due_s: float
    """When the next query is sent, or the name is taken; never while this node answers for it."""
    queries: int = 0
    owner: str = ""
    sent_s: float = -math.inf


class NameClaims:
    """Names are in lower case, such as `wiki.local`. Records are returned as addresses by name."""

    def __init__(self, random_between: Callable[[float, float], float]) -> None:
        self._random_between = random_between
        self._claims: dict[str, _Claim] = {}

    @property
    def due_s(self) -> float:
        return min((claim.due_s for claim in self._claims.values()), default=math.inf)

    @property
    def taken_names(self) -> tuple[tuple[str, str], ...]:
        """Each name that another device has, with that device's address."""
        return tuple((name, claim.owner) for name, claim in self._claims.items() if claim.owner)

    def use_names(self, now_s: float, addresses: Mapping[str, str]) -> dict[str, str]:
        """Claim these names from now on, and return the records that need a goodbye. Unchanged names are not interrupted."""
        kept = {name: claim for name, claim in self._claims.items() if addresses.get(name) == claim.address}
        dropped = {name: address for name in self._claims.keys() - kept.keys() if (address := self.find_address(name))}
        due_s = now_s + self._random_between(0, SPREAD_S)
        self._claims = {name: kept.get(name) or _Claim(address, due_s) for name, address in addresses.items()}
        return dropped

    def check_again(self, now_s: float) -> None:
        """Stop answering until each name has proved free, since this may be another network now (section 8)."""
        due_s = now_s + self._random_between(0, SPREAD_S)
        self._claims = {name: _Claim(claim.address, due_s, owner=claim.owner) for name, claim in self._claims.items()}

    def tick(self, now_s: float) -> tuple[list[str], dict[str, str]]:
        """Return the names to query now, and the records to announce."""
        questions = []
        announced = {}
        spread_s = self._random_between(0, SPREAD_S)
        for name, claim in self._claims.items():
            if now_s < claim.due_s:
                continue
            if claim.queries < QUERIES:
                questions.append(name)
                claim.queries += 1
                claim.due_s = now_s + (TAKEN_PAUSE_S if claim.owner else QUERY_PAUSE_S) + spread_s
            else:
                self._claims[name] = _Claim(claim.address, math.inf, sent_s=now_s)
                announced[name] = claim.address
        return questions, announced

    def hear_addresses(self, now_s: float, name: str, addresses: Collection[str]) -> None:
        """Take note of the addresses that one answer or probe has for a name."""
        claim = self._claims.get(name)
        if claim and (others := {*addresses} - {claim.address}):
            # A device answers for IPv4 and IPv6 separately, and its owner knows it by the former.
            candidates = others | {claim.owner} if claim.owner and all(":" in other for other in others) else others
            owner = min(candidates, key=lambda address: (":" in address, address != claim.owner, address))
            self._claims[name] = _Claim(claim.address, now_s + TAKEN_PAUSE_S, owner=owner)

    def hear_goodbye(self, now_s: float, name: str, address: str) -> None:
        claim = self._claims.get(name)
        if claim and claim.owner == address:
            self._claims[name] = _Claim(claim.address, now_s + self._random_between(0, SPREAD_S))

    def find_address(self, name: str) -> str:
        """Return the address with which this node answers for a name, or an empty string if it does not."""
        claim = self._claims.get(name)
        return claim.address if claim and claim.due_s == math.inf else ""

    def take_turn(self, now_s: float, name: str) -> bool:
        """Return whether an answer for the name may be multicast now, and count it as sent."""
        if not self.find_address(name) or now_s < self._claims[name].sent_s + REPEAT_S:
            return False
        self._claims[name].sent_s = now_s
        return True
