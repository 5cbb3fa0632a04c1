"""What the scenes do not show of a member: its numbers, what it writes down, and what it does when the kernel fails it."""

from __future__ import annotations

import ipaddress
from random import Random

import pytest

from picluster.core.model.events import Severity
from picluster.core.model.inventory import Candidate, Configuration, FloatingAddress
from picluster.core.model.membership import PeerView
from picluster.core.model.messages import Claim, Grant, Release
from picluster.core.model.timing import Timing
from picluster.failover.effects import Announce, Effect, Emit, EndRequests, Hold, LetGo, RememberTerm, Send, StopServices
from picluster.failover.leaving import LONGEST_DRAIN_NS
from picluster.failover.member import Member
from picluster.failover.retry_limits import UNFIT_GRACE_NS

MS = 1_000_000
VOTERS = ("pi1", "pi2", "pi3")


def configuration(*names: str, lease_ms: int = 100) -> Configuration:
    """A name with `!` at its end has services that may not run twice, one with `*` the sites of the house."""
    candidates = tuple(Candidate(node) for node in VOTERS)
    addresses = tuple(
        FloatingAddress(
            name.rstrip("!*"),
            ipaddress.ip_address(f"192.0.2.{number}"),
            "eth0",
            candidates,
            once="!" in name,
            drained="*" in name,
        )
        for number, name in enumerate(names)
    )
    return Configuration(1, VOTERS, addresses, Timing(lease_ms=lease_ms, renewal_ms=20, retry_ms=5, probe_ms=3))


def member(*names: str, incarnation: int = 7) -> Member:
    return Member(
        "pi1", incarnation, configuration(*names), now_ns=0, votes_from_ns=0, remembered_term_us=100_000, chance=Random(0)
    )


def claims(effects: list[Effect]) -> list[Claim]:
    return [effect.message for effect in effects if isinstance(effect, Send) and isinstance(effect.message, Claim)]


def releases(effects: list[Effect]) -> list[str]:
    return [effect.message.address for effect in effects if isinstance(effect, Send) and isinstance(effect.message, Release)]


def holding(*names: str) -> tuple[Member, int]:
    """A member that holds these addresses, and the time at which it took the last of them."""
    one, now_ns = member(*names), 0
    while len(one.report_leases(now_ns)) < len(names):
        now_ns = max(now_ns, one.deadline_ns)
        tick_with_grants(one, now_ns)
    return one, now_ns


def tick_with_grants(one: Member, now_ns: int) -> None:
    """pi2 grants each claim at once."""
    for claim in claims(one.tick(now_ns)):
        one.receive(now_ns, "pi2", 22, Grant(claim.address, claim.number, claim.ask))


def test_no_two_incarnations_use_the_same_numbers() -> None:
    numbers = [
        {claim.number for claim in claims(member("web", incarnation=incarnation).tick(101 * MS))} for incarnation in (7, 8)
    ]
    assert all(numbers)
    assert not numbers[0] & numbers[1]


def test_a_grant_for_another_run_counts_for_nothing() -> None:
    one = member("web")
    one.tick(101 * MS)
    effects = [
        effect for number in range(1, 100) for effect in one.receive(101 * MS, "pi2", 22, Grant("web", number, ask=True))
    ]
    assert not effects


def test_a_longer_term_is_written_down_before_it_is_granted() -> None:
    one = member("web")
    claim = Claim("web", 1, 200_000, epoch=1)
    effects = one.receive(0, "pi2", 22, claim)
    assert effects[0] == RememberTerm(200_000, "web")
    one.handle_term_remembered(200_000)
    later = Claim("web", 2, 200_000, epoch=1)
    assert Send("pi2", Grant("web", 2)) in one.receive(1, "pi2", 22, later)


def test_so_is_the_longer_term_of_its_own_claims() -> None:
    one, now_ns = holding("web")
    one.reconfigure(now_ns, configuration("web", lease_ms=200))
    assert RememberTerm(200_000, "web") in one.tick(one.deadline_ns)


def test_it_lets_go_before_it_says_so() -> None:
    one, now_ns = holding("web", "dns")
    effects = one.stop(now_ns)
    for address in ("web", "dns"):
        let_go = effects.index(LetGo(address))
        assert all(
            let_go < at
            for at, effect in enumerate(effects)
            if isinstance(effect, Send) and isinstance(effect.message, Release) and effect.message.address == address
        )
    assert sorted(set(releases(effects))) == ["dns", "web"]


def test_an_unfit_holder_sends_no_claim_after_its_release() -> None:
    """Else the voters would refuse its successor for a whole lease."""
    one, now_ns = holding("web!")
    one.update_peers(now_ns, {"pi2": PeerView(fit=True, standby=False, holds=frozenset(), well_since_ns=0)})
    one.set_problem(now_ns, "link", "no link")
    moved_ns = now_ns + UNFIT_GRACE_NS - MS
    while one.deadline_ns < moved_ns:
        tick_with_grants(one, one.deadline_ns)
    one.move(moved_ns, "web", "pi2")
    one.handle_services_stopped(moved_ns, "web")
    one.update_peers(moved_ns, {})  # the successor is gone, and the offer to it has not ended
    effects = one.tick(moved_ns + 19 * MS)  # a renewal is due as well
    assert releases(effects)
    assert not claims(effects)


def test_requests_end_before_an_address_moves_as_planned() -> None:
    one, now_ns = holding("web!*")
    effects = one.set_standby(now_ns, standby=True)
    assert StopServices("web") in effects
    assert EndRequests("web") not in effects, "the services stop while the address still answers"
    assert EndRequests("web") in one.handle_services_stopped(now_ns, "web")
    assert not releases(one.set_standby(now_ns, standby=True))
    assert releases(one.handle_requests_ended(now_ns, "web"))


def test_nobody_waits_for_ever_for_requests_to_end() -> None:
    one, now_ns = holding("web*")
    one.set_standby(now_ns, standby=True)
    end_ns = now_ns + LONGEST_DRAIN_NS
    while one.deadline_ns < end_ns:
        tick_with_grants(one, one.deadline_ns)
    assert one.report_leases(end_ns)
    assert releases(one.tick(end_ns))


def test_an_unfit_holder_does_not_wait_for_requests() -> None:
    one, now_ns = holding("web*")
    effects = one.set_problem(now_ns, "link", "no link")
    assert releases(effects)
    assert EndRequests("web") not in effects


def test_a_gate_that_does_not_shut_keeps_it_from_saying_anything() -> None:
    one, now_ns = holding("web", "dns")
    one.set_standby(now_ns, standby=True)
    one.handle_let_go_failure()
    said = [effect for at in range(0, 200, 5) for effect in one.tick(now_ns + at * MS)]
    assert not releases(said)


def test_nor_does_it_claim_again_before_that_gate_has_shut_by_itself() -> None:
    one, now_ns = holding("web")
    one.set_standby(now_ns, standby=True)
    one.handle_let_go_failure()
    one.set_standby(now_ns, standby=False)
    asked_ns = [now_ns + at * MS for at in range(130) if claims(one.tick(now_ns + at * MS))]
    assert asked_ns[0] >= now_ns + 90 * MS


def test_a_lease_that_ran_out_comes_first_whatever_has_arrived() -> None:
    one, now_ns = holding("web")
    effects = one.receive(now_ns + 150 * MS, "pi2", 22, Claim("web", 1, 100_000, epoch=1))
    assert isinstance(effects[0], LetGo)
    assert not any(isinstance(effect, Hold) for effect in effects)


def test_what_does_not_exist_is_not_moved() -> None:
    one, now_ns = holding("web")
    with pytest.raises(ValueError, match="there is no floating address 'mail'"):
        one.move(now_ns, "mail", "pi2")


def announced(one: Member, now_ns: int, until_ns: int) -> list[int]:
    """When it announces, in milliseconds from now, while everybody grants what it asks for."""
    times, began_ns = [], now_ns
    while now_ns < until_ns:
        effects = one.tick(now_ns)
        for claim in claims(effects):
            one.receive(now_ns, "pi2", 22, Grant(claim.address, claim.number, claim.ask))
        times += [(now_ns - began_ns) // MS for effect in effects if isinstance(effect, Announce)]
        now_ns = max(now_ns + 1, one.deadline_ns)
    return times


def test_a_peer_that_is_heard_again_lets_the_holder_announce_anew() -> None:
    """Whoever was cut off with it has missed what was announced."""
    one, now_ns = holding("web")
    peer = PeerView(fit=True, standby=False, holds=frozenset(), well_since_ns=0)
    one.update_peers(now_ns, {"pi2": peer, "pi3": peer})
    assert announced(one, now_ns, now_ns + 10_000 * MS) == [0, 50, 200, 1_000, 3_000]
    later_ns = now_ns + 10_000 * MS
    one.update_peers(later_ns, {"pi2": peer})
    assert announced(one, later_ns, later_ns + 5_000 * MS) == []
    later_ns += 5_000 * MS
    one.update_peers(later_ns, {"pi2": peer, "pi3": peer})
    assert announced(one, later_ns, later_ns + 5_000 * MS) == [0, 50, 200, 1_000, 3_000]
    later_ns += 5_000 * MS
    one.update_peers(later_ns, {"pi2": peer, "pi3": peer})
    assert announced(one, later_ns, later_ns + 1_000 * MS) == []


def test_where_no_address_floats_that_is_said() -> None:
    with pytest.raises(ValueError, match=r"available: none$"):
        member().move(0, "web", "pi2")


def test_fitness_is_reported_when_it_changes_and_not_with_every_problem() -> None:
    one = member("web")
    reported = [
        [effect.event.severity for effect in one.set_problem(0, kind, text) if isinstance(effect, Emit)]
        for kind, text in (("link", "no link"), ("wire", "mute"), ("link", ""), ("wire", ""), ("wire", ""))
    ]
    assert reported == [[Severity.BAD], [], [], [Severity.INFO], []]
