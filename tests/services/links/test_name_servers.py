"""A DNS server leaves Docker alone if all its links work meanwhile."""

import pytest

from picluster.inventory.files import read_inventory
from picluster.services.links.calls import form_groups
from picluster.services.links.install import format_links
from tests.services.links.homes import OLD, find_service, write_home

AWAITED = f'from = "pi1"\n{OLD}'
DNS = "dns: {image: a, networks: [proxy], ports: ['53:53/udp', '8081:80'], environment: {PAGE: '%s'}}"
PROXY = "proxy: {image: a, networks: [proxy], ports: ['8080:80'], environment: {TO: '%s', NOTES: 'notes:80'}}"


def read_home(folder, to_dns="192.168.1.20:8081", from_dns="192.168.1.20:8080", is_node=True):
    apps = {"dns": DNS % from_dns, "proxy": PROXY % to_dns, "notes": "notes: {image: a, networks: [proxy]}"}
    write_home(folder, **{name: (services, AWAITED) for name, services in apps.items()})
    path = folder / "home.toml"
    path.write_text(path.read_text().replace("[nodes.pi1]\n", "[nodes.pi1]\n" + 'address = "192.168.1.20"\n' * is_node))
    return read_inventory(path)


@pytest.mark.parametrize(
    ("keys", "is_alone"),
    [
        ({}, True),
        ({"is_node": False}, False),
        ({"to_dns": "dns:80"}, False),
        ({"from_dns": "notes:80"}, False),
        ({"to_dns": "172.17.0.1:8081"}, False),
    ],
)
def test_only_links_that_the_old_pi_passes_on_let_it_go(tmp_path, keys, is_alone):
    groups = form_groups(read_home(tmp_path, **keys), ["dns", "proxy", "notes"])
    assert sorted(map(sorted, groups)) == ([["dns"], ["notes", "proxy"]] if is_alone else [["dns", "notes", "proxy"]])


@pytest.mark.parametrize("is_node", [True, False])
@pytest.mark.parametrize(("caller", "port"), [("dns", 8080), ("proxy", 8081)])
def test_such_a_link_is_not_led_to_an_app_that_may_still_be_with_docker(tmp_path, caller, port, is_node):
    inventory = read_home(tmp_path, is_node=is_node)
    [line] = (
        line
        for line in format_links(inventory, [find_service(inventory, caller)]).splitlines()
        if f"dport {port}" in line and "172.17" in line
    )
    assert ("192.168.1.20" in line) is not is_node
