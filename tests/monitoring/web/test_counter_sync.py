"""A companion asks the others what they have counted: when it has begun, and when its node has got an address."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace

from picluster.core.model.serialization import Plain
from picluster.core.model.snapshot import ClusterSnapshot
from picluster.errors import PowerError
from picluster.inventory import load
from picluster.monitoring.web.counters import MOST_TRIES, CounterSync
from picluster.monitoring.web.settings import Http
from tests.dashboard.example import HEALTHY

NAMES = [node.name for node in HEALTHY.nodes]
INVENTORY = load("[cluster]\nname = 'home'\n" + "".join(f"[nodes.{name}]\n" for name in NAMES), "home.toml")
HOLDER = next(one.holder for one in HEALTHY.addresses if one.holder)
OTHER = next(name for name in NAMES if name != HOLDER)


class Others:
    """The other nodes' pages."""

    def __init__(self) -> None:
        self.asked = 0
        self.answer = True

    def __call__(self, host: str, port: int) -> Mapping[str, Plain]:
        assert host
        assert port == 8080
        self.asked += 1
        if not self.answer:
            raise PowerError("nobody")
        return {"web": 1}


def counting(name: str, others: Others) -> CounterSync:
    return CounterSync(name, INVENTORY, Http(port=8080), others)


def test_it_asks_at_its_start_and_then_only_when_it_gets_an_address() -> None:
    others, heard = Others(), list[Plain]()
    one, picture = counting(OTHER, others), HEALTHY

    def look() -> ClusterSnapshot:
        return picture

    assert not one.settled
    one.fetch_if_due(look, heard.append)
    assert one.settled
    assert heard == [{"web": 1}] * others.asked
    first = others.asked
    one.fetch_if_due(look, heard.append)
    assert others.asked == first
    picture = replace(HEALTHY, addresses=tuple(replace(address, holder=OTHER) for address in HEALTHY.addresses))
    one.fetch_if_due(look, heard.append)
    assert others.asked > first


def test_where_nobody_answers_it_gives_up() -> None:
    others = Others()
    others.answer = False
    one = counting(OTHER, others)
    for _ in range(MOST_TRIES):
        assert not one.settled
        one.fetch_if_due(lambda: HEALTHY, lambda _told: None)
    assert one.settled
