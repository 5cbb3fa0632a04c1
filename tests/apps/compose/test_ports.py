"""Which ports of a Compose file are opened, and to whom; also those that Traefik's labels name."""

from ipaddress import IPv4Network

import pytest

from picluster.apps.compose.draft import ConversionTarget
from picluster.errors import InventoryError
from picluster.services.containers.podman_command import format_podman_options
from tests.apps.compose.folder import converted, said, written_keys
from tests.support.tables import cases

SUBNET = IPv4Network("192.168.1.0/24")


def app(keys):
    """A site names its port 8000."""
    target = ConversionTarget("app", "", is_app=True, own_ports=True, site_ports=[("app", 8000)], subnet=SUBNET)
    return converted(f"services: {{web: {{image: a, {keys}}}}}", target=target)


@cases(
    "port, ports, published, note",
    {
        "the lowest and the highest": ("'1:65535'", ["1:65535"], [], ""),
        "twice": ("'80:80', '[::]:80:80'", ["80"], [], "For IPv6"),
        "the long form": ("{target: 80, published: 81}", ["81:80"], [], ""),
        "22 in the container": ("'2222:22'", ["2222:22"], [], ""),
        "22 for UDP": ("'22:22/udp'", ["22/udp"], [], ""),
        "any of a range": ("'21-23:80'", ["21:80"], [], "It now uses 21"),
        "32 ports": ("'101-132:101-132'", [str(port) for port in range(101, 133)], [], ""),
        "33 ports": ("'101-133:201-233'", [], ["101-133:201-233/tcp"], ""),
        "another protocol": ("'81:80/sctp'", [], ["81:80/sctp"], ""),
        "an address of the old machine": ("'192.168.1.5:80:80'", ["80"], [], "open at its floating address"),
        "the loopback": ("'127.0.0.1:81:80'", [], ["127.0.0.1:81:80/tcp"], "To reach port 81"),
        "the loopback by name": ("'localhost:81:80'", [], ["127.0.0.1:81:80/tcp"], "docs sites"),
        "the loopback of IPv6": ("'[::1]:81:80'", [], ["[::1]:81:80/tcp"], "docs sites"),
        "the same in the long form": ("{host_ip: '::1', published: 81, target: 80}", [], ["[::1]:81:80/tcp"], "docs sites"),
        "a site opens it": ("'127.0.0.1:8000:80'", ["8000:80"], [], ""),
        "but not for UDP": ("'127.0.0.1:8000:80/udp'", [], ["127.0.0.1:8000:80/udp"], "remove 127.0.0.1"),
        "and no range": ("'127.0.0.1:8000-8001:80-81'", [], ["127.0.0.1:8000-8001:80-81/tcp"], "remove 127.0.0.1"),
    },
)
def test_a_port(port, ports, published, note):
    imported = app(f"ports: [{port}]")
    [keys] = imported.services
    options = [
        option.removeprefix("--publish=")
        for option in format_podman_options(keys.container)
        if option.startswith("--publish=")
    ]
    assert (written_keys(keys).get("ports", []), options) == (ports, published)
    assert [note in found.fix for found in imported.changed] == ([True] if note else [])


@pytest.mark.parametrize(
    ("keys", "wrong"),
    [
        ("ports: ['65536:80']", "not a port"),
        ("ports: ['80:0']", "not a port"),
        ("ports: ['81-80:81-80']", "not a port"),
        ("ports: ['21-23:121-123']", "SSH"),
        ("ports: ['2222:22'], network_mode: host", "SSH"),
    ],
)
def test_a_port_is_refused(keys, wrong):
    with pytest.raises(InventoryError, match=wrong):
        app(keys)


RULE, PORT = "traefik.http.routers.a.rule=Host(`News.home`)", "traefik.http.services.a.loadbalancer.server.port=80"


def test_an_import_opens_no_port_in_place_of_a_route():
    imported = converted(f"services: {{app: {{image: a, labels: {[RULE, PORT]}}}}}")
    assert imported.services[0].ports == []
    assert "no proxy reads its labels" in str(said(imported.left))


def test_a_container_that_traefik_was_to_ignore_is_not_opened():
    imported = app(f"labels: {[RULE, PORT, 'traefik.enable=false']}")
    assert (imported.services[0].ports, imported.left) == ([], ())


@cases(
    "neighbour, at",
    {
        "as usual": ("", "address"),
        "another container is in the network of the Pi": ("network_mode: host", None),
        "another one may ask the Pi": ("extra_hosts: ['pi:host-gateway']", None),
    },
)
def test_whether_ports_are_open_only_at_the_address_of_the_app(neighbour, at):
    text = f"services: {{web: {{image: a, ports: ['80:80']}}, other: {{image: b, {neighbour}}}}}"
    imported = converted(text, target=ConversionTarget("app", "", is_app=True, own_ports=True))
    assert written_keys(imported.services[0]).get("ports_at") == at
