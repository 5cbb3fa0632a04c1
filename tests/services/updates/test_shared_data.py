"""Which other apps an undo or a rollback names."""

import pytest

from picluster.inventory.groups import group_of
from picluster.services.updates.shared_data import list_data_users, list_outside_data
from tests.services.links.homes import write_home

KEYS = "networks: [proxy], volumes: ['./data:/data']"


@pytest.mark.parametrize(
    ("caller", "callee", "is_used"),
    [
        ("image: a", "image: a", False),
        ("image: nginx-proxy-manager, ports: [80]", "image: a", False),
        ("image: caddy, ports: [80], command: 'reverse-proxy --to flows:1880'", "image: a", False),
        ("image: a", "image: eclipse-mosquitto, ports: [1883]", False),
        ("image: a, environment: [ORIGIN=192.168.1.62]", "image: a, ports: [80]", False),
        ("image: a, environment: [API=192.168.1.62:81]", "image: a, ports: [80]", False),
        ("image: a, environment: [API=192.168.1.62:80]", "image: a, ports: [80]", True),
        ("image: a, environment: [DB=192.168.1.62]", "image: mariadb, ports: [3306]", True),
        ("image: a, environment: [API=flows:1880]", "image: a", True),
        ("image: nginx-proxy-manager, environment: [DB_HOST=flows]", "image: mariadb, ports: [3306]", True),
        ("image: a", "image: postgres", True),
    ],
)
def test_only_a_called_app_or_a_known_database_holds_data_of_another(tmp_path, caller, callee, is_used):
    inventory = write_home(tmp_path, feeds=f"feeds: {{{caller}, {KEYS}}}", flows=f"flows: {{{callee}, {KEYS}}}")
    assert list_outside_data(inventory, group_of(inventory.services, "feeds")) == ["flows"] * is_used
    assert list_data_users(inventory, group_of(inventory.services, "flows")) == ["feeds"] * is_used
