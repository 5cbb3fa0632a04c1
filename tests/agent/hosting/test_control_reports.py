"""Orders for services, and the reports of other programs on the node, from the control socket to their effect."""

import pytest

from picluster.agent.companion.agent_client import AgentClient
from picluster.core.model.events import EventKind, Severity
from picluster.core.model.executor_messages import Restart
from picluster.core.model.serialization import from_plain
from picluster.core.model.snapshot import BackupState, ClusterSnapshot
from picluster.services.commands.list_services import describe_overview, describe_service_states
from tests.agent.support.served import ServedAgent, read_line
from tests.agent.test_service_data import BACKED_UP

pytestmark = pytest.mark.slow


@pytest.fixture
def hosting(run_dir):
    served = ServedAgent(run_dir, BACKED_UP)
    yield served
    served.close()


def after(served, **request):
    """The cluster as the agent sees it then."""
    assert served.asked(request) == {"ok": True}
    served.bench.run(300)
    return from_plain(ClusterSnapshot, served.asked({"do": "status"})["status"]["cluster"])


def test_a_service_is_stopped_started_and_restarted(hosting):
    assert after(hosting, do="stop-service", service="home").services[0].stopped
    assert not after(hosting, do="start-service", service="home").services[0].stopped
    assert Restart("home") not in hosting.bench.executor.asked
    after(hosting, do="restart-service", service="home")
    assert Restart("home") in hosting.bench.executor.asked


def test_a_restart_of_our_own_is_an_event_also_before_the_first_answer(hosting):
    after(hosting, do="restart-service", service="home", reason="its port leads nowhere")
    assert "home is being restarted on pi1: its port leads nowhere" in [one.event.text for one in hosting.bench.agent.events]


def test_maintenance_begins_and_ends_for_the_named_nodes(hosting):
    for switch, expected in (("on", ["pi1"]), ("off", [])):
        nodes = after(hosting, do="maintenance", switch=switch, nodes="pi1").nodes
        assert [node.name for node in nodes if node.maintenance_s is not None] == expected


def test_ps_shows_data_that_exists_nowhere_else_until_it_is_deleted(hosting):
    report = {"do": "only-copies-kept", "volume": "home", "folder": "/kept"}
    lines = [
        "! home: pi1 has set aside changes that never reached the other Pis and the changes that a rollback undid",
        "    to restore or delete that data: picluster services kept home",
    ]
    snapshot = after(hosting, **report, kinds="not-copied rolled-back")
    assert set(lines) <= set(describe_overview(snapshot))
    assert set(lines) <= set(describe_service_states(snapshot, "home"))
    assert set(lines).isdisjoint(describe_overview(after(hosting, **report)))


def test_volume_memory_and_backup_reach_the_status(hosting):
    data = after(hosting, do="volume-use", volume="home", fill_percent=40, copy_age_s=3).services[0].data
    assert (data.fill_percent, data.copy_age_s) == (40, 3)
    assert after(hosting, do="memory-use", free_mb=700, used_mb="home=120").nodes[0].free_memory_mb == 700
    assert after(hosting, do="card-writes", mb_a_day=2_100).nodes[0].card_mb_a_day == 2_100
    assert after(hosting, do="backup-made", service="home", age_s=60).services[0].data.backup is BackupState.FRESH


@pytest.mark.parametrize(
    ("request_", "kind", "severity"),
    [
        ({"do": "update-ended", "service": "home"}, EventKind.UPDATED, Severity.INFO),
        ({"do": "update-ended", "service": "home", "undone": True}, EventKind.UPDATE_UNDONE, Severity.WARNING),
        ({"do": "low-space"}, EventKind.LOW_SPACE, Severity.WARNING),
        ({"do": "out-of-memory", "service": ""}, EventKind.OUT_OF_MEMORY, Severity.WARNING),
        ({"do": "data-damaged"}, EventKind.DATA_DAMAGED, Severity.BAD),
        ({"do": "storage-failed"}, EventKind.STORAGE_FAILED, Severity.BAD),
    ],
)
def test_a_report_becomes_an_event(served, request_, kind, severity):
    assert served.asked(request_ | {"text": "the reason"}) == {"ok": True}
    assert [(event.severity, event.text) for event in served.bench.told(kind)] == [(severity, "the reason")]


def test_a_plug_that_did_not_switch_is_told(served):
    assert served.asked({"do": "power-is-off", "node": "pi2", "problem": "no answer"}) == {"ok": True}
    assert [event.text for event in served.bench.told(EventKind.FENCED)] == ["pi2 could not be powered off: no answer"]


def test_only_who_asked_for_it_hears_that_services_have_changed(served):
    callers = {services: served.call() for services in (True, False)}
    for services, caller in callers.items():
        assert served.asked({"do": "events", "services": services}, caller) == {"ok": True}
    served.bench.agent.on_service_change()
    served.asked({"do": "low-space", "text": "the next line"})
    assert read_line(callers[True]) == {"services": "changed"}
    assert read_line(callers[False])["event"]["text"] == "the next line"


def test_the_companion_reads_the_same_states_without_the_whole_status(hosting):
    watch = AgentClient(lambda request: hosting.asked(dict(request)), None)
    [expected] = [view for view in watch.get_snapshot().services[0].nodes if view.node == "pi1"]
    report = watch.get_own_services()["home"]
    assert (report.state, report.reasons, report.passed_s) == (expected.state, expected.reasons, expected.passed_s)
