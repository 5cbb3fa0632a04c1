"""Ports 80 and 443 go from the old proxy to the reverse proxy and back. The scripts are real; Docker and systemd are
files."""

import itertools
import os
from contextlib import suppress
from types import SimpleNamespace

import pytest

from picluster.apps.moves.commands import old_proxy
from picluster.apps.moves.commands.old_proxy import OldProxy, group_apps_behind_retiring_proxies
from picluster.apps.moves.projects import parse_docker_projects
from picluster.apps.moves.system.docker_host import DockerHost
from picluster.errors import PiclusterError
from picluster.inventory import load
from tests.apps.moves.test_hosts import write_program
from tests.apps.routes.homes import inspected
from tests.support.tables import cases

DOOR = "192.168.1.50"
OLD = "192.168.1.11"
APPS = ("notes", "prom")
CLUSTER = f'[cluster]\nname = "home"\n[addresses.web]\naddress = "{DOOR}"\n[nodes.pi1]\n' + "".join(
    f'[services.{app}]\nunit = "{app}.service"\nrun = "everywhere"\n[sites."{app}.home"]\nservice = "{app}"\nport = 8000\n'
    for app in APPS
)
NAS = '[sites."nas.home"]\nto = "192.168.1.20:80"\n'
ROUTES = b"""http:
  routers: {nas: {rule: "Host(`nas.home`)", service: nas}, api: {rule: "Host(`traefik.home`)", service: api@internal}}
  services: {nas: {loadBalancer: {servers: [{url: "http://192.168.1.20:80"}]}}}
"""
PROGRAM = """read -r left <steps; echo $((left - 1)) >steps; [ "$left" != 0 ] || exit 1
case "${0##*/} $1" in
'docker update') printf %s "${2#*=}" >restart ;;
'docker start') [ ! -s haproxy ] && echo runs >traefik ;;
'docker stop') : >traefik ;;
'systemctl start') [ -s stamp ] || { [ ! -s traefik ] && echo runs >haproxy; } ;;
'systemctl stop') : >haproxy ;;
esac"""
WITH_PROXY = {"traefik": True, "haproxy": False, "stamp": True, "restart": "always"}
WITH_HAPROXY = {"traefik": False, "haproxy": True, "stamp": False, "restart": "no"}


class OldPi(DockerHost):
    def __init__(self, folder):
        super().__init__("pi1", ())
        self.node = "pi1"
        self.folder = folder
        self.stopped = ()
        self.has_rm = False
        self.arguments = ["--providers.docker", "--providers.file.filename=/routes.yml"]

    def read_state(self):
        texts = {name: (self.folder / name).read_text() for name in WITH_PROXY}
        return {name: text if name == "restart" else bool(text) for name, text in texts.items()}

    def read_projects(self):
        proxy = inspected("traefik", image="traefik", arguments=self.arguments, ports={80: ":80"})
        proxy["State"]["Running"] = self.read_state()["traefik"]
        proxy["HostConfig"]["RestartPolicy"]["Name"] = self.read_state()["restart"]
        proxy["HostConfig"]["AutoRemove"] = self.has_rm
        apps = [inspected(app, {f"traefik.http.routers.{app}.rule": f"Host(`{app}.home`)"}, ports={}) for app in APPS]
        for app in apps:
            app["State"]["Running"] = app["Id"] not in self.stopped
        return parse_docker_projects([proxy, *apps], {})

    def read_files(self, _container, path):
        return {path: ROUTES} if path == "/routes.yml" else {}

    def list_members(self, apps=APPS):
        return [(SimpleNamespace(name=app, parts={app: app}), self, self.read_project(app)) for app in apps]


@pytest.fixture
def pi(tmp_path, monkeypatch):
    for name in ("docker", "systemctl", "sync"):
        write_program(tmp_path / name, PROGRAM)
    write_program(tmp_path / "ip", "")
    for name, text in {"traefik": "runs", "haproxy": "", "stamp": "taken", "restart": "always", "steps": "-1"}.items():
        (tmp_path / name).write_text(text)
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("PATH", f".:{os.environ['PATH']}")
    monkeypatch.setenv("SSH_CONNECTION", f"192.168.1.2 50000 {OLD} 22")
    monkeypatch.setattr(old_proxy, "STAMP", "stamp")
    return OldPi(tmp_path)


@cases(
    "sites, apps, stopped, arguments, need",
    {
        "all move": (NAS, APPS, (), [], ""),
        "the last one moves": (NAS, ["notes"], ["prom"], [], ""),
        "one stays": (NAS, ["notes"], (), [], "needed for prom.home"),
        "a route has no site": ("", APPS, (), [], "needed for nas.home"),
        "a site leads to the proxy": (NAS.replace("192.168.1.20", OLD), APPS, (), [], "needed for nas.home"),
        "routes are unknown": (NAS, APPS, (), ["--providers.consul"], "some of its routes are unknown"),
    },
)
def test_the_proxy_serves_until_its_last_route_has_moved(pi, sites, apps, stopped, arguments, need):
    inventory = load(CLUSTER + sites, "home.toml")
    pi.stopped = stopped
    pi.arguments += arguments
    assert group_apps_behind_retiring_proxies(inventory, pi.list_members(apps)) == ([] if need else [set(apps)])
    proxy = OldProxy(inventory, pi.list_members(apps))
    plan = " ".join(proxy.describe_move())
    assert (need or "is stopped once") in plan
    assert (f"will be served at {DOOR}, not at {OLD}" in plan) is bool(need)
    proxy.retire()
    assert pi.read_state() == (WITH_PROXY if need else WITH_HAPROXY)
    proxy.bring_back()
    assert pi.read_state() == WITH_PROXY


@pytest.mark.slow
def test_a_later_run_finishes_or_undoes_each_interrupted_step(pi):
    inventory = load(CLUSTER + NAS, "home.toml")
    goals = {OldProxy.retire: WITH_HAPROXY, OldProxy.bring_back: WITH_PROXY}
    for (before, interrupted), later, steps in itertools.product(itertools.permutations(goals), goals, range(5)):
        before(OldProxy(inventory, pi.list_members()))
        (pi.folder / "steps").write_text(str(steps))
        with suppress(PiclusterError):
            interrupted(OldProxy(inventory, pi.list_members()))
        state = pi.read_state()
        assert state["stamp"] or state["restart"] == "no", "at a boot, both would want the ports"
        (pi.folder / "steps").write_text("-1")
        later(OldProxy(inventory, pi.list_members()))
        assert pi.read_state() == goals[later], (interrupted, steps)


def test_an_export_says_where_each_site_answers_and_can_be_undone(pi):
    inventory = load(f'{CLUSTER}{NAS}[sites."new.home"]\nservice = "notes"\nport = 8000\n', "home.toml")
    OldProxy(inventory, pi.list_members()).retire()
    pi.stopped = APPS
    proxy = OldProxy(inventory, pi.list_members(["notes"]))
    plan = proxy.describe_return()
    proxy.bring_back()
    served, dead, others = proxy.describe_export()
    assert others in plan
    assert f"traefik serves notes.home at {OLD}" in served
    assert dead.startswith("! new.home is unreachable")
    assert others.startswith(f"! prom.home will be served at {DOOR}")
    proxy.retire()
    assert pi.read_state() == WITH_HAPROXY


def test_a_proxy_that_a_stop_would_delete_stays(pi):
    pi.has_rm = True
    proxy = OldProxy(load(CLUSTER + NAS, "home.toml"), pi.list_members())
    assert "could not be undone" in proxy.describe_move()[0]
    proxy.retire()
    assert pi.read_state() == WITH_PROXY
