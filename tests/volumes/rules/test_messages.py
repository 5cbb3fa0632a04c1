"""What replicators send each other. Earlier releases read these words, so they are written out here."""

import pytest

from picluster.errors import VolumeError
from picluster.volumes.rules import messages
from picluster.volumes.rules.damage import CopyHealth
from picluster.volumes.rules.lineage import Holding
from picluster.volumes.rules.record import Record

RECORD, WRITTEN = Record(3, 2, "pi1", ("pi1",), "3f9a", "3-7"), {"record": [3, 2, "pi1 3f9a 3-7", ["pi1"]]}
RECORDED, HAVE = (messages.Recorded(RECORD), WRITTEN), (Holding(("3-6",)), {"have": ["3-6"]})
OFFER = {"turn": 3, "name": "3-7"}
HEALTH = CopyHealth(usable=True, in_use=False, sound=False, worn=False)
EXCHANGES = [
    (messages.ReadRecord("home"), {"do": "read"}, *RECORDED),
    (messages.WriteRecord("home", RECORD), {"do": "write", **WRITTEN}, *RECORDED),
    (messages.ListSnapshots("home"), {"do": "have"}, *HAVE),
    (messages.OfferSnapshot("home", 3, "3-7"), {"do": "offer", **OFFER}, *HAVE),
    (messages.TakeSnapshot("home", 3, "3-7", "3-6"), {"do": "take", **OFFER, "parent": "3-6"}, *HAVE),
    (messages.NotePause("home", "pi1"), {"do": "note-pause", "holder": "pi1"}, messages.Noted(), {}),
    (messages.NoteLastChanges("home", "pi1"), {"do": "note-last", "writer": "pi1"}, messages.Noted(), {}),
    (messages.SendLastChanges("home", "pi2"), {"do": "send-last", "heir": "pi2"}, messages.Noted(), {}),
    (messages.AskAccepted("home"), {"do": "accepted"}, messages.Accepted(False), {"accepted": False}),
    (messages.DiscardData("home"), {"do": "discard"}, messages.Accepted(True), {"accepted": True}),
    (messages.TakeStartList("home", "wiki"), {"do": "start-list", "service": "wiki"}, messages.Noted(), {}),
    (messages.AskHealth("home", verify=False), {"do": "health"}, HEALTH, {"usable": True}),
    (messages.DigestBlock("home", 7), {"do": "digest", "block": 7}, messages.Digest("ab"), {"digest": "ab"}),
    (messages.AskBlank("home"), {"do": "blank"}, messages.Blank(True), {"is_blank": True}),
    (messages.AskRoom("home"), {"do": "room"}, messages.Room(7), {"free_bytes": 7}),
]


@pytest.mark.parametrize(("question", "asked", "answer", "answered"), EXCHANGES)
def test_a_request_and_its_answer(question, asked, answer, answered):
    assert messages.read_request({"volume": "home", **asked}) == question
    assert messages.read_answer(question, answered) == answer
    assert messages.encode(question).items() >= {"volume": "home", **asked}.items()
    assert messages.encode(answer).items() >= answered.items()


def test_each_request_has_a_case():
    assert {type(question) for question, *_ in EXCHANGES} == set(messages.KINDS)


@pytest.mark.parametrize(
    ("words", "said"),
    [({"do": "later"}, "picluster upgrade"), ({"do": "digest"}, "be read"), ({"do": "write", "record": [1]}, "be read")],
)
def test_a_request_that_is_not_understood(words, said):
    with pytest.raises(VolumeError, match=said):
        messages.read_request({"volume": "home", **words})
