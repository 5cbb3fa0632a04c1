"""Which state is a fault, and after how long: the table "Messages" of docs/reference/alerts.md."""

import math
from dataclasses import replace
from types import SimpleNamespace

import pytest

from picluster.core.conditions.reasons import Code, make_reason
from picluster.core.model.containers import Volume
from picluster.core.model.events import Severity
from picluster.core.model.services import RunMode, Service
from picluster.core.model.snapshot import BackupState, DataView, MoveView, NodeState
from picluster.core.model.vitals import Vitals
from picluster.notifications.rules import upkeep_alerts
from picluster.notifications.rules.alert_timers import Absences, absent_nodes
from picluster.notifications.rules.ledger import Entry, Ledger
from picluster.notifications.rules.outage_alerts import Outages, describe_protection, make_no_agent_alert
from picluster.notifications.settings import Expiry
from tests.notifications.rules.snapshots import ADDRESS, LEFT, SILENT, cluster, wiki

INFO, WARNING, BAD = Severity
MINUTE_S, DAY_S, NOW_S = 60, 86_400, 2_000_000_000
PAGES = Volume("pages", "/srv/pages", ("pi1", "pi2"))
INVENTORY = SimpleNamespace(
    services=(Service("wiki", "wiki.service", RunMode.ONCE, start_s=50, stop_s=20, volumes=(PAGES,)),)
)
VACANT, MAINTAINED = replace(ADDRESS, holder=None), {"maintenance_s": 0}


def alerts(snapshot, *told, with_notifier=(), protected=("wiki",)):
    """By key, in a cluster that was well before."""
    absences = Absences()
    absences.observe(cluster(), ())
    absences.observe(snapshot, ())
    outages = Outages(snapshot, INVENTORY, absences, protected, Ledger(told))
    found = (
        *(
            outages.judge_majority(),
            *outages.generate_alerts(with_notifier, NOW_S),
            *upkeep_alerts.judge_volume_space(snapshot, INVENTORY),
        ),
        *(
            *upkeep_alerts.judge_boards(snapshot),
            *upkeep_alerts.judge_links(snapshot),
            *upkeep_alerts.judge_backups(snapshot),
            *upkeep_alerts.judge_certificate_renewals(snapshot),
        ),
    )
    return {alert.key: alert for alert in found}


def board(**readings):
    return cluster(pi1={"vitals": Vitals(**readings)})


def noting(code, *values, **changes):
    return cluster(wiki(reasons=(make_reason(code, *values),), **changes))


def node_noting(code, *values):
    return cluster(pi1={"reasons": (make_reason(code, *values),)})


def backup(state, age_s=None, **changes):
    return cluster(wiki(data=DataView(backup=state, backup_age_s=age_s), **changes))


@pytest.mark.parametrize(
    ("snapshot", "key", "severity", "delay_s"),
    [
        (cluster(pi3=SILENT), "node:pi3", BAD, 10),
        (cluster(pi3=LEFT), "node:pi3", BAD, 15 * MINUTE_S),
        (cluster(pi2=SILENT, pi3=SILENT), "majority", BAD, 10),
        (cluster(pi2=LEFT, pi3=SILENT), "majority", BAD, 10),
        (cluster(pi2=LEFT, pi3=LEFT), "majority", BAD, 15 * MINUTE_S),
        (cluster(wiki("failed")), "service:wiki", BAD, 30),
        (cluster(wiki("starting")), "service:wiki", BAD, 2 * (50 + 20)),
        (cluster(wiki("failed"), pi3=LEFT), "service:wiki", BAD, 15 * MINUTE_S),
        (cluster(wiki("failed"), pi1=MAINTAINED), "service:wiki", BAD, DAY_S),
        (cluster(wiki(pi2="failed")), "service:wiki", WARNING, 2 * MINUTE_S),
        (cluster(address=VACANT), "address:web", BAD, 30),
        (node_noting(Code.ADDRESS_OUTSIDE, "web", "198.51.100.0/24"), "address:web", BAD, 30),
        (noting(Code.ONE_COPY), "failover:wiki", WARNING, 2 * MINUTE_S),
        (noting(Code.COPY_UNDER_WAY, "pi2", "43 %"), "failover:wiki", WARNING, 15 * MINUTE_S),
        (cluster(wiki(pi2_reasons=(make_reason(Code.OUTDATED),))), "failover:wiki", WARNING, 15 * MINUTE_S),
        (cluster(wiki(pi2="missing"), pi2={"state": NodeState.STANDBY}), "failover:wiki", WARNING, DAY_S),
        (cluster(wiki(), pi3=SILENT), "failover:wiki", WARNING, math.inf),  # part of the message about its cause
        (cluster(wiki(pi2="failed")), "failover:wiki", WARNING, math.inf),
        (noting(Code.VOLUME_FULL, "pages"), "volume:pages", BAD, 10),
        (noting(Code.LAYER_LARGE, "pages", "pi2", "wiki", "1 GB"), "volume:pages", WARNING, 5 * MINUTE_S),
        (noting(Code.VOLUME_LOW, "pages", 91), "volume:pages", WARNING, 5 * MINUTE_S),
        (board(disk_percent=98), "card:pi1", BAD, 10),
        (board(disk_percent=90), "card:pi1", WARNING, 5 * MINUTE_S),
        (board(disk_read_only=True), "file-system:pi1", BAD, 10),
        (board(throttled=0x1), "voltage:pi1", BAD, 10),
        (board(throttled=0x10000), "voltage:pi1", WARNING, 10),
        (board(temperature_c=85), "heat:pi1", BAD, MINUTE_S),
        (board(temperature_c=80), "heat:pi1", WARNING, 5 * MINUTE_S),
        (node_noting(Code.LINK_LOSSY, 20), "link:pi1", WARNING, MINUTE_S),
        (backup(BackupState.FAILED), "backup:wiki", BAD, 20 * MINUTE_S),
        (backup(BackupState.OLD, 3 * DAY_S), "backup:wiki", WARNING, 20 * MINUTE_S),
        (backup(BackupState.NEVER), "backup:wiki", WARNING, 2 * DAY_S),
        (noting(Code.CERTIFICATE_MISSING, name="certificates"), "certificate", BAD, 20 * MINUTE_S),
        (noting(Code.CERTIFICATE_NOT_RENEWED, name="certificates"), "certificate", WARNING, 20 * MINUTE_S),
    ],
)
def test_a_fault_has_its_key_and_its_delay(snapshot, key, severity, delay_s):
    alert = alerts(snapshot)[key]
    assert (alert.severity, alert.delay_s) == (severity, delay_s)


@pytest.mark.parametrize(
    ("snapshot", "key", "title"),
    [
        (cluster(), "node:pi2", "pi2 is back"),
        (cluster(pi3=SILENT), "majority", "The cluster has a majority again"),
        (cluster(), "address:web", "web is reachable again on pi1"),
        (cluster(), "link:pi1", "The link to pi1 has recovered"),
        (cluster(wiki()), "service:wiki", "wiki is running again on pi1"),
        (cluster(wiki(app="notes")), "failover:notes", "notes has a successor again"),
        (cluster(wiki("stopped", stopped=True)), "service:wiki", "wiki was stopped by hand"),
        (cluster(wiki()), "volume:pages", "Volume pages has space again"),
        (board(throttled=0), "voltage:pi1", "Back to normal. Voltage on pi1: enough"),
        (backup(BackupState.FRESH), "backup:wiki", "wiki is backed up again"),
        (cluster(wiki(name="certificates")), "certificate", "All public certificates are up to date"),
    ],
)
def test_the_end_of_a_fault(snapshot, key, title):
    alert = alerts(snapshot)[key]
    assert (alert.is_problem, alert.title) == (False, title)


@pytest.mark.parametrize(
    ("snapshot", "key"),
    [
        (board(), "heat:pi1"),
        (cluster(pi3=SILENT), "link:pi3"),
        (cluster(wiki("failed")), "volume:pages"),
        (cluster(wiki("failed"), address=VACANT), "address:web"),
        (backup(BackupState.UNKNOWN), "backup:wiki"),
        (backup(BackupState.OLD, stopped=True), "backup:wiki"),
        (cluster(wiki(name="never-protected", pi2="missing")), "failover:never-protected"),
        (cluster(), "certificate"),
    ],
)
def test_what_is_unknown_intended_or_told_otherwise_neither_begins_nor_ends_a_fault(snapshot, key):
    assert key not in alerts(snapshot)


def moved(*services, previous="pi3", ago_s=8.0):
    """pi3 was heard 12 s ago, and a service on pi1 has answered for 3 s."""
    return cluster(*services, pi3=SILENT, address=replace(ADDRESS, last_move=MoveView(previous, "pi1", "", 148, ago_s)))


@pytest.mark.parametrize(
    ("snapshot", "key", "beginning"),
    [
        (moved(wiki()), "node:pi3", "wiki moved to pi1 and was down for 9 s. No failover left until pi3 is back."),
        (moved(wiki(run=RunMode.EVERYWHERE)), "node:pi3", "wiki moved to pi1 and was down for 148 ms."),
        (moved(ago_s=12), "node:pi3", "The address web moved to pi1 and was down for 148 ms."),
        (moved(ago_s=13), "node:pi3", "No failover left"),
        (moved(previous="pi2"), "node:pi3", "No failover left"),
        (moved(wiki("starting")), "node:pi3", "wiki starting on pi1"),
        (cluster(pi3=SILENT, voters=("pi2",)), "node:pi3", "Failover still works"),
        (cluster(wiki(pi2="missing"), pi3=SILENT, voters=("pi2",)), "node:pi3", "No failover for wiki until pi3 is back"),
        (noting(Code.ONE_COPY), "failover:wiki", "wiki would go down if pi1 failed: one copy of its data"),
        (noting(Code.VOLUME_FULL, "pages"), "volume:pages", "wiki cannot save its data"),
        (board(throttled=0x1), "voltage:pi1", "Below 4.63 V"),
        (backup(BackupState.OLD, 3 * DAY_S), "backup:wiki", "Its last backup is 3 d old"),
        (backup(BackupState.FAILED), "backup:wiki", "It has no backup yet. The last attempt failed"),
    ],
)
def test_the_text_names_the_consequences(snapshot, key, beginning):
    assert alerts(snapshot)[key].text.startswith(beginning)


@pytest.mark.parametrize(
    ("snapshot", "with_notifier", "key", "advice"),
    [
        (cluster(pi3=SILENT), (), "node:pi3", "Check its power supply and network cable"),
        (cluster(pi3=SILENT), ("pi3",), "node:pi3", "picluster logs pi3"),
        (cluster(pi3=LEFT), (), "node:pi3", "picluster node remove pi3"),
        (cluster(wiki("failed", reasons=(make_reason(Code.DATA_LOST),)), pi3=SILENT), (), "node:pi3", "picluster recover"),
        (cluster(wiki("starting")), (), "service:wiki", "picluster services logs wiki"),
        (noting(Code.ONE_COPY), (), "failover:wiki", "picluster doctor"),
        (cluster(address=VACANT), (), "address:web", "picluster status"),
    ],
)
def test_the_advice_suits_the_cause(snapshot, with_notifier, key, advice):
    assert alerts(snapshot, with_notifier=with_notifier)[key].advice.endswith(advice)


@pytest.mark.parametrize(
    ("state", "hold_s", "explains"), [("running", 0, ()), ("starting", 8, ()), ("failed", 8, ("service:wiki",))]
)
def test_the_message_about_a_node_waits_for_its_services(state, hold_s, explains):
    alert = alerts(cluster(wiki(state), pi3=SILENT))["node:pi3"]
    assert (alert.hold_s, alert.explains) == (hold_s, explains)


@pytest.mark.parametrize(
    ("snapshot", "told", "key", "delay_s"),
    [
        (cluster(pi2=LEFT, pi3=SILENT), Entry("node:pi3", 1, BAD), "majority", 15 * MINUTE_S),
        (cluster(pi2=LEFT, pi3=SILENT), Entry("node:pi3", 1, BAD, flapping=True), "majority", 10),
        (cluster(wiki("failed"), pi3=LEFT), Entry("node:pi3", 1, BAD), "service:wiki", 30),
    ],
)
def test_a_node_whose_absence_was_told_is_neither_a_surprise_nor_an_excuse(snapshot, told, key, delay_s):
    assert alerts(snapshot, told)[key].delay_s == delay_s


@pytest.mark.parametrize(
    ("told", "severity"),
    [
        ({"severity": BAD}, INFO),
        ({"severity": WARNING}, WARNING),
        ({"begins_s": (NOW_S - 100,)}, INFO),
        ({"begins_s": (NOW_S - 101,)}, WARNING),
    ],
)
def test_a_failure_of_100_s_ago_is_not_told_again_if_its_outage_was(told, severity):
    assert alerts(cluster(wiki(pi2="failed")), Entry("service:wiki", **told))["service:wiki"].severity is severity


@pytest.mark.parametrize(
    ("snapshot", "sentence"),
    [
        (cluster(wiki()), "All services have a successor again"),
        (noting(Code.ONE_COPY), "All services are running, but there is no successor for wiki"),
        (cluster(wiki(), pi3=SILENT), "pi3 is still down"),
        (cluster(wiki("failed")), ""),
        (cluster(), ""),
    ],
)
def test_what_the_end_of_an_outage_says_of_the_rest(snapshot, sentence):
    assert describe_protection(snapshot) == sentence


@pytest.mark.parametrize(
    ("lifetime_days", "left_days", "severity"),
    [(800, 60, INFO), (800, 59.9, WARNING), (80, 20, INFO), (80, 19.9, WARNING), (80, 7, WARNING), (80, 6.9, BAD)],
)
def test_a_certificate_in_the_last_quarter_of_its_lifetime(lifetime_days, left_days, severity):
    ends_s = NOW_S + left_days * DAY_S
    [alert] = upkeep_alerts.judge_certificate_expiries([Expiry("wiki.home", ends_s, ends_s - lifetime_days * DAY_S)], NOW_S)
    assert (alert.key, alert.severity, alert.delay_s) == ("certificate:wiki.home", severity, 10 * MINUTE_S)


@pytest.mark.parametrize(
    ("known", "seen", "stopped", "excused_s"),
    [
        ((), [SILENT], (), 15 * MINUTE_S),  # not set up yet
        (("pi3",), [SILENT], (), 3 * MINUTE_S),  # boots later than this node
        ((), [{}, SILENT], (), 0),
        ((), [{}, SILENT], ("pi3",), 15 * MINUTE_S),
        ((), [{}, LEFT, {}, SILENT], (), 0),
        ((), [MAINTAINED, LEFT], (), DAY_S),
    ],
)
def test_for_how_long_an_absence_is_excused(known, seen, stopped, excused_s):
    absences = Absences(known)
    for changes in seen:
        absences.observe(cluster(pi3=changes), stopped)
    assert absences.excused_s("pi3") == excused_s


@pytest.mark.parametrize(("pi3", "loss", "absent"), [(SILENT, None, ["pi3"]), (SILENT, 0, []), (LEFT, 0, ["pi3"])])
def test_a_node_that_another_one_hears_is_not_absent(pi3, loss, absent):
    assert [node.name for node in absent_nodes(cluster(pi2={"hears": (0, None, loss)}, pi3=pi3))] == absent


def test_a_missing_agent_counts_as_a_missing_majority():
    assert (make_no_agent_alert("pi1").key, make_no_agent_alert("pi1").severity) == ("majority", BAD)
