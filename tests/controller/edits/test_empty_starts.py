"""New cards start no app empty whose backups survive, and a new cluster gets no alarm."""

from dataclasses import replace

import pytest

from picluster.controller.edits.empty_starts import refuse_empty_start
from picluster.controller.edits.node_notes import NodeNotes
from picluster.controller.edits.verdict import judge_edit
from picluster.errors import BackupError, ProvisionError, WrongPasswordError
from tests.controller.edits.house import NAMES
from tests.controller.edits.test_rules import NewCards
from tests.data_safety.search import fault_of
from tests.support.tables import cases

NAS = "rest:https://nas.home/home"
SILENT = BackupError("it is silent")
ALL_NEW = NewCards(*NAMES)


class History:
    def __init__(self, answers):
        self.answers, self.asked, self.has_recorded = answers, [], False

    def has_versions(self, place, _nodes):
        self.asked.append(place)
        if isinstance(self.answers[place], Exception):
            raise self.answers[place]
        return self.answers[place]

    def record_data(self):
        self.has_recorded = True


@cases(
    "edit, known, answers, is_refused",
    {
        "it has backups": (ALL_NEW, {}, {NAS: True}, True),
        "a folder without replicas": (NewCards(*NAMES, keep="", nodes=("pi1",)), {}, {NAS: True}, True),
        "the first card of three": (NewCards(*NAMES).given(off=["pi2", "pi3"]), {}, {NAS: True}, True),
        "it has none": (ALL_NEW, {}, {NAS: False}, False),
        "unknown is not empty": (ALL_NEW, {}, {NAS: SILENT}, True),
        "a new cluster's server is not ready": (ALL_NEW, {"is_first_setup": True}, {NAS: SILENT}, False),
        "an old copy of the secrets": (ALL_NEW, {"is_first_setup": True}, {NAS: True}, True),
        "the password was lost": (ALL_NEW, {"is_first_setup": True}, {NAS: WrongPasswordError("it differs")}, True),
        "the repository was on a card": (NewCards(*NAMES, more='[backup]\nto = "pi3"'), {}, {}, False),
        "the second one is left": (
            NewCards(*NAMES, more='[backup]\nto = "pi3"\nalso = "/mnt/usb"'),
            {},
            {"/mnt/usb": True},
            True,
        ),
        "the app is left out": (NewCards(*NAMES, more=f'[backup]\nto = "{NAS}"\nwithout = ["app"]'), {}, {}, False),
        "a card knows": (NewCards("pi1", "pi2"), {}, {}, False),
        "the marker knows": (ALL_NEW, {"expects_data": True}, {}, False),
        "no card is new": (NewCards(), {}, {}, False),
    },
)
def test_the_repository_is_asked_if_nothing_else_can_tell(edit, known, answers, is_refused):
    situation, history = replace(edit.situation(), **known), History(answers)
    if is_refused:
        with pytest.raises(ProvisionError, match="picluster recover"):
            refuse_empty_start(situation, list(situation.seen), history)
    else:
        refuse_empty_start(situation, list(situation.seen), history)
    assert history.asked == list(answers)
    assert history.has_recorded is (True in answers.values())


@pytest.mark.parametrize("to", ["pi2", "pi3", NAS])
@pytest.mark.parametrize("off", [(), ("pi1",), ("pi3",), ("pi2", "pi3")])
@pytest.mark.parametrize("expects_data", [False, True], ids=["up", "node replace"])
def test_a_new_cluster_is_set_up_in_any_order(to, off, expects_data):
    edit = NewCards(*NAMES, more=f'[backup]\nto = "{to}"').given(off=off)
    situation = replace(edit.situation(), is_first_setup=True, expects_data=expects_data)
    assert judge_edit(situation).refusals == ()
    notes = NodeNotes(situation, tuple(situation.seen), None, None, "me")
    assert not [notice for notice in notes.describe_missing_data() if "picluster recover" in notice]


def test_an_old_copy_of_the_secrets_does_not_outweigh_a_node():
    assert judge_edit(replace(NewCards("pi2", "pi3").situation(), is_first_setup=True)).refusals


NEW_CARDS = [("new_card", 0), ("new_card", 1), ("new_card", 2), ("up",)]
TOGGLE = [("switch", 0), ("switch", 1)]
TWO_NEW = [("new_card", 1), ("new_card", 0), ("up_while_a_pi_dies", 5)]


@pytest.mark.slow
@pytest.mark.parametrize("nights", [1, 2], ids=["without the marker", "with it"])
@cases(
    "steps",
    {
        "all cards are new": NEW_CARDS,
        "two are off when the third gets its card": [*TWO_NEW, *TOGGLE, ("new_card", 2), ("up",), *TOGGLE],
    },
)
def test_played_pis_end_on_the_backup(steps, nights):
    assert fault_of(("copied",), [*[("back_up",)] * nights, *steps, ("follow_advice",)]) is None
