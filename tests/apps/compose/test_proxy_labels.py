"""Labels for proxies as people write them, and the sites that `add` makes of them."""

import pytest

from picluster.apps.routes.reading import read_routes
from picluster.apps.routes.route import LabelledContainer
from picluster.cli.main import main
from picluster.inventory.files import read_inventory
from picluster.services.containers.install import format_container_unit
from picluster.sites.haproxy import CONFIGURATION
from tests.apps.commands.test_apps import ADD, WEB
from tests.apps.compose.folder import HOME
from tests.apps.compose.test_apps import Desk
from tests.apps.routes.homes import PROXY
from tests.podman import settings_of
from tests.support.tables import cases

A, B, M = "traefik.http.routers.a", "traefik.http.routers.b", "traefik.http.middlewares"
RULE, SERVER = {f"{A}.rule": "Host(`A.home`)"}, "traefik.http.services.s.loadbalancer.server"
CADDY = {"caddy": "https://a.home", "caddy.reverse_proxy": "{{upstreams 3000}}"}
OPEN, GUARDED = [("a.home", 0, False)], "guarded"


def outcome(labels, variables=None):
    routes = read_routes([LabelledContainer("", "web", "web", labels, variables or {})])
    if any(route.access.objection or route.access.login or route.access.allow for route in routes):
        return GUARDED
    return [(route.name, route.target.port, route.target.https) for route in routes]


@cases(
    "labels, routes",
    {
        "no port": (RULE, OPEN),
        "a port and a scheme": (RULE | {f"{SERVER}.port": "8443", f"{SERVER}.scheme": "https"}, [("a.home", 8443, True)]),
        "names of version 2": ({f"{A}.rule": "Host(`a.home`,`b.home`)"}, [*OPEN, ("b.home", 0, False)]),
        "names of version 3": ({f"{A}.rule": "(Host(`a.home`) || Host(`b.home`))"}, [*OPEN, ("b.home", 0, False)]),
        "all paths": ({f"{A}.rule": "Host(`a.home`) && PathPrefix(`/`)"}, OPEN),
        "switched off": (RULE | {"traefik.enable": "False"}, []),
        "its own dashboard": (RULE | {f"{A}.service": "api@internal"}, GUARDED),
        "a variable without a value": ({f"{A}.rule": "Host(`a.`)"}, GUARDED),
        "a redirect that it defines": (RULE | {f"{A}.middlewares": "x", f"{M}.x.redirectScheme.scheme": "https"}, OPEN),
        "a redirect of another file": (RULE | {f"{A}.middlewares": "https-redirect@file"}, OPEN),
        "a login with that name": (
            RULE | {f"{A}.middlewares": "https-only", f"{M}.https-only.basicauth.users": "a"},
            GUARDED,
        ),
        "a chain that ends at a login": (
            RULE | {f"{A}.middlewares": "x", f"{M}.x.chain.middlewares": "to-https,y"},
            GUARDED,
        ),
        "a chain that includes itself": (RULE | {f"{A}.middlewares": "x", f"{M}.x.chain.middlewares": "x"}, GUARDED),
        "allowed addresses": (RULE | {f"{A}.middlewares": "x", f"{M}.x.ipallowlist.sourcerange": "10.0.0.1"}, GUARDED),
        "a middleware of its service": (RULE | {"traefik.http.services.s.middlewares": "login"}, GUARDED),
        "an unknown middleware": (RULE | {f"{A}.middlewares": "to-https, secured@file"}, GUARDED),
        "a login for one path": (RULE | {f"{B}.rule": "Host(`a.home`) && Path(`/admin`)", f"{B}.middlewares": "x"}, GUARDED),
        "a login for a path of all names": (RULE | {f"{B}.rule": "PathPrefix(`/admin`)", f"{B}.middlewares": "x"}, GUARDED),
        "a rule for addresses": ({f"{A}.rule": "Host(`a.home`) && ClientIP(`10.0.0.0/8`)"}, GUARDED),
        "certificates of clients": (RULE | {f"{A}.tls.options": "mtls@file"}, GUARDED),
        "Caddy": (CADDY | {"caddy.tls": "internal"}, [("a.home", 3000, False)]),
        "Caddy with a login": (CADDY | {"caddy.basicauth.me": "hash"}, GUARDED),
        "Caddy with certificates of clients": (CADDY | {"caddy.tls.client_auth.mode": "require"}, GUARDED),
        "Caddy with a snippet": (CADDY | {"caddy.import": "secure"}, GUARDED),
        "Caddy with a matcher": (CADDY | {"caddy.reverse_proxy": "@home {{upstreams 80}}"}, GUARDED),
    },
)
def test_routes(labels, routes):
    assert outcome(labels) == routes


def test_the_logins_of_nginx_proxy_are_not_in_its_variables():
    assert outcome({}, {"VIRTUAL_HOST": "a.home"}) == GUARDED


@pytest.fixture
def desk(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    return Desk(tmp_path).write({"home.toml": HOME + WEB})


def with_file(desk, keys):
    return desk.write({"news/compose.yml": f"services: {{web: {{image: a, {keys}}}, db: {{image: redis, expose: [6379]}}}}"})


@cases(
    "keys, answers, inside, is_private",
    {
        "a label": (f"labels: {RULE | {f'{SERVER}.port': '80'}}", [], 80, True),
        "the lowest exposed port": (f"labels: {RULE}, expose: [9000, 3000]", [], 3000, True),
        "a published port": (f"labels: {RULE}, ports: ['81:80']", [], 80, False),
        "an answer": ("expose: [3000]", ["site=a.home"], 3000, True),
        "two answers": ("", ["site=a.home", "port=web:8000"], 8000, True),
        "consent": (f"labels: {RULE | {f'{A}.middlewares': 'x'}}, expose: [80]", ["site=a.home"], 80, True),
    },
)
def test_a_site_leads_to_a_port_that_only_the_reverse_proxy_reaches(desk, capsys, keys, answers, inside, is_private):
    with_file(desk, keys).write({"news/compose.override.yml": f"services: {{{PROXY}}}"})
    assert main([*ADD, *(f"--set={answer}" for answer in answers)]) == 0
    assert capsys.readouterr().out.splitlines()[-1].startswith("✓ news can fail over")
    web, door = (desk.services()[name] for name in ("news-web", "front-door"))
    [port], proxy = web.ports, dict(door.made_files)[CONFIGURATION]
    assert (port.inside, web.sites, desk.warnings()) == (inside, ("http://a.home/",), "")
    assert f"192.168.1.60:{port.number}\n" in proxy
    assert ("source 192.168.1.200" in proxy) is is_private
    settings = settings_of(format_container_unit(web, web.container, "1"))
    assert (
        (settings.proxy_address, settings.private_ports) == ("192.168.1.200", [f"{port.at}:{port.number}"])
    ) is is_private


def test_the_first_site_brings_its_address(desk):
    with_file(desk, "expose: [80]").write({"home.toml": HOME})
    assert main([*ADD, "--set=site=a.home"]) == 0
    assert read_inventory(desk.path).configuration.find_address(desk.services()["front-door"].address).name == "web"


def test_a_port_of_no_container_gets_advice_for_the_site(desk):
    with_file(desk, "").keys(f'{WEB}[sites."a.home"]\nservice = "news"\nport = 80\n')
    assert desk.mistake().endswith("Use one of news/web, news/db.")


def test_an_app_behind_the_owners_proxy_gets_its_address(desk, capsys):
    file = "services: {%s, networks: [all]}}\nnetworks: {all: {external: true}}"
    desk.write({"stacks/app/compose.yml": file % "wiki: {image: a", "stacks/old/notes.txt": ""})
    desk.write({"stacks/proxy/compose.yml": file % "caddy: {image: caddy, ports: ['80:80']"})
    assert main(["services", "add", "./stacks", "--yes", "--verbose"]) == 0
    assert capsys.readouterr().out.splitlines()[-1].startswith("✓ app can fail over")
    assert desk.services()["app-wiki"].address == desk.services()["proxy-caddy"].address


def test_a_folder_and_a_volume_of_one_name_stay_apart(desk):
    desk.write({"news/compose.yml": "services: {web: {image: a, volumes: [./data:/a, 'data:/b']}}\nvolumes: {data: }"})
    assert main([*ADD, "--set=name=news"]) == 0
    assert desk.mounts("news-web") == {"/a": "/srv/news/_folders/data", "/b": "/srv/news/data"}
