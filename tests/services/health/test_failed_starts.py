"""What a start shows of a container that keeps exiting."""

from picluster.core.conditions.reasons import Code, Reason, make_reason
from picluster.core.frozen import replace
from picluster.core.model.services import RunMode, ServiceState
from picluster.core.model.snapshot import ClusterSnapshot, QuorumView, ServiceNodeView, ServiceView
from picluster.services.commands.start_stop import control_services
from picluster.services.health.failed_starts import FailedStarts, LastLines
from tests.controller.shells import agents_of

LINE = "fatal: syntax error in settings.conf"


def view_of(state, *reasons):
    reports = (ServiceNodeView("pi1", ServiceState.STOPPED), ServiceNodeView("pi2", state, reasons=reasons))
    return ServiceView("shop-web", "web.service", RunMode.ONCE, "shop", reports, app="shop")


EXCUSED = view_of(ServiceState.STARTING, make_reason(Code.ENDS_EARLY, "shop-db"))
CRASHING = view_of(ServiceState.FAILED, Reason(Code.KEEPS_CRASHING))


def fetch_lines(node, unit):
    return ["starting", LINE] if (node, unit) == ("pi2", "web.service") else []


class Cluster:
    """The exits count as a wait for the database for two minutes."""

    now_s = 0.0

    def pause(self, seconds):
        self.now_s += seconds

    def snapshot(self):
        return ClusterSnapshot(
            "home", "", (), (), QuorumView((), (), 0), services=(EXCUSED if self.now_s < 120 else CRASHING,)
        )

    def ask(self, _node, _request):
        return {}


def test_the_lines_come_within_seconds_and_once_and_then_the_fixes():
    cluster, shown = Cluster(), []
    failed_starts = FailedStarts(fetch_lines, lambda text: shown.append((cluster.now_s, text)))
    agents = agents_of(cluster, cluster.pause, lambda: cluster.now_s)
    failed_starts.report(control_services(agents, "start", ["shop-web"], watch=failed_starts.watch))
    (lines_s, lines), (fixes_s, fixes) = shown
    assert (lines_s < 5, LINE in lines, fixes_s >= 120) == (True, True, True)
    assert "picluster up --force-recreate shop/web" in fixes


def test_a_start_that_is_only_slow_or_has_succeeded_shows_nothing():
    shown = []
    failed_starts = FailedStarts(fetch_lines, shown.append)
    for view in (view_of(ServiceState.STARTING), view_of(ServiceState.RUNNING)):
        failed_starts.watch(view)
        failed_starts.report([view])
    assert not shown


def test_the_progress_of_up_has_the_last_line_while_the_container_exits():
    last_lines = LastLines(fetch_lines)
    last_lines.watch(CRASHING)
    assert last_lines.add_to("waiting").endswith(LINE)
    assert last_lines.add_to("waiting") == "waiting"


def test_no_layer_is_suspected_if_another_part_of_the_app_cannot_have_its_port():
    blocked = replace(view_of(ServiceState.FAILED, make_reason(Code.PORT_TAKEN, "5432/tcp")), name="shop-db")
    shown = []
    FailedStarts(fetch_lines, shown.append).report([CRASHING, blocked])
    assert shown
    assert "--force-recreate" not in " ".join(shown)
