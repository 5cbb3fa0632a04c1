"""What `up` decides about apps with the key `from` before it plans, and what it reports of those that have not moved."""

from types import SimpleNamespace

import pytest

from picluster.apps.moves.commands.consent import Consent
from picluster.apps.moves.projects import OldProject
from picluster.controller.commands.apps_from_docker import ArrivingApps
from picluster.controller.edits.holdings import Holdings
from picluster.controller.plan.report import NodeReport, Report, State
from picluster.controller.plan.report_text import format_report
from picluster.core.app_marks import AppMark, AppPlace
from picluster.errors import PiclusterError
from picluster.inventory.files import read_inventory
from picluster.provision.commands.console import QuietWatcher
from picluster.provision.commands.ssh_session import Session
from picluster.provision.nodes.pool import Outcome
from tests.apps.compose.test_apps import Desk


def prepare(tmp_path, log_in, *marks):
    """Return the report, for Pis that have the app without `from`."""
    holdings = Holdings(read_inventory(Desk(tmp_path).path), marks=marks)
    path = Desk(tmp_path).keys('from = "me@127.0.0.9"').path
    return report_on(path, holdings, log_in)


def report_on(path, holdings, log_in, names=()):
    pool = SimpleNamespace(run_on_each=lambda *_: {"pi1": Outcome("pi1", 0.0, holdings)}, prompts=SimpleNamespace())
    session = Session(path, read_inventory(path), None, pool, QuietWatcher(()))
    apps = ArrivingApps(session, SimpleNamespace(enter_context=log_in), names, Consent(yes=True, accepts_differences=False))
    apps.prepare(dry_run=False)
    return "\n".join(format_report(apps.add_results(Report((NodeReport("pi1", State.NOTHING),), 1.0))))


def answer(_login):
    return SimpleNamespace(name="me@127.0.0.9", read_project={"news": OldProject("news", "/news", (), ())}.get)


def stay_silent(_login):
    raise PiclusterError("no route to host")


def test_an_inventory_from_before_the_move_is_refused_before_docker_is_asked(tmp_path):
    with pytest.raises(PiclusterError, match="news already runs on the Pis"):
        prepare(tmp_path, stay_silent)


def test_an_exported_app_comes_only_from_the_machine_that_has_got_it(tmp_path):
    report = prepare(tmp_path, answer, AppMark("news", AppPlace.GIVEN_AWAY, "me@new", 1))
    assert "has only older data because news was exported to me@new" in report


def test_a_dead_machine_leaves_a_way_out_and_a_true_last_line(tmp_path):
    report = prepare(tmp_path, stay_silent, AppMark("news", AppPlace.AWAITED, "me@127.0.0.9", 1))
    assert "permanently lost: picluster services accept news" in report
    assert report.splitlines()[-1] == "migrated 0 of 1 app in 1.0 s, but problems remain"


def test_an_interrupted_group_is_not_finished_in_part(tmp_path):
    desk = Desk(tmp_path).write({"wiki/compose.yml": 'services: {web: {image: "wiki:1"}}'})
    wiki = '[apps.wiki]\ncompose = "wiki/compose.yml"\naddress = "192.168.1.77"\nfrom = "me@127.0.0.9:gone"'
    path = desk.keys(f'from = "me@127.0.0.9"\n{wiki}').path
    marks = tuple(AppMark(app, AppPlace.UNPROVED_HERE, "me@127.0.0.9", 1) for app in ("news", "wiki"))
    report = report_on(path, Holdings(read_inventory(path), marks=marks), answer, ["news"])
    assert "news and wiki must finish migrating together" in report


def test_a_new_app_is_still_reported_after_another_has_migrated(tmp_path):
    path = Desk(tmp_path).path
    pool = SimpleNamespace(working_s=lambda: 0.0, prompts=SimpleNamespace())
    session = Session(path, read_inventory(path), None, pool, QuietWatcher(()))
    apps = ArrivingApps(session, None, (), Consent(yes=True, accepts_differences=False))
    apps._moved["news"] = "me@127.0.0.9"
    report = apps.move_in(Report((), 0.0, new_apps=("wiki",)), {}, lambda new: Report((), 0.0, new_apps=tuple(new)))
    assert report.new_apps == ("wiki", "news")
