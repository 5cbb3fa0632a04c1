"""Without a health check, a trial goes by what a visitor gets at the home page."""

from math import inf

import pytest

from picluster.core.model.containers import Port
from picluster.core.model.services import RunMode, Service
from picluster.services.health.home_pages import choose_home_page
from picluster.services.system.health_checks import run_health_check
from picluster.services.updates.record import TrialEnding
from picluster.services.updates.system.units import visit_running_pages
from tests.apps.moves.proof.test_visitor import serving, serving_pages
from tests.services.updates.played_pi import Behaviour, app
from tests.support.tables import cases


def without_check(name, number, ports=None):
    return app(name).replace(f"check = {{ tcp = {number} }}", f'ports = ["{ports or number}"]')


def answering(status, until_s=inf, then=200, **more):
    return Behaviour(status=lambda age_s: status if age_s < until_s else then, **more)


def log_progress(age_s):
    return "migrating " + "x" * int(age_s)


@pytest.mark.slow
@cases(
    "before, after, version",
    {
        "200, and then 500": (200, answering(500), "old"),
        "a login, and then 502": (401, answering(502), "old"),
        "500 after a few seconds": (200, answering(200, 5, then=500), "old"),
        "500 with a new line in the log each time": (200, answering(500, 40, logs=log_progress), "old"),
        "503 for good": (200, answering(503), "old"),
        "503 while it starts": (200, answering(503, 12), "new"),
        "503 during a migration that takes longer than start_s": (200, answering(503, 100, logs=log_progress), "new"),
        "500 until its database is ready": (200, answering(500, 5), "new"),
        "the page is gone": (200, answering(404), "new"),
        "it had 500 before": (500, answering(500), "new"),
        "it never spoke HTTP": (0, answering(500), "new"),
    },
)
def test_a_page_that_worked_must_not_turn_into_a_server_error(pi_with, before, after, version):
    pi = pi_with(without_check("wiki", 8001))
    pi.behaviours |= {("wiki", "old"): answering(before), ("wiki", "new"): after}
    result = pi.update()
    assert (pi.serving, result.is_down) == ({"wiki": version}, False)
    assert ("now answers 50" in result.reason) is (version == "old")


@pytest.mark.slow
@pytest.mark.parametrize(("status", "start_s", "undone_s"), [(500, 300, 60), (500, 600, 120), (503, 300, 300)])
def test_visitors_get_an_error_page_for_less_long_than_a_start_may_take(pi_with, status, start_s, undone_s):
    pi = pi_with(without_check("wiki", 8001).replace("start_s = 15", f"start_s = {start_s}"))
    pi.behaviours["wiki", "new"] = answering(status)
    assert pi.update().verdict is TrialEnding.UNDONE
    assert undone_s < pi.clock.passed_s < undone_s + 5


@pytest.mark.slow
def test_the_page_is_followed_to_another_port(pi_with):
    pi = pi_with(without_check("wiki", 8001))
    pi.behaviours["wiki", "new"] = answering(500, ports=[81])
    result = pi.update(services=without_check("wiki", 8001, "81:81"))
    assert (result.verdict, result.is_down, pi.serving) == (TrialEnding.UNDONE, False, {"wiki": "old"})


@pytest.mark.slow
def test_a_health_check_decides_alone(pi):
    pi.behaviours["wiki", "new"] = answering(500)
    assert pi.update().verdict is TrialEnding.PROVEN


@pytest.mark.slow
def test_a_web_server_outside_the_update_shows_that_the_program_behind_it_is_broken(pi_with):
    pi = pi_with(app("wiki") + without_check("jobs", 8003))
    pi.behaviours["jobs", "old"] = Behaviour(status=lambda _age_s: 200 if pi.units["wiki"].version == "old" else 502)
    result = pi.update(with_data=False)
    assert (result.verdict, result.is_down, pi.serving) == (TrialEnding.UNDONE, False, {"wiki": "old", "jobs": "old"})


def publish(*places):
    ports = tuple(Port(place.port, inside) for place, inside in places)
    return Service("wiki", "wiki.service", RunMode.ONCE, "web", ports=ports)


@cases(
    "pages, is_broken",
    {
        "it works": ({"/": 200}, False),
        "an error": ({"/": 500}, True),
        "an error behind a redirect": ({"/": "/login", "/login": 500}, True),
        "a redirect to another host": ({"/": "https://auth.invalid/"}, False),
    },
)
def test_a_real_server_is_asked_at_its_first_port_that_speaks_http(pages, is_broken):
    served = {"/": 200}
    with serving(lambda client: client.wfile.write(b"SSH-2.0\r\n")) as other, serving_pages(served.get) as web:
        service = publish((other, 22), (web, 80))
        page = choose_home_page(service, visit_running_pages([service], [service]))
        served.update(pages)
        assert bool(run_health_check(page)) is is_broken


def test_nothing_is_sent_to_a_database_or_a_printer():
    clients = []
    with serving(clients.append) as place:
        service = publish((place, 6379), (place, 9100))
        assert (visit_running_pages([service], [service]), clients) == ((), [])
