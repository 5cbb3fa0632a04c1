"""The rules of `recover`, case by case: which data a service goes on with, where, and who is given up."""

from dataclasses import replace

import pytest

from picluster.controller.recovery.decision import DataOrigin, decide_recovery
from picluster.controller.recovery.plan_description import describe_steps_after_recovery, phrase_confirmation
from picluster.controller.recovery.surviving_state import CANNOT_LIST_YET
from picluster.errors import PiclusterError
from picluster.inventory.editing import force_voters_in_inventory
from picluster.volumes.rules.record import Record
from tests.controller.recovery.test_decision import (
    BOTH,
    COPY,
    ELSEWHERE,
    EPOCH,
    HALF,
    MIRRORED,
    NEW_CARD,
    ONLY_PI1,
    TEXT,
    backup,
    copy,
    found,
    outcome,
    said,
)
from tests.support.tables import cases

CURRENT, OLDER_COPY, BACKUP = DataOrigin.CURRENT, DataOrigin.OLDER_COPY, DataOrigin.BACKUP
THREE = TEXT.replace('["pi1", "pi2"]', '["pi1", "pi2", "pi3"]')
PLAIN = ELSEWHERE.replace('nodes = ["pi1", "pi2"]\nkeep = "10 s"', 'nodes = ["pi1"]')
NO_BACKUP, LEFT_OUT = TEXT.partition("[backup]")[0], TEXT + 'without = ["diary"]\n'
NO_SERVICE = TEXT.partition("[volumes")[0]
FOUR = ELSEWHERE + '[nodes.pi4]\n[quorum]\nvoters = ["pi1", "pi2", "pi3"]\n'
WITNESS = FOUR.replace("[nodes.pi3]", '[nodes.pi3]\nrole = "witness"').replace('to = "pi3"', 'to = "pi4"')
CANDIDATE = FOUR.replace('candidates = ["pi1", "pi2"]', 'candidates = ["pi1", "pi2", "pi4"]')
GATEWAY = NO_SERVICE + '[network]\ngateway = "192.0.2.1"\n[quorum]\nvoters = ["pi1", "pi2"]\ntwo_node = "gateway"\n'
SECOND_FIRST = ELSEWHERE.replace('nodes = ["pi1", "pi2"]', 'nodes = ["pi2", "pi1"]')
ON_DISK = PLAIN.replace('nodes = ["pi1"]', 'nodes = ["pi1"]\ndisks = { pi1 = "A" }')
UNSAVED_EVERYWHERE = PLAIN.partition("[backup]")[0].replace('address = "web"', 'run = "everywhere"')
RECENT, STALE = copy("3-8", 60), copy("3-2", 9_000)

# The inventory, the voters' record, the copies on the Pis that answer, and with what the service goes on where.
SOURCES = {
    "two current copies": (TEXT, BOTH, {"pi1": COPY, "pi2": COPY}, CURRENT, "pi1"),
    "the first node of the volume wins a tie": (SECOND_FIRST, BOTH, {"pi1": COPY, "pi2": COPY}, CURRENT, "pi2"),
    "a current copy beats one with a later date": (THREE, BOTH, {"pi2": COPY, "pi3": copy("3-6", 60)}, CURRENT, "pi2"),
    "a copy exactly at the floor": (TEXT, BOTH, {"pi2": copy("3-5", 60)}, CURRENT, "pi2"),
    "an old card beside a current copy": (TEXT, BOTH, {"pi1": STALE, "pi2": COPY}, CURRENT, "pi2"),
    "a volume that was never used": (TEXT, Record(), {"pi1": None, "pi2": None, "pi3": None}, CURRENT, "pi1"),
    "only a silent voter could know of its data": (ELSEWHERE, Record(), {"pi1": None, "pi2": None}, BACKUP, "pi1"),
    "a plain directory": (PLAIN, Record(), {"pi1": None}, CURRENT, "pi1"),
    "the first of two older copies is newer": (THREE, ONLY_PI1, {"pi2": RECENT, "pi3": STALE}, OLDER_COPY, "pi2"),
    "the second of two older copies is newer": (THREE, ONLY_PI1, {"pi2": STALE, "pi3": RECENT}, OLDER_COPY, "pi3"),
    "the oldest copy has a clock that is behind": (THREE, ONLY_PI1, {"pi2": copy("3-2", 5), "pi3": COPY}, OLDER_COPY, "pi3"),
    "the newest has a clock that is behind": (THREE, ONLY_PI1, {"pi2": STALE, "pi3": copy("3-8", 0)}, OLDER_COPY, "pi3"),
    "an older copy beats a new card": (TEXT, ONLY_PI1, {"pi1": NEW_CARD, "pi2": STALE}, OLDER_COPY, "pi2"),
    "a copy that the voters have forgotten": (TEXT, Record(), {"pi2": COPY}, OLDER_COPY, "pi2"),
    "half of a mirror that was struck out": (MIRRORED.partition("[backup]")[0], ONLY_PI1, {"pi2": HALF}, OLDER_COPY, "pi2"),
    "half of a mirror and a backup of 0.4.0": (MIRRORED, BOTH, {"pi2": HALF}, DataOrigin.UNDECIDED, "pi2"),
    "a disk that is not connected": (ON_DISK, BOTH, {"pi1": NEW_CARD, "pi3": None}, DataOrigin.UNDECIDED, "pi1"),
    "a disk cannot go to another Pi": (ON_DISK, BOTH, {"pi2": None, "pi3": None}, DataOrigin.NO_NODE, ""),
    "a new card for a service that runs everywhere": (
        UNSAVED_EVERYWHERE,
        Record(),
        {"pi1": NEW_CARD, "pi3": None},
        DataOrigin.EMPTY,
        "pi1",
    ),
    "a listed node has lost its copy": (TEXT, BOTH, {"pi1": None, "pi3": None}, BACKUP, "pi1"),
    "a plain directory on a new card": (PLAIN, Record(), {"pi1": NEW_CARD}, BACKUP, "pi1"),
    "a mirror on a new card": (MIRRORED, BOTH, {"pi2": NEW_CARD}, BACKUP, "pi2"),
    "a candidate gets the volume first": (CANDIDATE, BOTH, {"pi3": None, "pi4": None}, BACKUP, "pi4"),
    "a witness gets no volume": (WITNESS, BOTH, {"pi3": None}, DataOrigin.NO_NODE, ""),
    "no copy is added without a backup": (LEFT_OUT, BOTH, {"pi3": None}, DataOrigin.NO_NODE, ""),
    "the backups were on a replaced card": (TEXT, BOTH, {"pi2": None, "pi3": NEW_CARD}, DataOrigin.NOTHING, "pi2"),
    "the service is left out of backups": (LEFT_OUT, BOTH, {"pi2": None, "pi3": None}, DataOrigin.NOTHING, "pi2"),
    "there are no backups": (NO_BACKUP, BOTH, {"pi2": None, "pi3": None}, DataOrigin.NOTHING, "pi2"),
}


@cases("text, record, copies, source, node", SOURCES)
def test_with_which_data_a_service_goes_on(text, record, copies, source, node):
    assert outcome(found(text, record, **copies))[:2] == (source, node)


def test_a_copy_that_cannot_be_read_is_not_taken_for_lost():
    state = found(TEXT, BOTH, pi1=None, pi2=None, pi3=None)
    assert outcome(state)[0] is BACKUP
    unreadable = replace(state.nodes["pi1"], unreadable=("diary",))
    assert outcome(replace(state, nodes={**state.nodes, "pi1": unreadable}))[0] is DataOrigin.UNDECIDED


def test_each_source_has_a_case():
    assert {source for *_, source, _ in SOURCES.values()} == set(DataOrigin)


OLD, ASKED = backup(9_000, "3-1", "a"), DataOrigin.UNDECIDED


@cases(
    "backups, source, key, told",
    {
        "a later position, by a clock that is behind": ([backup(61, "3-9")], BACKUP, "1", "not used: the copy on pi2 from"),
        "the same position": ([backup(1, "3-8")], OLDER_COPY, None, "not used: the backup from"),
        "of 0.4.0, a second newer": ([backup(59)], BACKUP, "1", "(59 s ago, 11111111)"),
        "of 0.4.0, as old": ([backup(60)], OLDER_COPY, None, "not used: the backup from"),
        "of 0.4.0, by a wrong date": ([backup(1, wrong_date=True)], ASKED, None, "--use diary=pi2"),
        "much smaller": ([backup(5, "3-9", smaller=True), OLD], BACKUP, "1", "picluster restore diary --id aaaaaaaa"),
        "incomplete": ([backup(5, "3-9", incomplete=True), OLD], ASKED, None, "--use diary=aaaaaaaa"),
        "damaged": ([backup(5, "3-9", damaged=True), OLD], ASKED, None, "--use diary=11111111"),
        "of data that a restore has replaced": ([backup(5, "3-9", before_restore=True)], ASKED, None, "before a restore"),
        "of an empty start": (
            [backup(5, "1-1", identity="other", begun_anew=True), OLD],
            ASKED,
            None,
            "after an empty start",
        ),
        "of other data, long ago": ([backup(9_000, "9-1", identity="other")], OLDER_COPY, None, "not used: the backup from"),
        "not seen": ("the NAS is off", ASKED, None, "it is waiting because the NAS is off"),
    },
)
def test_backups_against_an_older_copy_of_a_minute_ago(backups, source, key, told):
    left = found(record=ONLY_PI1, backups=backups, pi2=RECENT, pi3=None)
    [rescue] = decide_recovery(left).rescues
    assert (rescue.source, rescue.version and rescue.version.id[0], rescue.new_copies) == (source, key, ())
    assert told in said(left)
    for choice in rescue.choices:
        assert not decide_recovery(replace(left, choices={"diary": choice})).rescues[0].waits, choice


def test_a_choice_that_is_none_is_refused():
    left = found(record=ONLY_PI1, backups="the NAS is off", pi2=RECENT, pi3=None)
    with pytest.raises(PiclusterError, match=r"pi3 is not a valid choice for diary\. Choose from: pi2"):
        decide_recovery(replace(left, choices={"diary": "pi3"}))


@pytest.mark.parametrize("backups", [[backup(1, "3-7")], "the NAS is off"])
def test_no_backup_replaces_a_copy_that_a_majority_knows_to_be_current(backups):
    assert outcome(found(backups=backups, pi2=COPY, pi3=None)) == (CURRENT, "pi2", 0, ())


def test_a_survivor_that_had_been_off_gets_the_newer_backup():
    assert outcome(found(ELSEWHERE, backups=[backup(60, "4-2")], pi2=COPY))[0] is BACKUP


def test_a_disk_outlives_the_card():
    left = found(ON_DISK, replace(BOTH, current=("pi1",)), pi1=NEW_CARD, pi2=None, pi3=None)
    new_card = replace(left.nodes["pi1"], disks={"A": {"diary": COPY}})
    assert outcome(replace(left, nodes={**left.nodes, "pi1": new_card})) == (CURRENT, "pi1", 0, ())


def test_the_owner_says_whether_a_volume_that_is_left_goes_back_with_one_that_is_lost():
    left = found(
        with_album("web", "album", "diary"), backups=[backup(60, "3-1", paths=("/srv/diary", "/srv/album"))], pi2=None
    )
    [rescue] = decide_recovery(left).rescues
    assert rescue.choices == ("11111111+pi2", "11111111", "empty")
    [rescue] = decide_recovery(replace(left, choices={rescue.name: "11111111+pi2"})).rescues_with_work
    assert [volume.name for volume in rescue.kept] == ["album"]


def test_the_newest_record_of_any_survivor_counts():
    unaware, aware = found(pi2=COPY), found(record=ONLY_PI1, pi3=None)
    assert outcome(replace(unaware, nodes={**unaware.nodes, **aware.nodes}))[0] is OLDER_COPY


@cases(
    "text, copies, voters",
    {
        "two of three": (TEXT, {"pi1": COPY, "pi3": None}, ()),
        "one of three": (TEXT, {"pi1": COPY}, ("pi1",)),
        "a new card has no vote yet": (TEXT, {"pi1": COPY, "pi3": NEW_CARD}, ("pi1", "pi3")),
        "a node without a vote makes no majority": (FOUR, {"pi1": COPY, "pi4": None}, ("pi1",)),
        "no voter is left": (FOUR + "[nodes.pi5]", {"pi4": None, "pi5": None}, ("pi4",)),
        "one of two and the gateway": (GATEWAY, {"pi1": None}, ()),
        "an older copy needs no new epoch": (TEXT, {"pi2": STALE, "pi3": None}, ()),
        "the silent Pi had no copy": (ELSEWHERE, {"pi1": None, "pi2": None}, ()),
        "the silent Pi had the only data": (NO_BACKUP, {"pi2": None, "pi3": None}, ("pi2", "pi3")),
    },
)
def test_silent_pis_are_given_up_only_if_that_is_needed(text, copies, voters):
    assert decide_recovery(found(text, **copies)).voters == voters


@cases(
    "copies, accepted",
    {
        "the other half is given up": ({"pi2": HALF}, 1),
        "a majority is left": ({"pi2": HALF, "pi3": None}, 0),
        "the other half has a new card": ({"pi1": NEW_CARD, "pi2": HALF}, 0),
    },
)
def test_when_the_current_half_of_a_mirror_is_accepted(copies, accepted):
    assert outcome(found(MIRRORED, backups=[], **copies))[:3] == (CURRENT, "pi2", accepted)


@pytest.mark.parametrize(("copies", "source"), [({"pi1": STALE}, CURRENT), ({"pi1": NEW_CARD}, BACKUP)])
def test_a_service_that_runs_is_left_alone_except_on_a_new_card(copies, source):
    assert outcome(replace(found(ELSEWHERE, **copies), running={"diary"}))[:2] == (source, "pi1")


def with_album(address, *volumes):
    return (
        f'{ELSEWHERE}[addresses.other]\naddress = "192.0.2.51"\n[volumes.album]\nnodes = ["pi2"]\n'
        f'[services.album]\nunit = "album"\naddress = "{address}"\nvolumes = {list(volumes)}\n'
    )


EVERYWHERE = ELSEWHERE.replace('keep = "10 s"', "").replace('address = "web"', 'run = "everywhere"')


@cases(
    "text, copies, rescues",
    {
        "services of one address stay together": (
            with_album("web", "album"),
            {"pi1": COPY, "pi2": COPY},
            {("diary", CURRENT, "pi2"), ("album", CURRENT, "pi2")},
        ),
        "services of two addresses do not": (
            with_album("other", "album"),
            {"pi1": COPY, "pi2": COPY},
            {("diary", CURRENT, "pi1"), ("album", CURRENT, "pi2")},
        ),
        "a shared volume is decided once": (with_album("web", "album", "diary"), {"pi2": None}, {("diary", ASKED, "pi2")}),
        "each Pi has its own data": (
            EVERYWHERE,
            {"pi1": None, "pi2": NEW_CARD, "pi3": None},
            {("diary", CURRENT, "pi1"), ("diary", BACKUP, "pi2")},
        ),
        "none of these Pis is left": (EVERYWHERE, {"pi3": None}, {("diary", DataOrigin.NO_NODE, "")}),
    },
)
def test_several_services_or_places(text, copies, rescues):
    assert {(one.service.name, one.source, one.node) for one in decide_recovery(found(text, **copies)).rescues} == rescues


@cases(
    "text, copies, lines",
    {
        "all is well": (TEXT, {"pi1": COPY, "pi2": COPY, "pi3": None}, ["  diary: pi1 has its data", "Continue?"]),
        "a mirror loses nothing": (
            MIRRORED,
            {"pi2": HALF, "pi3": None},
            ["Only pi2 and pi3 are responding.", "  diary: pi2 has its data", "Is pi1 permanently off?"],
        ),
        "one survivor": (
            MIRRORED,
            {"pi3": None},
            [
                "Only pi3 is responding.",
                "pi1 and pi2 will be dropped, and pi3 will vote alone.",
                "  diary: it is waiting for a new pi1 or pi2 because no other node can hold its data",
                "Are pi1 and pi2 permanently off?",
            ],
        ),
        "new cards": (
            TEXT,
            {"pi1": NEW_CARD, "pi2": NEW_CARD, "pi3": None},
            [
                "New cards are in pi1 and pi2, which will be set up.",
                "  diary: it waits until pi1 is set up and can list the backups. You will then be asked again.",
                "Continue?",
            ],
        ),
    },
)
def test_what_the_owner_is_told_and_asked(text, copies, lines):
    left = found(text, backups=CANNOT_LIST_YET, **copies)
    assert [*said(left).splitlines(), phrase_confirmation(left)] == lines


@cases(
    "voters, steps",
    {
        "two voters": (("pi2", "pi3"), ["  to let pi1 vote again: picluster node add pi1 --voter"]),
        "three are enough": (("pi2", "pi3", "pi4"), []),
    },
)
def test_a_pi_that_was_given_up_comes_back(voters, steps):
    left = found(force_voters_in_inventory(TEXT, "home.toml", ["pi2", "pi3"], EPOCH), pi1=COPY, pi2=COPY, pi3=None)
    left = replace(left, epochs={"pi1": 1})
    assert "pi1 missed a recovery" in said(left)
    assert list(describe_steps_after_recovery(left, voters)) == steps
