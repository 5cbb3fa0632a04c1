"""The word of a node that has died, and held an address when it spoke last, is void once another has taken that."""

from __future__ import annotations

from dataclasses import replace

from picluster.agent.observation.last_takeovers import LastTakeovers
from picluster.agent.observation.snapshot_builder import PeerReport
from picluster.core.model.inventory import Role
from picluster.core.model.messages import Cause, Heartbeat, Held

MS = 1_000_000
START_NS = 60_000 * MS
QUIET = Heartbeat(Role.MEMBER, 1, True, False, False, 1, "1", 0)


def word(age_ms: int, **taken_ms_ago: int) -> PeerReport:
    """Said so long ago; the addresses with how long before now they were taken."""
    holds = tuple(Held(name, 0, (ago - age_ms) * 1_000, "", Cause.FIRST, 0) for name, ago in taken_ms_ago.items())
    return PeerReport(replace(QUIET, holds=holds), age_ms * MS)


def holders(succession: LastTakeovers, now_ms: int, **words: PeerReport) -> dict[str, tuple[str, ...]]:
    valid = succession.drop_outdated_holds(words, START_NS + now_ms * MS)
    return {name: tuple(held.address for held in one.heartbeat.holds) for name, one in valid.items() if one.heartbeat}


def test_of_two_the_one_that_took_it_later_holds_it() -> None:
    seen = holders(LastTakeovers(), 0, pi1=word(300, web=9_000, db=9_000), pi2=word(50, web=100))
    assert seen == {"pi1": ("db",), "pi2": ("web",)}


def test_a_dead_holder_does_not_come_back_when_its_successor_lets_go() -> None:
    succession = LastTakeovers()
    assert holders(succession, 0, pi1=word(300, web=9_000), pi2=word(50, web=100)) == {"pi1": (), "pi2": ("web",)}
    assert holders(succession, 100, pi1=word(400, web=9_100), pi2=word(20)) == {"pi1": (), "pi2": ()}


def test_who_takes_it_again_holds_it() -> None:
    succession = LastTakeovers()
    holders(succession, 0, pi1=word(300, web=9_000), pi2=word(50, web=100))
    assert holders(succession, 500, pi1=word(20, web=30), pi2=word(20)) == {"pi1": ("web",), "pi2": ()}


def test_the_holder_s_own_words_may_be_late_or_early() -> None:
    succession = LastTakeovers()
    for now_ms, taken_ms_ago in ((0, 5_000), (200, 5_190), (400, 5_420)):
        assert holders(succession, now_ms, pi1=word(50, web=taken_ms_ago)) == {"pi1": ("web",)}


def test_who_was_never_heard_says_nothing() -> None:
    assert LastTakeovers().drop_outdated_holds({"pi1": PeerReport(None)}, START_NS) == {"pi1": PeerReport(None)}
