"""Messages about space, power supplies, heat, links, updates, backups and certificates."""

from dataclasses import replace

import pytest

from picluster.core.conditions.reasons import Code, make_reason
from picluster.core.model.events import EventKind, Severity
from picluster.core.model.snapshot import BackupState, DataView
from picluster.core.model.vitals import Vitals
from picluster.core.vitals.card_usage import CardUsage, CardUser
from picluster.notifications.rules.upkeep_alerts import judge_certificate_expiries, judge_certificate_renewals
from picluster.notifications.settings import Expiry
from tests.notifications.rules.house import EPOCH_S, House
from tests.sites.acme.test_controller import noting

pytestmark = pytest.mark.slow


def test_a_volume_is_told_when_it_is_nearly_full_and_again_when_it_is_full():
    house = House()
    for note, time_s in (("volume data is 85 % full", 320), ("volume data is full", 20), ("", 30)):
        house.pis["pi2"].note = note
        house.run(time_s)
    assert house.titles == ["Volume data is 85 % full", "Volume data is full", "Volume data has space again"]
    assert [message.severity for _, _, message in house.received] == [Severity.WARNING, Severity.BAD, Severity.INFO]


@pytest.mark.parametrize(
    ("vitals", "title"),
    [
        (Vitals(disk_percent=100), "The card in pi3 is 100 % full"),
        (Vitals(disk_read_only=True), "File system on pi3: read-only"),
        (Vitals(throttled=0x10000), "Voltage on pi3: was too low"),
        (Vitals(temperature_c=86.0), "pi3 is at 86.0 °C"),
    ],
)
def test_a_bad_reading_is_told_with_the_advice_of_doctor(vitals, title):
    house = House()
    house.pis["pi3"].vitals = vitals
    house.run(70)
    assert house.titles == [title]
    assert house.texts[0].count(". ") >= 1


@pytest.mark.parametrize("node", ["pi1", "pi3"])
def test_the_message_about_a_card_waits_for_its_largest_users(node):
    house = House()
    pi = house.pis[node]
    pi.vitals = Vitals(disk_percent=100)
    pi.notifier.card = CardUsage(is_counting=True)
    house.run(40)
    assert house.titles == []
    pi.notifier.card = CardUsage((CardUser("container", 31_000_000_000, "hog", "/www"),))
    house.run(10)
    [text] = house.texts
    assert (
        "hog has written 31.0 GB outside its volumes, mostly in /www. "
        "These files are temporary. To delete them: picluster restart hog" in text
    )


def test_a_reading_does_not_end_because_its_node_is_down():
    house = House()
    house.pis["pi3"].vitals = Vitals(disk_percent=100)
    house.run(20)
    house.cut("pi3")
    house.run(60)
    house.pis["pi3"].vitals = Vitals(disk_percent=50)
    house.plug("pi3")
    house.run(40)
    assert house.titles[1:] == ["pi3 is down", "pi3 is back", "Back to normal. The card in pi3 is 50 % full"]


def test_a_weak_supply_of_all_pis_is_one_message():
    house = House()
    for pi in house.pis.values():
        pi.vitals = Vitals(throttled=0x10001)
        house.run(2)
    house.run(30)
    assert house.titles == ["Voltage on pi1: too low now, and 2 more"]


def test_a_lossy_link_is_told():
    house = House()
    lossy = (make_reason(Code.LINK_LOSSY, 20),)
    house.change = lambda snapshot: replace(snapshot, nodes=(replace(snapshot.nodes[0], reasons=lossy), *snapshot.nodes[1:]))
    house.run(70)
    assert house.titles == ["The link to pi1 is losing packets"]
    assert "its link loses about 20 % of its packets" in house.texts[0]


def test_an_update_that_is_undone_on_all_nodes_is_told_once():
    house = House()
    for pi in house.pis.values():
        pi.notifier.announce_incident(EventKind.UPDATE_UNDONE, "assistant", "it exited with code 1", EPOCH_S + house.now_s)
        house.run(10)
    assert house.titles == ["The update of assistant was rolled back"]
    assert "it exited with code 1" in house.texts[0]


@pytest.mark.parametrize(
    ("kind", "title"),
    [
        (EventKind.DATA_KEPT, "Data was set aside on pi3"),
        (EventKind.DATA_DAMAGED, "Damaged data on pi3"),
        (EventKind.STORAGE_FAILED, "Storage has failed on pi3"),
    ],
)
def test_what_befalls_several_volumes_of_a_node_is_told_once(kind, title):
    house = House()
    for volume in ("photos", "diary"):
        house.pis["pi3"].notifier.announce_incident(kind, "", f"it is about {volume}", EPOCH_S + house.now_s)
        house.run(10)
    assert house.titles == [title]
    assert "it is about photos" in house.texts[0]


@pytest.mark.parametrize(("state", "words"), [(BackupState.FAILED, "failed"), (BackupState.OLD, "is overdue")])
def test_a_bad_backup_is_told_and_ends_only_with_a_fresh_one(state, words):
    house = House()
    for backup, time_s, count in ((state, 1220, 1), (BackupState.UNKNOWN, 40, 1), (BackupState.FRESH, 40, 2)):
        data = DataView(backup=backup, backup_age_s=3 * 86_400)
        house.change = lambda snapshot, data=data: replace(snapshot, services=(replace(snapshot.services[0], data=data),))
        house.run(time_s)
        assert house.titles == [f"The backup of assistant {words}", "assistant is backed up again"][:count]
    assert house.texts[0].startswith("Its last backup is 3 d old")


def test_only_a_certificate_near_its_end_is_told():
    house = House(certificates=(Expiry("a.home", EPOCH_S + 30 * 86_400), Expiry("b.home", EPOCH_S + 90 * 86_400)))
    house.run(600)
    assert house.titles == ["The certificate for a.home expires on 2027-02-14"]


def test_a_certificate_of_90_days_is_told_in_its_last_quarter():
    expiry = Expiry("a.example.org", 90 * 86_400, 0)
    assert [found.is_problem for day in (60, 70) for found in judge_certificate_expiries([expiry], day * 86_400)] == [
        False,
        True,
    ]


@pytest.mark.parametrize(
    ("notes", "told"),
    [
        ((), []),
        (("", ""), [(Severity.INFO, "All public certificates are up to date")]),
        (("", "example.org was not renewed: wrong token"), [(Severity.WARNING, "A public certificate was not renewed")]),
        (("a.org was not renewed: no", "no certificate for b.org: no"), [(Severity.BAD, "A public certificate is missing")]),
    ],
)
def test_a_failed_renewal_is_told_with_its_reason(notes, told):
    conditions = list(judge_certificate_renewals(noting(*notes)))
    assert [(condition.severity, condition.title) for condition in conditions] == told
    assert all(notes[-1] in condition.text for condition in conditions)
