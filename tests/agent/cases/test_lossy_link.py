"""The boundaries of "A link that loses packets" in docs/reference/failover-rules.md."""

import pytest

from picluster.agent.network_checks import LossyLink
from picluster.core.model.events import Severity
from picluster.core.model.inventory import Role
from picluster.core.model.messages import Cause, Hearing, Heartbeat, Held

SECOND = 10**9


def judge(link, now_s, inbound=(10, 10), outbound=0, between=2, age_us=0, heartbeat_ms=300, rate=10):
    """pi1 loses `inbound` percent from pi2 and from pi3, they lose `outbound` from pi1, and `between` from each other."""
    sequence = 1_000 + int(now_s * rate)
    own = [Hearing(name, sequence, 0, loss, 0) for name, loss in zip(("pi2", "pi3"), inbound, strict=False)]
    peers = {}
    for name, other in (("pi2", "pi3"), ("pi3", "pi2")):
        hearings = (Hearing("pi1", sequence, 0, outbound, 0), Hearing(other, sequence, age_us, between, 0))
        peers[name] = Heartbeat(Role.MEMBER, 1, True, False, False, 1, "0.4.0", 0, hearings=hearings)
    link.update_verdict(round((100 + now_s) * SECOND), own, peers, heartbeat_ms * 10**6)
    return link


def after(length_s, **network):
    return judge(judge(LossyLink("pi1"), 0, **network), length_s, **network)


def held(for_s):
    return Held("web", 100_000, round(for_s * 1e6), "", Cause.FIRST, 0)


@pytest.mark.parametrize(
    ("length_s", "network", "percent"),
    [
        (15, {}, 10),
        (14.9, {}, None),
        (15, {"inbound": (9, 50)}, None),
        (15, {"inbound": (28, 90)}, 30),
        (15, {"inbound": (0, 0), "outbound": 10}, 10),
        (15, {"between": 3}, None),
        (15, {"age_us": 60_000_000}, None),
        (14.9, {"heartbeat_ms": 100}, None),
        (49, {"heartbeat_ms": 1_000}, None),
        (50, {"heartbeat_ms": 1_000}, 10),
        (63, {"rate": 1}, None),  # the loss is that of the last 64 datagrams
        (64, {"rate": 1}, 10),
    ],
)
def test_when_a_node_blames_its_link(length_s, network, percent):
    link = after(length_s, **network)
    blamed = (f"its link loses about {percent} % of its packets", {"pi2", "pi3"}, Severity.WARNING)
    assert (str(link.reason or ""), link.clean_peers, link.build_event().severity) == (
        blamed if percent else ("", set(), Severity.INFO)
    )


@pytest.mark.parametrize(
    ("inbound", "later_s", "warns"), [((0, 0), 59.9, True), ((4, 4), 60, False), ((5, 5), 60, True), ((), 60, True)]
)
def test_the_warning_ends_after_a_good_minute(inbound, later_s, warns):
    assert bool(judge(after(15), 15 + later_s, inbound).reason) is warns


@pytest.mark.parametrize(("attempts", "pause_s"), [(1, 20), (2, 40), (8, 2_560), (9, 2_560)])
def test_pauses_between_handovers_double_up_to_43_minutes(attempts, pause_s):
    link = after(15)
    for _ in range(attempts):
        link.record_handover(200 * SECOND, "web")
    due_ns = (200 + pause_s) * SECOND
    assert link.is_handover_due(due_ns, held(10))
    assert not link.is_handover_due(due_ns - 1, held(10))
    assert not link.is_handover_due(due_ns, held(9.9))


def test_a_repair_ends_the_pauses():
    link = after(15)
    for _ in range(8):
        link.record_handover(115 * SECOND, "web")
    judge(link, 75, inbound=(0, 0))
    assert judge(judge(link, 80), 95).is_handover_due(195 * SECOND, held(10))
