"""Which Pi would take over if pi1 died, or why none would."""

from picluster.core.conditions.reasons import Code
from picluster.core.conditions.successors import predict_address_succession, predict_service_succession
from picluster.core.model.snapshot import NodeState, QuorumView
from tests.core.conditions.snapshots import FAILED, MISSING, RUNNING, SILENT, STOPPED, cluster, everywhere, once
from tests.support.tables import cases

PAIR, FULL = ("pi1", "pi2"), (MISSING, Code.CARD_FULL)
NO_MAJORITY, NOT_REACHED = "too few Pis would be left for a majority", "pi2 would not reach a majority"
ONLY_PI3_VOTES = QuorumView(("pi3",), ("pi3",), 1)


@cases(
    "snapshot, successor, hindrance",
    {
        "the first in line": (cluster(successors=("pi3", "pi2")), "pi3", ""),
        "nobody holds it": (cluster(holder=None), "", ""),
        "a voter is dead already": (cluster(pi3=SILENT), "", NO_MAJORITY),
        "the holder has no vote": (cluster(quorum=ONLY_PI3_VOTES), "pi2", ""),
        "two voters": (cluster(quorum=QuorumView(PAIR, PAIR, 2)), "", NO_MAJORITY),
        "two voters and the gateway": (cluster(quorum=QuorumView(PAIR, PAIR, 2, tie_breaker=True)), "pi2", ""),
        "no other is ready": (cluster(candidates=PAIR, successors=()), "", "no other candidate is ready"),
        "one candidate": (cluster(candidates=("pi1",), successors=()), "", "only pi1 may hold it"),
        "it hears only the holder": (cluster(pi2={"hears": (0, None, None)}), "", NOT_REACHED),
        "only the holder hears it": (cluster(pi3={"hears": (0, None, None)}), "", NOT_REACHED),
        "it hears all but the holder": (cluster(pi2={"hears": (None, None, 0)}), "pi2", ""),
        "heartbeats need not name it": (cluster(quorum=ONLY_PI3_VOTES, pi3={"hears": (0, None, None)}), "pi2", ""),
    },
)
def test_of_an_address(snapshot, successor, hindrance):
    found = predict_address_succession(snapshot, snapshot.addresses[0])
    assert (found.successor, found.hindrance) == (successor, hindrance)


def pair(*services, successors=("pi2",), **more):
    return cluster(*services, candidates=PAIR, successors=successors, **more)


def stuck(**fields):
    """A second service, which pi2 cannot run."""
    return once(pi2=FULL, name="db", **fields)


@cases(
    "snapshot, successor, hindrance",
    {
        "all is well": (pair(once()), "pi2", ""),
        "stopped by hand": (pair(once(stopped=True)), "", ""),
        "it runs nowhere": (pair(once(FAILED)), "", ""),
        "its address is vacant": (pair(once(pi2=FULL), holder=None), "", ""),
        "the majority comes first": (pair(once(pi2=FULL), pi3=SILENT), "", NO_MAJORITY),
        "pi2 cannot run it": (pair(once(pi2=FULL)), "", "pi2: its card is full"),
        "it has failed there": (pair(once(pi2=FAILED)), "", "failed on pi2"),
        "pi2 has old files": (pair(once(pi2=(STOPPED, Code.OUTDATED))), "", "pi2 has missed an update"),
        "pi2 runs it with old files": (pair(everywhere(pi2=(RUNNING, Code.OUTDATED))), "pi2", ""),
        "a Pi that is ready is no reason": (cluster(everywhere(pi2=FULL)), "", "pi2: its card is full"),
        "pi2 does not report it": (pair(once(pi2=None)), "", "pi2 has not reported whether it can take over"),
        "one copy": (pair(once((RUNNING, Code.ONE_COPY))), "", "one copy of its data"),
        "pi2 is in maintenance": (pair(once(), pi2={"maintenance_s": 0}), "", "pi2 is in maintenance"),
        "another Pi is in maintenance": (pair(once(), pi3={"maintenance_s": 0}), "pi2", ""),
        "pi2 is on standby": (pair(once(), successors=(), pi2={"state": NodeState.STANDBY}), "", "pi2 is on standby"),
        "pi2 is degraded": (pair(once(), successors=(), pi2={"state": NodeState.DEGRADED}), "", "pi2 is degraded"),
        "pi2 hands its addresses over": (pair(once(), successors=()), "", "pi2 is not accepting addresses"),
        "one candidate": (cluster(once(), candidates=("pi1",), successors=()), "", "web has no other candidate"),
        "a neighbour cannot follow": (pair(once(), stuck()), "", "db cannot follow: pi2: its card is full"),
        "another app cannot follow": (pair(once(app="a"), stuck(app="b")), "", "db cannot follow: pi2: its card is full"),
        "a part of its app cannot follow": (pair(once(app="a"), stuck(app="a")), "", "pi2: its card is full"),
        "that neighbour is stopped": (pair(once(), stuck(stopped=True)), "pi2", ""),
        "that neighbour has another address": (pair(once(), stuck(address="other")), "pi2", ""),
        "that neighbour runs everywhere": (pair(once(), everywhere(pi2=FULL, name="db")), "pi2", ""),
        "everywhere, beside that neighbour": (pair(everywhere(), stuck()), "pi2", ""),
        "everywhere, also in maintenance": (pair(everywhere(), pi2={"maintenance_s": 0}), "pi2", ""),
        "everywhere but on pi2": (pair(everywhere(pi2=STOPPED)), "", "pi2: stopped"),
        "without an address, on two Pis": (pair(everywhere(pi2=FAILED, address=None)), "pi3", ""),
        "without an address, on one": (pair(everywhere(pi2=None, pi3=None, address=None)), "", "it runs on no other node"),
    },
)
def test_of_a_service(snapshot, successor, hindrance):
    found = predict_service_succession(snapshot, snapshot.services[0])
    assert (found.successor, found.hindrance) == (successor, hindrance)
