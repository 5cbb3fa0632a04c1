"""`services add` writes the sites for a home's routes, and `services remove` takes them out. Scripts play Docker."""

import json
import os
import tomllib
from ipaddress import ip_network

import pytest

from picluster.apps.commands.site_plan import SitePlan
from picluster.apps.routes.route import Access, ContainerTarget, LabelledContainer, Route
from picluster.cli.main import main
from picluster.inventory.files import read_for_nodes
from tests.apps.commands.test_apps import WEB
from tests.apps.compose.folder import HOME
from tests.apps.compose.test_apps import Desk
from tests.apps.routes.homes import APACHE_HASH, HASH, PROXY, format_labels, inspected
from tests.sites.test_provision import CLUSTER

pytestmark = pytest.mark.slow

DOCKER = """#!/bin/sh
case $1 in
ps) echo 1 ;;
image) echo '[{"Architecture": "arm64"}]' ;;
container) cat containers.json ;;
cp) [ "$3" = proxy:/routes.yml ] && exec tar -c routes.yml; echo no such file >&2; exit 1 ;;
esac
"""
NAS = """http:
  routers: {nas: {rule: "Host(`nas.home`)", service: nas, middlewares: [old]}}
  services: {nas: {loadBalancer: {servers: [url: "https://192.168.1.20:5001"]}}}
  middlewares: {old: {basicAuth: {users: ["bert:%s"]}}}
"""


def route(name, rule, middlewares="", service=""):
    service = service or name
    keys = {"rule": rule, "service": service, **({"middlewares": middlewares} if middlewares else {})}
    return format_labels("traefik.http", {f"routers.{name}": keys, f"services.{service}.loadbalancer.server.port": 80})


LABELS = {
    "notes": route("notes", "Host(`notes.home`)", "login")
    | route("admin", "Host(`notes.home`) && PathPrefix(`/admin`)", "sso", "notes"),
    "api": route("api", "Host(`notes.home`) && PathPrefix(`/api`)")
    | {"traefik.http.middlewares.login.basicAuth.users": f"anna:{HASH}"},
    "prom": route("prom", "Host(`prom.home`)", "login"),
}


@pytest.fixture
def desk(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("PATH", f"{tmp_path}/bin:{os.environ['PATH']}")
    monkeypatch.setenv("SSH_CONNECTION", "192.168.1.2 1 192.168.1.9 22")
    desk = Desk(tmp_path).write({"home.toml": HOME + WEB, "routes.yml": NAS % APACHE_HASH})
    desk.write({"bin/docker": DOCKER, "bin/sudo": "#!/bin/sh\nexit 1"})
    for program in (tmp_path / "bin").iterdir():
        program.chmod(0o755)
    containers = [
        inspected("proxy", image="traefik", arguments=["--providers.docker", "--providers.file.filename=/routes.yml"]),
        inspected("sensor", route("sensor", "Host(`sensor.home`)"), ports={80: ":8081"}),
        inspected("hidden", route("hidden", "Host(`hidden.home`)"), ports={80: "127.0.0.1:8082"}),
    ]
    for container in containers:
        container["HostConfig"]["AutoRemove"] = True  # so it stays with Docker
    for name, labels in LABELS.items():
        web = {
            "image": "app",
            "container_name": name,
            "network_mode": "bridge",
            "labels": labels,
            "ports": ["9090:80"] if name == "prom" else [],
        }
        desk.write({f"old/{name}/compose.yml": json.dumps({"services": {"web": web}}).replace("$", "$$")})
        files = {"project.working_dir": f"{tmp_path}/old/{name}", "project.config_files": "compose.yml"}
        compose = format_labels("com.docker.compose", {"project": name, "service": "web", **files})
        containers.append(inspected(name, labels | compose, ports={80: ":9090"} if name == "prom" else {}))
    return desk.write({"containers.json": json.dumps(containers)})


def run(*words):
    assert main(["services", *words, "--yes"]) == 0


def read_sites(desk):
    sites = tomllib.loads(desk.path.read_text()).get("sites", {})
    return {key: (site.get("service") or site["to"], site.get("users"), site.get("allow")) for key, site in sites.items()}


MOVED = {
    "notes.home": ("notes/web", "login", None),
    "notes.home/admin": ("notes/web", None, ["reserved"]),
    "notes.home/api": ("api/web", "everyone", None),
    "prom.home": ("prom/web", "login", None),
}
STAYING = {"nas.home": ("192.168.1.20:5001", "old", None), "sensor.home": ("192.168.1.9:8081", None, None)}


def test_each_route_gets_one_decision_and_goes_with_its_app(desk, capsys):
    secrets = desk.folder / "home.secrets"
    run("add", "--from=localhost", "--dry-run")
    assert (read_sites(desk), secrets.exists()) == ({}, False)
    said = capsys.readouterr().out
    for key in (*MOVED, *STAYING, "hidden.home"):
        assert said.count(f" {key} becomes ") + said.count(f" {key} cannot become ") == 1, key
    assert "hidden stays with Docker and does not publish port 80" in said
    assert "the password hash of bert, whose new password is in" in said
    assert "bypass this access rule" not in said
    assert "! notes.home/admin cannot become a site" in said
    run("add", "--from=localhost")
    assert read_sites(desk) == MOVED | STAYING
    users = {file.stem: (file.read_text(), file.stat().st_mode & 0o777) for file in secrets.glob("*.htpasswd")}
    assert users == {"login": (f"anna:{HASH}\n", 0o600), "old": (f"bert:{APACHE_HASH}\n", 0o600)}
    assert HASH[7:] not in said + str(read_for_nodes(desk.path)[1])
    run("remove", "notes")
    assert "No site needs" not in capsys.readouterr().out
    for name in ("prom", "api", *STAYING):
        run("remove", name)
    assert read_sites(desk) == {}
    assert capsys.readouterr().out.count("No site needs") == len(list(secrets.glob("*.htpasswd"))) == 2


@pytest.mark.parametrize("order", ["notes api prom", "prom api notes"])
def test_apps_that_move_one_by_one_end_with_the_same_sites(desk, order):
    for name in order.split():
        run("add", f"--from=localhost:{name}")
    assert read_sites(desk) == MOVED | STAYING


def test_a_site_that_follows_its_app_keeps_the_owners_guard(desk):
    run("add", "--from=localhost:notes")
    assert read_sites(desk)["notes.home/api"] == ("notes/web", None, ["reserved"])
    desk.path.write_text(desk.path.read_text().replace(':9090"', ':9090"\nallow = ["192.168.1.5"]'))
    run("add", "--from=localhost:prom")
    assert read_sites(desk)["prom.home"] == ("prom/web", "login", ["192.168.1.5"])


def test_stacks_in_a_folder_share_a_login_and_no_other_list_is_changed(desk):
    desk.write({"home.secrets/login.htpasswd": "cleo:!\n", "old/proxy/compose.yml": f"services: {{{PROXY}}}"})
    run("add", "./old")
    assert repr(sorted(read_sites(desk).items())) == repr(sorted(MOVED.items())).replace("login", "login-2")
    assert (desk.folder / "home.secrets/login.htpasswd").read_text() == "cleo:!\n"


def test_another_name_gets_the_same_guards(desk):
    run("add", "--from=localhost:notes", "--set=site=new.home")
    closed = ("notes/web", None, ["reserved"])
    assert read_sites(desk) == {"new.home": MOVED["notes.home"], "new.home/admin": closed, "new.home/api": closed}


def test_a_path_that_only_the_compose_file_has_stays_as_under_docker(desk):
    labels = route("later", "Host(`prom.home`) && PathPrefix(`/later`)", service="prom")
    desk.write({"old/prom/compose.override.yml": json.dumps({"services": {"web": {"labels": labels}}})})
    run("add", "--from=localhost:prom")
    assert {key: site for key, site in read_sites(desk).items() if "prom" in key} == {"prom.home": MOVED["prom.home"]}


@pytest.mark.parametrize(("owners_path", "path"), [("", ""), ("/a", "/a"), ("", "/a"), ("/a", "/a/b")])
@pytest.mark.parametrize(
    ("owners", "routes", "expected"),
    [
        ([], None, []),
        (["10.0.0.0/24"], "10.0.0.20", ["10.0.0.20"]),
        (["10.0.0.20"], "10.0.0.0/16", ["10.0.0.20"]),
        (["10.0.0.20"], "10.1.0.0/16", []),
    ],
)
def test_a_new_site_lets_in_only_whom_the_owner_and_the_route_do(tmp_path, owners_path, path, owners, routes, expected):
    target = ContainerTarget(LabelledContainer("", "", "web", host_network=True), 81)
    moving = Route("a.home", path, target, Access(allow=(ip_network(routes),) if routes else None))
    site = f'[sites."a.home{owners_path}"]\nto = "192.168.1.9:81"\nusers = "family"\nallow = {owners}\n'
    plan = SitePlan(tmp_path / "home.toml", CLUSTER + site, [moving], "192.168.1.9")
    plan.add_sites([(moving, {"service": "photos", "port": 81})])
    written = tomllib.loads(plan.text)["sites"][moving.key]
    assert (written["service"], written["users"], written["allow"]) == ("photos", "family", expected)
    assert plan.decisions[0].describe().endswith(f"users family, only from {''.join(expected) or 'no address'}")


def test_the_path_of_a_removed_app_is_closed_until_the_app_returns(desk):
    run("add", "--from=localhost")
    run("remove", "api")
    assert read_sites(desk)["notes.home/api"] == ("notes/web", None, ["reserved"])
    run("add", "--from=localhost:api")
    assert read_sites(desk) == MOVED | STAYING


def test_the_owners_site_for_a_port_that_moves_away_is_named(desk, capsys):
    desk.write({"home.toml": f'{HOME}{WEB}[sites."prom.home/own"]\nto = "192.168.1.9:9090"\nusers = "family"\n'})
    run("add", "--from=localhost:prom")
    said = capsys.readouterr().out
    assert 'service = "prom/web" and port = 80' in said
    assert "! prom.home/own points to the old machine" in said
