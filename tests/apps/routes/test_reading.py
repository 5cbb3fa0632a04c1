"""The routes that are read from Traefik's settings."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from picluster.apps.routes.reading import read_routes
from picluster.apps.routes.route import AddressTarget, ContainerTarget, LabelledContainer
from picluster.apps.routes.traefik_rules import parse_rule
from picluster.apps.routes.traefik_settings import EntryPoint, Traefik, parse_labels
from picluster.core.model.containers import Port
from picluster.inventory.site_paths import is_site_path
from tests.apps.routes.homes import CARRIED, CLOSED, HASH, STRICTER, Home, format_labels
from tests.support.tables import cases

WEB = LabelledContainer("notes", "web", "notes-web-1", published=(Port(8080, 80),))


@pytest.mark.parametrize("case", CARRIED | CLOSED)
def test_a_route_is_closed_unless_a_site_can_do_the_same(case):
    routes = Home({case: (CARRIED | CLOSED)[case]}).read_routes()
    assert {bool(route.access.objection) for route in routes} == {case in CLOSED}
    assert HASH not in repr(routes)


@pytest.mark.parametrize("case", ["two-ways", "header", "pattern", "negation"])
def test_a_route_has_the_login_of_each_router_that_may_get_its_requests(case):
    access = Home({case: STRICTER[case]}).read_routes()[0].access
    assert access.login.hashes == {"anna": HASH}
    assert access.lost_effects == ("the route with fewer access rules",)


@cases(
    "url, target",
    {
        "a NAS": ("https://192.168.1.20/", AddressTarget("192.168.1.20:443", https=True)),
        "IPv6": ("http://[FD00::1]:81", AddressTarget("[fd00::1]:81")),
        "a container": ("http://notes-web-1:81", ContainerTarget(WEB, 81)),
        "a published port": ("http://192.168.1.9:8080", ContainerTarget(WEB, 80)),
        "the old machine": ("http://host.docker.internal:81", AddressTarget("192.168.1.9:81")),
        **{host: (f"http://{host}", None) for host in ("127.0.0.1", "172.18.0.2", "nas.lan", "me:sesame@192.168.1.20")},
    },
)
def test_where_a_file_leads(url, target):
    keys = {"routers.a": {"rule": "Host(`a.home`)", "service": "a"}, "services.a.loadBalancer.servers.0.url": url}
    traefik = Traefik(entry_points=(EntryPoint("web"),), route_files=(parse_labels(format_labels("traefik.http", keys)),))
    [route] = read_routes([WEB], [traefik], machine_address="192.168.1.9")
    assert (route.target, bool(route.access.objection)) == (target, target is None)
    assert "sesame" not in route.access.objection


def test_a_default_rule_names_containers_without_labels():
    traefik = Traefik("", (EntryPoint("web"),), {"defaultrule": "Host(`{{ normalize .Name }}.home`)"})
    assert [route.key for route in read_routes([WEB], [traefik])] == ["web-notes.home"]


@given(st.lists(st.sampled_from(["Host(`a`)", "Path(`/a`)", "PathPrefix(", "`/ $`", "&&", "||", *'!(),`"'])).map("".join))
def test_no_rule_vanishes_or_gives_a_path_that_sites_lack(rule):
    assert {is_site_path(match.path) for match in parse_rule(rule, allows_lists=False)} == {True}
