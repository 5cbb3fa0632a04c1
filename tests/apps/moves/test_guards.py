"""A route of the old proxy becomes an open site only if the proxy's settings were read, and have no login."""

from dataclasses import replace

import pytest

from picluster.apps.compose.proxy_labels import HIDDEN_LOGINS, Route, routes_of
from picluster.apps.moves.estimates import with_guards
from picluster.apps.moves.projects import OldProject
from picluster.apps.moves.traefik import read_traefik
from picluster.core.model.containers import is_within
from picluster.errors import PiclusterError
from tests.apps.moves.test_plans import container
from tests.apps.moves.traefik_cases import APP_LABELS, DOCKER, FOLDER, OPEN, WITH_LOGIN, Setup
from tests.support.tables import cases

CADDY = Route("a.home", "web", proxy="Caddy")
NGINX = Route("a.home", "web", guard=HIDDEN_LOGINS, proxy="nginx-proxy")
CADDY_PROXY = container("proxy", settings="docker-proxy")


def guard_of(setup):
    def read_files(path):
        return {name: text.encode() for name, text in setup.files.items() if is_within(name, path)}

    proxy = container("proxy", image="traefik:3", settings="\n".join((*setup.arguments, *setup.variables)))
    proxy = replace(proxy, labels=setup.labels, working_folder=setup.working_folder)
    app = replace(container("web"), labels=APP_LABELS | setup.app_labels)
    routes = routes_of({"web": app.labels}, {"web": {}})
    [route] = with_guards(routes, [OldProject("all", "", (), (proxy, app))], [read_traefik(proxy, read_files)])
    return route.guard


@pytest.mark.parametrize("name", OPEN)
def test_a_route_without_a_login_opens(name):
    assert guard_of(OPEN[name]) == ""


@pytest.mark.parametrize("name", WITH_LOGIN)
def test_a_route_with_a_login_stays_closed(name):
    assert ("template" if name == "a template" else "middleware") in guard_of(WITH_LOGIN[name])


@cases(
    "setup, reason",
    {
        "no settings": (Setup(), "were not found"),
        "a missing file": (Setup((*DOCKER, "--configFile=/config/own.yml")), "no file at /config/own.yml"),
        "a missing file of routes": (Setup((*DOCKER, "--providers.file.filename=/b.yml")), "no file at /b.yml"),
        "a folder of routes without files": (Setup(FOLDER), "no file at /routes"),
        "a shell": (Setup(("-c", "traefik $MORE", *DOCKER)), "a shell starts it"),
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

    assert "the connection was lost" in read_traefik(container("proxy", settings=DOCKER[0]), read_files).guard


@cases(
    "route, proxies, is_open",
    {
        "Traefik is gone": (Route("a.home", "web"), (), False),
        "Caddy is gone": (CADDY, (), False),
        "nginx-proxy is gone": (NGINX, (), False),
        "Caddy": (CADDY, (CADDY_PROXY,), True),
        "Caddy with a file": (
            CADDY,
            (replace(CADDY_PROXY, settings="docker-proxy\nCADDY_DOCKER_CADDYFILE_PATH=/a"),),
            False,
        ),
        "Caddy with labels": (CADDY, (replace(CADDY_PROXY, labels={"caddy": "a.home", "caddy.basicauth.a": "b"}),), False),
        **{
            f"nginx-proxy with {folder}": (
                NGINX,
                (container("p", ("/a", folder), image="nginxproxy/nginx-proxy"),),
                "certs" in folder,
            )
            for folder in ("/etc/nginx/certs", "/etc/nginx/htpasswd", "/etc/nginx/conf.d/own.conf", "/app/nginx.tmpl")
        },
    },
)
def test_each_kind_of_proxy_has_to_be_seen(route, proxies, is_open):
    [route] = with_guards([route], [OldProject("proxy", "", (), proxies)], [])
    assert (route.guard == "") is is_open
