"""Which node requests a certificate, and when: "Renewal" of docs/reference/certificate-rules.md,
without sockets or lego."""

import errno
from dataclasses import dataclass, field, replace

import pytest

from picluster.core.conditions.reasons import Code
from picluster.core.model.serialization import from_plain, to_plain
from picluster.errors import PiclusterError
from picluster.sites.acme.daemon.renewer import RenewalView, Renewer, RenewerDependencies
from picluster.sites.acme.rules.history import Attempt, CertificateHistory, IssuedCertificate, Outcome
from picluster.sites.acme.rules.notes import find_renewal_problem, is_awaiting_certificate
from picluster.sites.acme.rules.schedule import compute_next_attempt_s
from picluster.sites.acme.settings import LETS_ENCRYPT, Domain

HOUR_S, DAY_S, NOW_S = 3_600, 86_400, 2_000_000_000
DOMAIN = Domain("example.org", ("*.example.org",), "desec", "me@example.org")
HOLDER = RenewalView("pi1", holds_proxy=True, peers=(("pi2", 7658),))
SILENT, REFUSED, FULL = PiclusterError("no answer"), PiclusterError("wrong token"), OSError(errno.ENOSPC, "card full")


def with_days_left(days):
    return CertificateHistory(
        IssuedCertificate("pem", DOMAIN.names, LETS_ENCRYPT, NOW_S - (90 - days) * DAY_S, NOW_S + days * DAY_S)
    )


def saying(history, **more):
    return {"history": to_plain(history), **more}


def result(value):
    if isinstance(value, Exception):
        raise value
    return value


FRESH = with_days_left(90)


@dataclass
class Node:
    """A renewer, and what each part of its world answers or raises."""

    history: CertificateHistory = CertificateHistory()
    view: object = HOLDER
    peer: object = field(default_factory=lambda: saying(CertificateHistory()))
    authority: object = FRESH.issued
    card: object = None

    def __post_init__(self):
        self.now_s, self.done, self.log = 0, [], []
        world = RenewerDependencies(
            view=lambda: result(self.view),
            call=lambda _, message: self._do("call", message, self.peer),
            request_certificate=lambda *_: self._do("request", None, self.authority),
            keep=lambda _, history: self._do("keep", history, self.card),
            wall_s=lambda: NOW_S + self.now_s,
            monotonic_s=lambda: self.now_s,
            say=self.log.append,
        )
        self.renewer = Renewer(DOMAIN, {}, self.history, world)

    def _do(self, action, value, answer):
        self.done.append((action, self.now_s, value))
        return result(answer)

    def turns(self, *times_s):
        for self.now_s in times_s:
            self.renewer.turn()
        return self

    def times_s(self, wanted):
        return [time_s for action, time_s, _ in self.done if action == wanted]


REQUESTS = {
    "no certificate": ({}, [0]),
    "a third is left": ({"history": with_days_left(30)}, [0]),
    "more is left": ({"history": with_days_left(31)}, []),
    "not the holder": ({"view": replace(HOLDER, holds_proxy=False)}, []),
    "no agent": ({"view": SILENT}, []),
    "another node has one": ({"peer": saying(FRESH)}, []),
    "another node is getting one": ({"peer": saying(CertificateHistory(), requesting=True)}, []),
    "a silent node may have one": ({"peer": SILENT}, [120]),
    "so may one that answers nonsense": ({"peer": {}}, [120]),
    "it could not be stored": ({"card": FULL}, []),
    "the authority refuses": ({"authority": REFUSED}, [0, 300, 900]),
}


@pytest.mark.parametrize(("situation", "times_s"), REQUESTS.values(), ids=REQUESTS)
def test_when_a_node_requests(situation, times_s):
    assert Node(**situation).turns(0, 117, 120, 297, 300, 897, 900).times_s("request") == times_s


@pytest.mark.parametrize(
    ("situation", "times_s"),
    [
        ({"history": FRESH}, [0, 60]),
        ({"history": FRESH, "peer": SILENT}, [0, 3, 59]),
        ({"view": replace(HOLDER, holds_proxy=False)}, [0, 3, 59]),
    ],
)
def test_nodes_talk_more_often_while_something_is_missing(situation, times_s):
    assert Node(**situation).turns(0, 2, 3, 59, 60).times_s("call") == times_s


def test_in_an_idle_hour_a_node_asks_each_peer_once_a_minute_and_stores_only_at_its_start():
    node = Node(history=FRESH, peer=saying(FRESH)).turns(*range(HOUR_S))
    assert (len(node.times_s("call")), node.times_s("keep"), node.times_s("request"), node.log) == (60, [0], [], [])


@pytest.mark.parametrize(("authority", "outcome"), [(FRESH.issued, Outcome.ISSUED), (REFUSED, Outcome.FAILED)])
def test_an_attempt_is_stored_and_passed_on_before_it_is_made_and_its_outcome_at_once(authority, outcome):
    done = Node(authority=authority).turns(0).done
    request = done.index(("request", 0, None))
    for part, expected in ((done[:request], Outcome.UNKNOWN), (done[request:], outcome)):
        last = {action: value for action, _, value in part}
        assert [attempt.outcome for attempt in last["keep"].attempts] == [expected]
        assert last["call"]["history"] == to_plain(last["keep"])
        assert last["call"]["requesting"] is (expected is Outcome.UNKNOWN)


@pytest.mark.parametrize(
    ("situation", "code", "endings"),
    [
        ({}, None, ["for *.example.org"]),
        ({"authority": REFUSED}, Code.CERTIFICATE_MISSING, ["for *.example.org", "The next attempt is in 5 min"]),
        ({"card": FULL}, Code.CERTIFICATE_UNSAVED, ["card full"]),
        ({"peer": SILENT}, Code.CERTIFICATE_AWAITED, ["port 7658: no answer"]),
        ({"peer": ValueError("a private key")}, Code.CERTIFICATE_AWAITED, ["its response cannot be read"]),
    ],
)
def test_a_problem_is_reported_and_logged_once(situation, code, endings):
    node = Node(**situation).turns(0, 10, 20)
    assert (node.renewer.note and node.renewer.note.code) is code
    assert [line[-len(ending) :] for line, ending in zip(node.log, endings, strict=True)] == endings


def test_a_certificate_that_another_node_brings_is_stored_at_the_next_turn():
    node = Node(with_days_left(50)).turns(0)
    answer = node.renewer.answer(saying(FRESH))
    assert (from_plain(CertificateHistory, answer["history"]), answer["requesting"]) == (FRESH, False)
    assert node.turns(1, 2).done[-1] == ("keep", 1, FRESH)


def attempts(count, outcome, **changes):
    """All just now, with an earlier token."""
    attempt = Attempt(NOW_S, "pi1", DOMAIN.names, LETS_ENCRYPT, "earlier", outcome)
    return CertificateHistory(attempts=(replace(attempt, **changes),) * count)


@pytest.mark.parametrize(
    ("history", "wait_s"),
    [
        (attempts(3, Outcome.FAILED), 0),
        (attempts(4, Outcome.FAILED), HOUR_S / 4),
        (attempts(3, Outcome.ISSUED), 0),
        (attempts(4, Outcome.ISSUED), 36 * HOUR_S),
        (attempts(4, Outcome.UNKNOWN), 36 * HOUR_S),
        (attempts(4, Outcome.ISSUED, names=("other.example.org",)), HOUR_S / 4),
        (attempts(4, Outcome.ISSUED, server="https://ca.example.org/"), 0),
        (attempts(4, Outcome.ISSUED, at_s=NOW_S + HOUR_S), 0),  # by a wrong clock
        (attempts(1, Outcome.FAILED, setup="present"), 300),
    ],
)
def test_the_limits_that_all_nodes_share(history, wait_s):
    assert max(0, compute_next_attempt_s(DOMAIN, "present", history, NOW_S) - NOW_S) == wait_s


@pytest.mark.parametrize(
    ("history", "code"),
    [
        (with_days_left(22.6), None),
        (with_days_left(22.5), Code.CERTIFICATE_NOT_RENEWED),
        (with_days_left(0), Code.CERTIFICATE_AWAITED),
        (attempts(4, Outcome.FAILED, at_s=NOW_S - 14 * 60), Code.CERTIFICATE_AWAITED),
        (attempts(4, Outcome.FAILED, at_s=NOW_S - 13 * 60), Code.CERTIFICATE_MISSING),
    ],
)
def test_a_note_comes_in_the_last_quarter_or_with_a_limit_of_over_a_minute(history, code):
    note = find_renewal_problem(DOMAIN, "present", history, NOW_S)
    assert (note and note.code) is code
    assert bool(note and is_awaiting_certificate(note)) is (code is Code.CERTIFICATE_AWAITED)
