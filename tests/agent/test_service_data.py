"""The age of copies, the fill of volumes and the last backups get from one node into every node's snapshot."""

from __future__ import annotations

import time
from dataclasses import replace
from types import SimpleNamespace

import pytest

from picluster.agent.hosting.local_data import LocalData
from picluster.agent.observation.service_data import build_data_view
from picluster.agent.observation.service_urls import build_service_url
from picluster.agent.observation.snapshot_builder import PeerReport, take_snapshot
from picluster.backup.places import list_backed_up_services
from picluster.backup.system.node_files import Records
from picluster.backup.versions import Record
from picluster.backup.worker import report_backups
from picluster.core.conditions.app_parts import merge_app_parts
from picluster.core.model.messages import DataReport, DataReports, Services
from picluster.core.model.services import Rehearsal, RehearsalOutcome, ServiceReport, ServiceState
from picluster.core.model.snapshot import BackupState
from picluster.core.model.vitals import CompanionStatus, PartFailure
from picluster.failover.wire.fragments import split_into_fragments
from picluster.inventory.loader import load_for_nodes
from tests.agent.hosting.test_data_handovers import COPIED
from tests.agent.support.workbench import SECOND, Bench, inventory
from tests.apps.compose.folder import HOME as COMPOSE_HOME

BACKED_UP = f'{COPIED}[backup]\nto = "pi3"\n'
INVENTORY = inventory(more=BACKED_UP)
[HOME] = INVENTORY.services
DAY_S = 86_400


def backup(age_s=None, failure_age_s=None):
    return DataReport("home", knows_backups=True, backup_age_s=age_s, failure_age_s=failure_age_s)


@pytest.mark.parametrize(
    ("reports", "state"),
    [
        ({"pi1": backup(9 * DAY_S), "pi2": backup(60)}, BackupState.FRESH),
        ({"pi1": backup(9 * DAY_S), "pi2": backup()}, BackupState.OLD),
        ({"pi1": backup(9 * DAY_S)}, BackupState.UNKNOWN),
        ({"pi1": backup(), "pi2": backup()}, BackupState.NEVER),
        ({"pi1": backup(60, 500), "pi2": backup()}, BackupState.FAILED),
        ({"pi1": backup(60), "pi2": backup(900, 500)}, BackupState.FRESH),
        ({"pi1": backup(600), "pi2": backup(900, 500)}, BackupState.FAILED),
    ],
)
def test_the_backups_of_all_nodes_count(reports, state):
    assert build_data_view(INVENTORY, HOME, reports, ["pi1"]).backup is state


def test_only_the_node_that_runs_the_service_knows_its_volume():
    view = build_data_view(INVENTORY, HOME, {"pi2": DataReport("home", 90, 1), "pi1": DataReport("home", 40, 3)}, ["pi1"])
    assert (view.fill_percent, view.copy_age_s) == (40, 3)


def test_a_report_of_the_replicator_expires():
    data = LocalData()
    data.receive_volume(0, {"volume": "home", "fill_percent": "40", "copy_age_s": "3"})
    assert data.build_reports(SECOND, [HOME]).reports == (DataReport("home", 40, 3),)
    assert data.build_reports(20 * SECOND, [HOME]).reports == ()
    with pytest.raises(ValueError, match="fill_percent must be a whole number from 0 to 100"):
        data.receive_volume(0, {"volume": "home", "fill_percent": "101"})


@pytest.mark.parametrize(("age_s", "expected"), [(7_200, [2]), (-9 * DAY_S, [])])
def test_the_companion_reports_backups_unless_they_are_dated_in_the_future(tmp_path, age_s, expected):
    Records(tmp_path / "backups.json").write("home", Record(backed_up_s=time.time() - age_s))
    data = LocalData()
    watch = SimpleNamespace(ended=False, ask=lambda request: data.receive_backup(0, request))
    watch.rest = lambda _s: setattr(watch, "ended", True)
    report_backups(["home"], watch, tmp_path / "backups.json")
    assert [report.backup_age_s // 3_600 for report in data.build_reports(0, [HOME]).reports] == expected


def test_the_lines_that_an_older_node_sends_of_a_rehearsal_reach_no_snapshot():
    bench = Bench(more=COPIED.replace("[services.home]\n", "[services.home]\nrehearse = true\n")).holding()
    peer = bench.puppets["pi2"]
    peer.say(Services((ServiceReport("home", ServiceState.STOPPED),), ()))
    failure = Rehearsal("home", RehearsalOutcome.FAILED, cause="it ended", lines=("/hooks/sesame",))
    for fragment in split_into_fragments(DataReports(rehearsals=(failure,))):
        peer.say(fragment)
    bench.run(100)
    [rehearsal] = bench.agent.build_snapshot("").services[0].rehearsals
    assert (rehearsal.cause, rehearsal.lines) == ("it ended", ())


def test_reports_go_to_all_peers_and_outlast_their_sender():
    bench = Bench(more=BACKED_UP).holding()
    bench.run(1_000)
    bench.agent.data.receive_volume(bench.clock.ns, {"volume": "home", "fill_percent": "40"})
    bench.puppets["pi3"].say(DataReports((backup(60),)))
    bench.run(3_000)
    assert all(peer.heard_of(DataReports) for peer in bench.puppets.values())
    assert bench.agent.build_snapshot("").services[0].data.backup_age_s in (62, 63)


@pytest.mark.parametrize(
    ("keys", "host", "link"),
    [
        ('check = { http = "http://localhost:8123/api" }', "10.0.0.5", "http://10.0.0.5:8123/"),
        ('ports = ["53", "80"]', "fd00::5", "http://[fd00::5]/"),
        ('ports = ["1883"]', "10.0.0.5", ""),
    ],
)
def test_the_link_of_a_service(keys, host, link):
    [service] = inventory(more=f'[services.app]\nunit = "app.service"\naddress = "web"\n{keys}\n').services
    assert build_service_url(service, host) == link
    assert build_service_url(replace(service, sites=("db.home:5432", "https://app.home/")), host) == "https://app.home/"


def test_a_backup_is_not_called_fresh_while_the_only_node_with_its_repository_is_down():
    reports = {"pi1": backup(180), "pi2": backup()}
    view = build_data_view(INVENTORY, HOME, reports, ["pi1"], absent=["pi3"])
    assert (view.backup, view.backup_age_s, view.absent_repository) == (BackupState.UNKNOWN, None, "pi3")
    assert build_data_view(INVENTORY, HOME, reports, ["pi1"], absent=["pi2"]).backup is BackupState.FRESH


@pytest.mark.parametrize(
    ("nodes", "absent", "age_s"), [("pi1 pi2", "pi2", None), ("pi1 pi2", "pi3", 0), ("pi1 pi2 pi3", "pi2", 0)]
)
def test_a_copy_on_a_node_that_is_down_is_not_called_fresh(nodes, absent, age_s):
    service = replace(HOME, volumes=(replace(HOME.volumes[0], nodes=tuple(nodes.split())),))
    assert build_data_view(INVENTORY, service, {"pi1": DataReport("home", 40, 0)}, ["pi1"], [absent]).copy_age_s == age_s


def test_failed_parts_reach_peers_in_a_cluster_without_services_and_do_not_linger_there():
    failures = (PartFailure("LEDs", "GPIO 17 is in use"),)
    bench = Bench().holding()
    peer = bench.puppets["pi2"]
    bench.agent.data.receive_companion_status(bench.clock.ns, CompanionStatus(failures=failures))
    for fragment in split_into_fragments(DataReports(failed_parts=failures)):
        peer.say(fragment)
    bench.run(2_000)
    assert peer.messenger.links["pi1"].data.failed_parts == failures
    assert [node.failed_parts for node in bench.agent.build_snapshot("").nodes] == [failures, failures, ()]
    bench.run(10_000)
    assert [node.failed_parts for node in bench.agent.build_snapshot("").nodes] == [failures, (), ()]


def test_an_app_with_a_container_without_mounts_has_the_age_of_its_backup(tmp_path):
    web = "{image: a, ports: ['80:80'], volumes: ['./data:/data'], depends_on: {migrate: {condition: %s}}}"
    compose = f"services: {{web: {web % 'service_completed_successfully'}, migrate: {{image: a}}}}"
    (tmp_path / "wiki.yml").write_text(compose)
    app = '[apps.wiki]\ncompose = "wiki.yml"\naddress = "192.168.1.61"\n[backup]\nto = "pi3"\n'
    home = load_for_nodes(COMPOSE_HOME + app, str(tmp_path / "home.toml"))[0]
    [backed_up] = list_backed_up_services(home, "pi1")
    assert all(service.volumes for service in home.services)
    assert len(home.services) == 2
    reports = {"pi1": PeerReport(None, data=DataReports((replace(backup(60), service=backed_up.name),)))}
    parts = take_snapshot(home, reports, 1, "").services
    data = merge_app_parts(parts[0], parts).data
    assert (data.backup, data.backup_age_s) == (BackupState.FRESH, 60)
