"""Trials get new results from the real loop of health checks, and read the pages of programs that are starting."""

import os
import signal
import subprocess
import threading
import time
from http.server import BaseHTTPRequestHandler, HTTPServer

import pytest

from picluster.core.model.containers import Container, Network, NetworkMode, Port
from picluster.core.model.services import Check, CheckKind, RunMode, Service
from picluster.services.health.known_checks import advise_on_setup, apply_known_times, find_port_check, find_starting_page
from picluster.services.system import fresh_health
from picluster.services.system.health_checks import run_health_check
from tests.support.step_script import StepScript


def service_of(image, *ports, mode=NetworkMode.BRIDGE, **settings):
    container = Container(image, network=Network(mode))
    return Service("app", "container-app.service", RunMode.ONCE, ports=ports, container=container, **settings)


def test_the_loop_checks_again_when_it_is_asked_whatever_its_interval(tmp_path, monkeypatch):
    script = StepScript(tmp_path)
    script.stand_in("crun", f"test ! -e {tmp_path}/broken")
    result = tmp_path / "run/picluster-health.app"
    monkeypatch.setattr(fresh_health, "health_file", lambda _name: str(result))
    assert fresh_health.renew_health("app", 0) == 0

    def wait_for(text, most_age_s):
        deadline_s = time.monotonic() + 20
        while not (result.exists() and result.read_text() == text):
            assert time.monotonic() < deadline_s
            fresh_health.renew_health("app", most_age_s)
            time.sleep(0.02)

    bundle = script.write("abc/userdata/config.json", '{"process": {}}').parent
    as_conmon = ("sh", "-c", 'shift; "$@"; exit', "-b", bundle)
    with subprocess.Popen(
        [*as_conmon, script.write_caller("checks", "watch_health(parent, arguments[0], 3600, 5, ['true'])"), result],
        start_new_session=True,
    ) as loop:
        try:
            assert loop.wait(20) == 0
            wait_for("", 3_600)
            (tmp_path / "broken").touch()
            assert fresh_health.renew_health("app", 3_600) > 0
            assert len(script.take_calls()) == 1
            wait_for("its health check ends with code 1\n", 0.05)
        finally:
            os.killpg(loop.pid, signal.SIGKILL)


@pytest.mark.parametrize(
    ("image", "path", "status", "page", "problem"),
    [
        ("jellyfin/jellyfin", "/health", 200, "Degraded", "its page /health says Degraded"),
        ("jellyfin/jellyfin", "/health", 503, "Unhealthy", "its page /health says Unhealthy"),
        ("jellyfin/jellyfin", "/health", 200, "Healthy", ""),
        ("jellyfin/jellyfin", "/films/health", 200, "Degraded", ""),
        ("louislam/uptime-kuma:2", "/", 200, "<body>Migration is in progress", "its page / says Migration is in progress"),
    ],
)
def test_a_page_that_says_starting_is_no_pass(image, path, status, page, problem):
    class Handler(BaseHTTPRequestHandler):
        def do_GET(self):
            self.send_response(status if self.path == path else 404)
            self.end_headers()
            self.wfile.write(page.encode() * (self.path == path))

        def log_message(self, *_words):
            pass

    with HTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.handle_request).start()
        check = find_starting_page(service_of(image, Port(server.server_port, 8096 if "jelly" in image else 3001)))
        assert run_health_check(check) == problem
    assert run_health_check(check) == ""


def test_home_assistant_is_tried_at_its_port_and_for_longer_unless_the_owner_has_chosen():
    usual = service_of("ghcr.io/home-assistant/home-assistant:stable", mode=NetworkMode.HOST)
    assert find_port_check(usual) == Check(CheckKind.TCP, ("8123",))
    assert (apply_known_times(usual).start_s, apply_known_times(usual).watch_s) == (600, 180)
    chosen = service_of("homeassistant/home-assistant", Port(80, 80), mode=NetworkMode.HOST, watch_s=30, start_s=900)
    assert (find_port_check(chosen).target, apply_known_times(chosen)) == (("80",), chosen)
    assert find_port_check(service_of("homeassistant/home-assistant")) is None


@pytest.mark.parametrize(("app", "start_s"), [("", 300), ("home", 600)])
def test_a_shorter_start_holds_unless_it_may_come_from_a_compose_file(app, start_s):
    assert apply_known_times(service_of("homeassistant/home-assistant", app=app, start_s=300)).start_s == start_s


def test_the_owner_is_told_where_a_new_program_waits():
    adguard = service_of("adguard/adguardhome", Port(53, 53), Port(3030, 3000, at="192.0.2.53"))
    assert advise_on_setup(adguard) == "a new app is not ready until you complete its setup at http://192.0.2.53:3030"
    assert advise_on_setup(service_of("pihole/pihole", Port(3000, 3000))) == ""
