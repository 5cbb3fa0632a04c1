"""When a site counts as down: from HAProxy, by way of the holder's agent, to the cluster's health and the owner's phone."""

from dataclasses import replace

import pytest

from picluster.agent.observation.snapshot_builder import PeerReport, take_snapshot
from picluster.core.conditions.cluster import list_cluster_problems
from picluster.core.conditions.reasons import Code, Reason, make_reason
from picluster.core.conditions.service_health import is_well
from picluster.core.conditions.sites import EVERY_SITE, make_site_reason
from picluster.core.conditions.survival import judge_survival
from picluster.core.model.inventory import Role
from picluster.core.model.messages import Cause, Hearing, Heartbeat, Held, Services
from picluster.core.model.services import RunMode, ServiceOrder, ServiceReport, ServiceState
from picluster.core.model.snapshot import Health
from picluster.inventory import load
from picluster.notifications.rules.alert_timers import Absences, AlertTimers
from picluster.notifications.rules.announcer import Announcer, Moment
from picluster.notifications.rules.ledger import Ledger
from picluster.notifications.rules.outage_alerts import Outages
from picluster.services.health.called_ports import add_called_ports
from picluster.sites.backends import list_site_calls
from picluster.sites.outages import SiteOutages
from picluster.sites.settings import REVERSE_PROXY, Sites
from picluster.sites.system.backend_probes import probe_backends
from tests.sites.reverse_proxy import INVENTORY, NODES, ReverseProxy, nodes
from tests.support.tables import cases

PRINTER = '[sites."printer.home"]\nto = "127.0.0.30:9"\n'
HOME = load(INVENTORY + PRINTER + "[nodes.pi1]\n[nodes.pi2]\n[nodes.pi3]\n", "home.toml")
SITES = HOME.setting(Sites)
URL = "http://photos.home/"
RUNNING, STARTING, STOPPED, FAILED = map(ServiceState, ("running", "starting", "stopped", "failed"))
SILENT = {URL: False, "http://printer.home/": False, EVERY_SITE: True}


def take(*down, holder="pi1", reporter="pi1", photos=RUNNING, reasons=(), reverse_proxy=RUNNING, stopped=False):
    """Return the snapshot of a cluster in which one node reports these sites as down."""
    reports = {}
    for name in NODES:
        holds = (Held("web", 1, 10**8, "", Cause.FIRST, 10**6),) * (name == holder)
        hearings = tuple(Hearing(other, 1, 0, 0, 1) for other in NODES if other != name)
        beat = Heartbeat(Role.MEMBER, 1, True, False, False, 10**9, "", 0, "", holds, hearings, None)
        own_reasons = tuple(map(make_site_reason, down)) * (name == reporter)
        own = (
            ServiceReport("photos", photos, reasons=reasons),
            ServiceReport(REVERSE_PROXY, reverse_proxy if name == holder else RUNNING, reasons=own_reasons),
        )
        reports[name] = PeerReport(beat, 0, False, 0, services=Services(own, (), (ServiceOrder("photos", 1, stopped),)))
    return take_snapshot(HOME, reports, 10**9, "")


def watch(outages, snapshot, answers, times_s):
    for now_s in times_s:
        if outages.follow_holder(snapshot):
            outages.observe(now_s, snapshot, answers)
    return outages.down


def list_problem_alerts(snapshot):
    alerts = Outages(snapshot, HOME, Absences(NODES), (), Ledger()).generate_alerts(NODES, 0.0)
    return [(alert.key, alert.title) for alert in alerts if alert.is_problem]


@cases(
    "snapshot, answers, down",
    {
        "all units run": (take(), SILENT, {URL}),
        "the service has failed": (take(photos=FAILED), SILENT, {URL}),
        "the proxy is silent": (take(reverse_proxy=STOPPED), {EVERY_SITE: False}, {EVERY_SITE}),
        "the proxy starts": (take(reverse_proxy=STARTING), {EVERY_SITE: False}, set()),
        "only the printer is off": (take(), SILENT | {URL: True}, set()),
        "the proxy has not loaded the site yet": (take(), {EVERY_SITE: True}, set()),
        "the service starts": (take(photos=STARTING), SILENT, set()),
        "it starts slowly": (take(reasons=(make_reason(Code.PORT_SILENT, 8000),)), SILENT, set()),
        "the owner has stopped it": (take(photos=STOPPED, stopped=True), SILENT, set()),
        "the owner works on it": (take(photos=STOPPED, reasons=(Reason(Code.MAINTAINED),)), SILENT, set()),
        "another node has the address": (take(holder="pi2"), SILENT, set()),
    },
)
def test_what_counts_as_down_after_fifteen_seconds(snapshot, answers, down):
    outages = SiteOutages("pi1", SITES)
    assert watch(outages, snapshot, answers, range(15)) == set()
    assert watch(outages, snapshot, answers, range(15, 600)) == down


@pytest.mark.parametrize(("run", "down"), [(RunMode.ONCE, set()), (RunMode.EVERYWHERE, {URL})])
def test_a_site_waits_for_the_failover_of_its_single_instance(run, down):
    snapshot = take()
    unheld = replace(snapshot.addresses[0], name="photos", holder=None)
    services = tuple(
        replace(view, run=run, address="photos") if view.name == "photos" else view for view in snapshot.services
    )
    snapshot = replace(snapshot, addresses=(*snapshot.addresses, unheld), services=services)
    assert watch(SiteOutages("pi1", SITES), snapshot, SILENT, range(60)) == down


def test_only_an_answer_ends_an_outage():
    outages = SiteOutages("pi2", SITES)
    assert watch(outages, take(URL), {}, [0]) == {URL}
    for snapshot in (take(holder=None), take(holder="pi2"), take(holder="pi2", photos=STARTING)):
        assert watch(outages, snapshot, SILENT, [1]) == {URL}
    assert watch(outages, take(URL, holder="pi2", reporter="pi2"), {URL: True}, [2]) == set()


def test_a_site_that_is_down_shows_everywhere():
    snapshot = take(URL)
    outlook = judge_survival(snapshot)
    assert (snapshot.health, outlook.word, outlook.text) == (Health.DOWN, "DOWN", "photos is down.")
    assert [is_well(view) for view in snapshot.services] == [False, True]
    assert list(map(str, list_cluster_problems(snapshot))) == [
        f"{URL} is down: the reverse proxy on pi1 reaches no instance of photos. See its log: picluster services logs photos"
    ]
    assert list_problem_alerts(snapshot) == [("service:photos", "photos is down")]


def test_the_owner_hears_of_it_and_of_its_whole_duration():
    ledger = Ledger()
    timers = AlertTimers()
    for now_s in range(60):
        snapshot = take(URL) if now_s < 30 else take()
        timers.observe(Outages(snapshot, HOME, Absences(NODES), (), ledger).generate_alerts(NODES, now_s), now_s, ())
        announcer = Announcer(ledger, timers, Moment(now_s, now_s, ("phone",), True, ""))
        announcer.announce()
        ledger = announcer.ledger
    assert [(message.at_s, message.resolved) for message in ledger.messages] == [(15, False), (40, True)]
    assert ledger.messages[1].text == "The fault lasted 45 s."


def test_a_silent_proxy_takes_every_site_down():
    snapshot = take(EVERY_SITE, reverse_proxy=STOPPED)
    assert snapshot.health is Health.DOWN
    assert list_problem_alerts(snapshot) == [("service:front-door", "Every site is down")]


def test_a_service_that_is_down_is_one_problem_with_its_site():
    snapshot = take(URL, photos=FAILED)
    assert snapshot.health is Health.DOWN
    assert [problem.kind.value for problem in list_cluster_problems(snapshot)] == ["service-down"]
    assert list_problem_alerts(snapshot) == [("service:photos", "photos is down")]


@cases("snapshot", {"from an earlier holder": take(URL, holder="pi2"), "stopped": take(URL, photos=STOPPED, stopped=True)})
def test_an_outdated_report_does_not_count(snapshot):
    assert snapshot.health is not Health.DOWN
    assert list_problem_alerts(snapshot) == []


def test_an_earlier_release_can_show_the_reason():
    reason = make_site_reason(URL)
    assert str(make_reason(Code.OTHER, *reason.values)) == str(reason) == f"{URL} is down"


def test_a_service_without_a_port_is_tried_at_that_of_its_site():
    def list_ports(inventory):
        calls = list_site_calls(inventory, inventory.setting(Sites), inventory.nodes[0])
        return [(service.name, service.tcp_port) for service in add_called_ports(inventory, calls)]

    assert list_ports(HOME) == [("photos", 8000)]
    second_site = replace(SITES.sites[0], name="old.home", port=8001)
    assert list_ports(replace(HOME, settings=(replace(SITES, sites=(*SITES.sites, second_site)),))) == []


@pytest.mark.slow
@pytest.mark.needs("root", "haproxy")
def test_haproxy_tells_which_sites_have_a_backend(tmp_path):
    with nodes() as (pi1, pi2, pi3):
        with ReverseProxy(tmp_path, PRINTER).open() as reverse_proxy:
            pi1.stop_pages()
            pi2.stop_pages()
            reverse_proxy.until(
                lambda: probe_backends(HOME, SITES, reverse_proxy.port) == SILENT | {URL: True}, "one backend is enough"
            )
            pi3.word = "maint"
            reverse_proxy.until(lambda: probe_backends(HOME, SITES, reverse_proxy.port) == SILENT, "the last one has left")
            assert reverse_proxy.ask("photos.home")[0] == 503
        assert probe_backends(HOME, SITES, reverse_proxy.port) == {EVERY_SITE: False}
