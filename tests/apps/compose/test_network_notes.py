"""What is said about networks that work otherwise than under Docker."""

import pytest

from picluster.errors import InventoryError
from tests.apps.compose.folder import converted, said
from tests.support.tables import cases


def with_network(service="", network=""):
    return converted(
        f"services: {{app: {{image: a, networks: {{back: {{{service}}}}}}}}}\nnetworks: {{back: {{{network}}}}}"
    )


@cases(
    "service, network, notes",
    {
        "a plain one": ("", "", []),
        "internal": ("", "internal: true", ["2: networks.back.internal: the containers can reach the internet"]),
        "not internal": ("", "internal: false", []),
        "IPv6": ("ipv6_address: 'fd00::5'", "", ["1: services.app.networks.back.ipv6_address: containers have IPv4 only"]),
    },
)
def test_what_is_not_carried_over(service, network, notes):
    assert said(with_network(service, network).left) == notes


@cases("value, is_noted", {"Docker's gateway": ("172.18.0.1", True), "in the home": ("192.168.1.5", False)})
def test_a_name_server_in_a_network_of_docker_is_named(value, is_noted):
    imported = converted(f"services: {{app: {{image: a, dns: {value}}}}}")
    assert said(imported.changed) == [f"1: services.app.dns: {value} is in a Docker network"] * is_noted


@pytest.mark.parametrize("keys", ["ports: ['80:80']", "dns: 192.168.1.1"])
def test_a_container_in_the_network_of_another_has_no_settings_of_its_own(keys):
    with pytest.raises(InventoryError, match=r"no network of its own.*Move them to vpn"):
        converted(f"services: {{vpn: {{image: a}}, app: {{image: b, network_mode: 'service:vpn', {keys}}}}}")
