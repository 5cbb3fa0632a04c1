"""The ways to Pi-hole's page, with real HAProxy and nftables: a site, and the name pi.hole."""

import socket
import subprocess
from contextlib import ExitStack

import pytest

from picluster.core.system.network.links import Links
from picluster.core.system.network.namespaces import NetworkNamespace
from picluster.errors import InventoryError
from picluster.inventory import load
from picluster.sites.pihole_page import RULES
from tests.needs import program
from tests.sites.reverse_proxy import INVENTORY, NODES, ReverseProxy, nodes

PIHOLE = """
[services.pihole]
image = "pihole/pihole:2026.11.0"
run = "everywhere"
address = "web"
network = "host"
environment = { FTLCONF_webserver_port = "8000", FTLCONF_dns_reply_host_IPv4 = "192.168.1.50" }
"""
SITE = '[sites."hole.home"]\nservice = "pihole"\nport = 8000\n'
HOME = 'cluster.name = "home"\nnodes = { pi1 = {}, pi2 = {}, pi3 = {} }\n[addresses.web]\naddress = "192.168.1.50"\n'


@pytest.mark.slow
@pytest.mark.needs("root", "haproxy")
def test_every_request_for_the_page_goes_to_the_holder(tmp_path):
    with (
        nodes(),
        ReverseProxy(tmp_path, PIHOLE + SITE, {"192.168.1.50:8000": f"{NODES['pi2']}:8000"}).open() as reverse_proxy,
    ):
        for name in ("hole.home", "pi.hole"):
            assert {reverse_proxy.ask(name, "/admin/") for _ in range(9)} == {(200, "pi2 http")}
            assert reverse_proxy.ask(name)[0] == 302


@pytest.mark.needs("root", "nft")
def test_port_80_of_its_address_leads_to_the_page_until_the_reverse_proxy_has_it():
    with ExitStack() as stack:
        pi, client = (stack.enter_context(NetworkNamespace.create()) for _ in range(2))
        with Links(pi) as links:
            links.add_veth("eth0", "eth0", peer_namespace=client)
        for place, addresses in ((pi, ("192.168.1.11/24", "192.168.1.50/32")), (client, ("192.168.1.4/24",))):
            with Links(place) as links:
                links.up("eth0")
                for address in addresses:
                    links.add_address("eth0", address)
        with pi.enter():
            servers = {port: stack.enter_context(socket.create_server(("", port))) for port in (80, 8000)}
        for more, ports in (("", {"192.168.1.50": 8000, "192.168.1.11": 80}), (SITE, {"192.168.1.50": 80})):
            rules = dict(load(HOME + PIHOLE + more, "home.toml").services[0].made_files)[RULES]
            with pi.enter():
                subprocess.run([program("nft"), "-f", "-"], input=rules, text=True, check=True)
            for address, port in ports.items():
                servers[port].settimeout(30)
                with client.enter(), socket.create_connection((address, 80), 30) as visitor:
                    connection, sender = servers[port].accept()
                    connection.close()
                    assert sender == visitor.getsockname()


def test_a_site_of_any_service_can_lead_to_the_holder():
    text = f"{INVENTORY}holder = true\n[nodes.pi1]\n[nodes.pi2]\n[nodes.pi3]\n"
    with pytest.raises(InventoryError, match="photos has no floating address"):
        load(text, "home.toml")
    photos, reverse_proxy = load(
        text.replace("[services.photos]", '[services.photos]\naddress = "web"'), "home.toml"
    ).services
    servers = [line.split()[2:] for line in reverse_proxy.made_files[0][1].splitlines() if line.startswith("    server ")]
    assert servers == [["192.168.1.50:8000"]]
    assert not photos.drained_ports
