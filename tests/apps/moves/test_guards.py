"""A route of the old proxy becomes an open site only if the proxy's settings were read, and have no login."""

from dataclasses import replace

import pytest

from picluster.apps.moves.old_routes import read_old_routes
from picluster.apps.moves.projects import OldProject
from picluster.apps.moves.traefik import read_traefik
from picluster.core.model.containers import Port, is_within
from picluster.errors import PiclusterError
from tests.apps.moves.test_plans import container
from tests.apps.moves.traefik_cases import APP_LABELS, DOCKER, FOLDER, OPEN, WITH_LOGIN, Setup, find_guard
from tests.support.tables import cases

TRAEFIK = replace(container("web"), labels=APP_LABELS)
CADDY = replace(container("web"), labels={"caddy": "a.home", "caddy.reverse_proxy": "{{upstreams}}"})
NGINX = container("web", settings="VIRTUAL_HOST=a.home")
PORTS = (Port(80, 80),)
CADDY_PROXY = replace(container("proxy", settings="docker-proxy"), published=PORTS)


def guard_of(setup, ports=PORTS):
    def read_files(_container, path):
        return {name: text.encode() for name, text in setup.files.items() if is_within(name, path)}

    proxy = container("proxy", image="traefik:3", settings="\n".join((*setup.arguments, *setup.variables)))
    proxy = replace(proxy, labels=setup.labels, working_folder=setup.working_folder, published=ports)
    app = replace(container("web"), labels=APP_LABELS | setup.app_labels)
    return find_guard(read_old_routes([OldProject("all", "", (), (proxy, app))], read_files, "192.168.1.9"))


@pytest.mark.parametrize("name", OPEN)
def test_a_route_without_a_login_opens(name):
    assert guard_of(OPEN[name]) == ""


@pytest.mark.parametrize("name", WITH_LOGIN)
def test_a_route_with_a_login_keeps_it_or_stays_closed(name):
    assert ("template" if name == "a template" else "login") in guard_of(WITH_LOGIN[name])


@cases(
    "setup, reason",
    {
        "no settings": (Setup(), "were not found"),
        "a missing file": (Setup((*DOCKER, "--configFile=/config/own.yml")), "no file at /config/own.yml"),
        "a missing file of routes": (Setup((*DOCKER, "--providers.file.filename=/b.yml")), "no file at /b.yml"),
        "a folder of routes without files": (Setup(FOLDER), "no file at /routes"),
        "a shell": (Setup(("-c", "traefik $MORE", *DOCKER)), "it is started by a shell"),
        "a broken file": (Setup(DOCKER, {"/traefik.yml": "password: [sesame"}), "not plain YAML"),
        "another provider": (Setup((*DOCKER, "--providers.redis.endpoints=redis")), "provider redis"),
        "certificates": (Setup(FOLDER, {"/routes/a.toml": "tls.options.default.clientAuth.caFiles = ['a']"}), "certificate"),
    },
)
def test_what_is_not_understood_counts_as_a_guard(setup, reason):
    assert reason in guard_of(setup)
    assert "sesame" not in guard_of(setup)


def test_a_file_that_cannot_be_read_is_not_a_missing_one():
    def read_files(_path):
        raise PiclusterError("the connection was lost")

    assert "the connection was lost" in read_traefik(container("proxy", settings=DOCKER[0]), read_files, "").objection


@cases(
    "app, proxies, is_open",
    {
        "Traefik is gone": (TRAEFIK, (), False),
        "Caddy is gone": (CADDY, (), False),
        "nginx-proxy is gone": (NGINX, (), False),
        "Caddy": (CADDY, (CADDY_PROXY,), True),
        "Caddy on the loopback": (CADDY, (replace(CADDY_PROXY, published=(Port(80, 80, at="127.0.0.1"),)),), False),
        "Caddy with a file": (
            CADDY,
            (replace(CADDY_PROXY, settings="docker-proxy\nCADDY_DOCKER_CADDYFILE_PATH=/a"),),
            False,
        ),
        "Caddy with labels": (CADDY, (replace(CADDY_PROXY, labels={"caddy": "a.home", "caddy.basicauth.a": "b"}),), False),
        **{
            f"nginx-proxy with {folder}": (
                NGINX,
                (replace(container("p", ("/a", folder), image="nginxproxy/nginx-proxy"), published=PORTS),),
                "certs" in folder,
            )
            for folder in ("/etc/nginx/certs", "/etc/nginx/htpasswd", "/etc/nginx/conf.d/own.conf", "/app/nginx.tmpl")
        },
    },
)
def test_each_kind_of_proxy_has_to_be_seen(app, proxies, is_open):
    [route] = read_old_routes([OldProject("proxy", "", (), (app, *proxies))], None, "")
    assert (route.access.objection == "") is is_open


@cases(
    "ports, is_open",
    {
        "not published": ((), False),
        "for the loopback": ((Port(80, 80, at="127.0.0.1"),), False),
        "for a VPN": ((Port(80, 80, at="100.64.0.1"),), False),
        "at the machine's address": ((Port(80, 80, at="192.168.1.9"),), True),
        "the only port": ((Port(8080, 80),), True),
        "beside a usual port": ((Port(8080, 80), Port(443, 443)), False),
    },
)
def test_an_entry_point_that_not_all_reach_is_a_guard(ports, is_open):
    setup = Setup((*DOCKER, "--entrypoints.other.address=:443"), app_labels={"traefik.http.routers.a.entrypoints": "web"})
    assert (guard_of(setup, ports) == "") is is_open
