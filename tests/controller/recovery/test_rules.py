"""The rules of `recover`, case by case: which data a service goes on with, where, and who is given up."""

from dataclasses import replace

from picluster.backup.versions import Version
from picluster.controller.edits.holdings import Copy
from picluster.controller.recovery.decision import Source, decide
from picluster.controller.recovery.text import next_steps, question
from picluster.inventory.editing import with_recovery
from picluster.volumes.rules.record import Record
from tests.controller.recovery.test_decision import (
    BOTH,
    COPY,
    ELSEWHERE,
    EPOCH,
    MIRRORED,
    NEW_CARD,
    NOW_S,
    ONLY_PI1,
    TEXT,
    found,
    outcome,
    said,
)
from tests.support.tables import cases

CURRENT, OLDER_COPY, BACKUP = Source.CURRENT, Source.OLDER_COPY, Source.BACKUP
THREE = TEXT.replace('["pi1", "pi2"]', '["pi1", "pi2", "pi3"]')
PLAIN = ELSEWHERE.replace('nodes = ["pi1", "pi2"]\nkeep = "10 s"', 'nodes = ["pi1"]')
NO_BACKUP, LEFT_OUT = TEXT.partition("[backup]")[0], TEXT + 'without = ["diary"]\n'
NO_SERVICE = TEXT.partition("[volumes")[0]
FOUR = ELSEWHERE + '[nodes.pi4]\n[quorum]\nvoters = ["pi1", "pi2", "pi3"]\n'
WITNESS = FOUR.replace("[nodes.pi3]", '[nodes.pi3]\nrole = "witness"').replace('to = "pi3"', 'to = "pi4"')
CANDIDATE = FOUR.replace('candidates = ["pi1", "pi2"]', 'candidates = ["pi1", "pi2", "pi4"]')
GATEWAY = NO_SERVICE + '[network]\ngateway = "192.0.2.1"\n[quorum]\nvoters = ["pi1", "pi2"]\ntwo_node = "gateway"\n'
SECOND_FIRST = ELSEWHERE.replace('nodes = ["pi1", "pi2"]', 'nodes = ["pi2", "pi1"]')
RECENT, STALE = Copy("3-8", 60), Copy("3-2", 9_000)

# The inventory, the voters' record, the copies on the Pis that answer, and with what the service goes on where.
SOURCES = {
    "two current copies": (TEXT, BOTH, {"pi1": COPY, "pi2": COPY}, CURRENT, "pi1"),
    "the first node of the volume wins a tie": (SECOND_FIRST, BOTH, {"pi1": COPY, "pi2": COPY}, CURRENT, "pi2"),
    "a current copy beats one with a later date": (THREE, BOTH, {"pi2": COPY, "pi3": RECENT}, CURRENT, "pi2"),
    "a copy exactly at the floor": (TEXT, BOTH, {"pi2": Copy("3-5", 60)}, CURRENT, "pi2"),
    "data without a snapshot": (TEXT, BOTH, {"pi1": Copy("", 60)}, CURRENT, "pi1"),
    "an old card beside a current copy": (TEXT, BOTH, {"pi1": STALE, "pi2": COPY}, CURRENT, "pi2"),
    "a volume that was never used": (TEXT, Record(), {"pi1": None, "pi2": None}, CURRENT, "pi1"),
    "a plain directory": (PLAIN, Record(), {"pi1": None}, CURRENT, "pi1"),
    "the first of two older copies is newer": (THREE, ONLY_PI1, {"pi2": RECENT, "pi3": STALE}, OLDER_COPY, "pi2"),
    "the second of two older copies is newer": (THREE, ONLY_PI1, {"pi2": STALE, "pi3": RECENT}, OLDER_COPY, "pi3"),
    "the oldest copy has a clock that is behind": (THREE, ONLY_PI1, {"pi2": Copy("3-2", 5), "pi3": COPY}, OLDER_COPY, "pi3"),
    "the newest has a clock that is behind": (THREE, ONLY_PI1, {"pi2": STALE, "pi3": Copy("3-8", 0)}, OLDER_COPY, "pi3"),
    "newer data without a snapshot": (THREE, ONLY_PI1, {"pi2": STALE, "pi3": Copy("", 60)}, OLDER_COPY, "pi3"),
    "older data without a snapshot": (THREE, ONLY_PI1, {"pi2": Copy("", 9_000), "pi3": RECENT}, OLDER_COPY, "pi3"),
    "an older copy beats a new card": (TEXT, ONLY_PI1, {"pi1": NEW_CARD, "pi2": STALE}, OLDER_COPY, "pi2"),
    "a copy that the voters have forgotten": (TEXT, Record(), {"pi2": COPY}, OLDER_COPY, "pi2"),
    "half of a mirror that was struck out": (MIRRORED, ONLY_PI1, {"pi2": None}, OLDER_COPY, "pi2"),
    "a listed node has lost its copy": (TEXT, BOTH, {"pi1": None, "pi3": None}, BACKUP, "pi1"),
    "a plain directory on a new card": (PLAIN, Record(), {"pi1": NEW_CARD}, BACKUP, "pi1"),
    "a mirror on a new card": (MIRRORED, BOTH, {"pi2": NEW_CARD}, BACKUP, "pi2"),
    "a candidate gets the volume first": (CANDIDATE, BOTH, {"pi3": None, "pi4": None}, BACKUP, "pi4"),
    "a witness gets no volume": (WITNESS, BOTH, {"pi3": None}, Source.NO_NODE, ""),
    "no copy is added without a backup": (LEFT_OUT, BOTH, {"pi3": None}, Source.NO_NODE, ""),
    "the backups were on a replaced card": (TEXT, BOTH, {"pi2": None, "pi3": NEW_CARD}, Source.NOTHING, "pi2"),
    "the service is left out of backups": (LEFT_OUT, BOTH, {"pi2": None, "pi3": None}, Source.NOTHING, "pi2"),
    "there are no backups": (NO_BACKUP, BOTH, {"pi2": None, "pi3": None}, Source.NOTHING, "pi2"),
}


@cases("text, record, copies, source, node", SOURCES)
def test_with_which_data_a_service_goes_on(text, record, copies, source, node):
    assert outcome(found(text, record, **copies))[:2] == (source, node)


def test_each_source_has_a_case():
    assert {source for *_, source, _ in SOURCES.values()} == set(Source)


@cases(
    "age_s, wrong_date, source, told_age_s",
    {
        "a second newer": (59, False, BACKUP, 59),
        "as old": (60, False, OLDER_COPY, 60),
        "a second older": (61, False, OLDER_COPY, 61),
        "this computer's clock is a little behind": (-5, False, BACKUP, 0),
        "newer by a wrong date": (1, True, OLDER_COPY, None),
        "dated next year": (-31_536_000, True, OLDER_COPY, None),
    },
)
def test_a_backup_against_an_older_copy_of_a_minute_ago(age_s, wrong_date, source, told_age_s):
    backups = {("diary", "pi2"): Version("1", "diary", NOW_S - age_s, (), wrong_date=wrong_date)}
    [rescue] = decide(replace(found(record=ONLY_PI1, pi2=RECENT, pi3=None), backups=backups)).work
    assert (rescue.source, rescue.copy_age_s, rescue.backup_age_s, rescue.new_copies) == (source, 60, told_age_s, ())


def test_no_backup_replaces_a_current_copy():
    assert decide(found(backup_age_s=1, pi2=COPY, pi3=None)).work == ()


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
    assert decide(found(text, **copies)).voters == voters


@cases(
    "copies, accepted",
    {
        "the other half is given up": ({"pi2": None}, 1),
        "a majority is left": ({"pi2": None, "pi3": None}, 0),
        "the other half has a new card": ({"pi1": NEW_CARD, "pi2": None}, 0),
    },
)
def test_when_the_current_half_of_a_mirror_is_accepted(copies, accepted):
    assert outcome(found(MIRRORED, **copies))[:3] == (CURRENT, "pi2", accepted)


@cases(
    "copies, awaited_on, source, node",
    {
        "it is left alone": ({"pi1": STALE}, "", CURRENT, "pi1"),
        "not on a new card": ({"pi1": NEW_CARD}, "", BACKUP, "pi1"),
        "a restore ends where it began": ({"pi1": COPY, "pi2": None}, "pi2", BACKUP, "pi2"),
    },
)
def test_a_service_that_runs(copies, awaited_on, source, node):
    left = replace(found(ELSEWHERE, **copies), running={"diary"}, awaited={("diary", awaited_on)})
    assert outcome(left)[:2] == (source, node)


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
        "a shared volume is restored once": (with_album("web", "album", "diary"), {"pi2": None}, {("diary", BACKUP, "pi2")}),
        "each Pi has its own data": (
            EVERYWHERE,
            {"pi1": None, "pi2": NEW_CARD, "pi3": None},
            {("diary", CURRENT, "pi1"), ("diary", BACKUP, "pi2")},
        ),
        "none of these Pis is left": (EVERYWHERE, {"pi3": None}, {("diary", Source.NO_NODE, "")}),
    },
)
def test_several_services_or_places(text, copies, rescues):
    assert {(one.service.name, one.source, one.node) for one in decide(found(text, **copies)).rescues} == rescues


@cases(
    "text, copies, lines",
    {
        "all is well": (TEXT, {"pi1": COPY, "pi2": COPY, "pi3": None}, ["  diary: pi1 has its data", "Go on?"]),
        "a mirror loses nothing": (
            MIRRORED,
            {"pi2": None, "pi3": None},
            ["Only pi2 and pi3 answer.", "  diary: pi2 has its data", "Is pi1 switched off for good?"],
        ),
        "one survivor": (
            MIRRORED,
            {"pi3": None},
            [
                "Only pi3 answers.",
                "pi1 and pi2 will be given up, and pi3 will vote alone.",
                "  diary: it waits for a new pi1 or pi2, since no other node can have its data",
                "Are pi1 and pi2 switched off for good?",
            ],
        ),
        "new cards": (
            TEXT,
            {"pi1": NEW_CARD, "pi2": NEW_CARD, "pi3": None},
            [
                "New cards are in pi1 and pi2, which will be set up.",
                "  diary: it is restored on pi1 from the newest backup, whose date is shown first. Later changes are lost.",
                "Go on?",
            ],
        ),
    },
)
def test_what_the_owner_is_told_and_asked(text, copies, lines):
    left = found(text, **copies)
    assert [*said(left).splitlines(), question(left)] == lines


@cases(
    "voters, steps",
    {
        "two voters": (("pi2", "pi3"), ["  to let pi1 vote again: picluster node add pi1 --voter"]),
        "three are enough": (("pi2", "pi3", "pi4"), []),
    },
)
def test_a_pi_that_was_given_up_comes_back(voters, steps):
    left = found(with_recovery(TEXT, "home.toml", ["pi2", "pi3"], EPOCH), pi1=COPY, pi2=COPY, pi3=None)
    left = replace(left, epochs={"pi1": 1})
    assert "pi1 missed a recovery" in said(left)
    assert list(next_steps(left, voters)) == steps
