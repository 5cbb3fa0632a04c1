"""The files of the recipe with the real wg-quick, wireguard-go and nftables, on two Pis that are network namespaces. The
test moves the floating addresses itself."""

import re
import socket
import subprocess
from contextlib import ExitStack, closing, suppress

import dns.exception
import dns.message
import dns.query
import pytest

from picluster.cli.main import main
from picluster.core.system.network.namespaces import NetworkNamespace
from picluster.failover.system.gate import Gate
from picluster.inventory.files import read_inventory
from picluster.lab.switch import Switch
from picluster.provision.node_context import SourceFile
from picluster.services.firewall import install
from picluster.sites.system.wireguard_keys import generate_device_keys
from picluster.sites.vpn.devices import (
    Device,
    add_device_section,
    find_free_tunnel_address,
    read_wireguard_setting,
    remove_device_section,
    render_device_configuration,
)
from picluster.sites.vpn.service import RULES, find_vpn_service
from tests.patience import until
from tests.sites.outside import DNS, PUBLIC, ROUTER, ROUTER_MAC, SWITCH, VPN, interface_name, phone_beyond, run, tunnel
from tests.support.step_script import StepScript

WEB = "10.77.0.100"
HOME = f"""
[cluster]
name = "home"
[network]
subnet = "10.77.0.0/24"
[nodes.pi1]
[nodes.pi2]
[nodes.pi3]
[addresses.web]
address = "{WEB}"
[sites]
address = "web"
[sites."nas.home"]
to = "{SWITCH}:5000"
"""


class Pi:
    def __init__(self, number, switch, inventory, directory, stack):
        self.name, self.network = interface_name(), stack.enter_context(NetworkNamespace.create())
        self.file = directory / f"{self.name}.conf"
        switch.plug(f"pi{number}", self.network, f"02:00:00:00:01:0{number}", [f"10.77.0.1{number}/24"])
        run(self.network, "ip", "route", "add", "default", "via", ROUTER)
        files = dict(find_vpn_service(inventory).generated_files)
        own_rules = directory / f"{self.name}.nft"
        own_rules.write_text(files.pop(RULES).replace('"picluster"', f'"{self.name}"'))
        unit = "".join(text for _, text in sorted(files.items())).replace(RULES, str(own_rules))
        scripts = StepScript(directory / self.name)
        template = SourceFile((directory / "wireguard/device.conf").read_bytes(), 0o644)
        scripts.write_rules(inventory, "pi1", {"wireguard/device.conf": template})
        rules = scripts.root / install.RULES[1:]
        rules.write_text(rules.read_text().replace('"picluster"', f'"{self.name}"'))
        self.unit, self.stack = scripts.redirect(unit).replace("%i", self.name), stack
        with self.network.enter():
            self.reverse_proxy = stack.enter_context(socket.create_server(("", 80)))
            only_neighbours = ["--local-service", "--bind-dynamic", "--no-resolv", f"--host-record=nas.home,{WEB}"]
            dnsmasq = subprocess.Popen(["dnsmasq", "-k", "--conf-file=/dev/null", "--pid-file", *only_neighbours])
        stack.enter_context(dnsmasq)
        stack.callback(dnsmasq.terminate)

    def start(self, server):
        """As Debian's unit does with our settings, here and in `reload`."""
        self.file.touch(0o600)
        self.file.write_text(server)
        self._run("ExecStartPre")
        run(self.network, "wg-quick", "up", self.file)
        self.stack.callback(run, self.network, "wg-quick", "down", self.file)

    def reload(self, server):
        self.file.write_text(server)
        run(self.network, "bash", "-c", 'wg syncconf "$0" <(wg-quick strip "$1")', self.name, self.file)
        self._run("ExecReload")

    def hold(self, *addresses, do="add"):
        for address in addresses:
            run(self.network, "ip", "address", do, f"{address}/32", "dev", "eth0")

    def _run(self, key):
        for command in re.findall(f"^{key}=(.*)", self.unit, re.MULTILINE):
            if "await-guards" not in command:  # no companion runs here
                run(self.network, "sh", "-c", command)


def visitor(phone, address, listener, most_s=20):
    """The address with which the phone appears there; None if it cannot connect."""
    with phone.enter(), suppress(TimeoutError), socket.create_connection((address, listener.getsockname()[1]), most_s):
        listener.settimeout(20)
        with listener.accept()[0] as visit:
            return visit.getpeername()[0]
    return None


def resolves(phone, configuration, most_s=1):
    with phone.enter(), suppress(dns.exception.Timeout):
        found = dns.query.udp(
            dns.message.make_query("nas.home", "A"), read_wireguard_setting(configuration, "DNS"), timeout=most_s
        )
        return [record.address for records in found.answer for record in records] == [WEB]
    return False


@pytest.mark.scenario
@pytest.mark.needs("root", "wg", "wireguard-go", "nft", "ip", "dnsmasq", "bash")
def test_a_phone_reaches_names_sites_and_the_home_through_whichever_pi_has_the_address(tmp_path):
    path, file = tmp_path / "home.toml", tmp_path / "phone.conf"
    path.write_text(HOME)
    with ExitStack() as stack:
        stack.enter_context(stack.enter_context(NetworkNamespace.create()).enter())
        for recipe, answers in (("dns", [f"address={DNS}"]), ("wireguard", [f"address={VPN}", f"endpoint={PUBLIC}"])):
            assert main(["services", "add", recipe, "--yes", "-i", str(path), *(f"--set={one}" for one in answers)]) == 0
        inventory, server = read_inventory(path), (tmp_path / "home.secrets/wireguard.conf").read_text()
        template, keys = (
            (tmp_path / "wireguard/device.conf").read_text(),
            generate_device_keys(read_wireguard_setting(server, "PrivateKey")),
        )
        device = Device("phone", str(find_free_tunnel_address(server, template, "")))
        file.touch(0o600)
        file.write_text(render_device_configuration(template, "", inventory, device, keys))

        switch, router = Switch(), stack.enter_context(NetworkNamespace.create())
        stack.callback(switch.close)
        switch.plug("router", router, ROUTER_MAC, [f"{ROUTER}/24"])
        phone, printer = stack.enter_context(phone_beyond(router)), stack.enter_context(socket.create_server((SWITCH, 631)))
        pi1, pi2 = (Pi(number, switch, inventory, tmp_path, stack) for number in (1, 2))
        pi1.start(server)
        pi1.reload(add_device_section(server, device, keys))
        pi2.start(add_device_section(server, device, keys))
        pi1.hold(VPN)
        pi2.hold(WEB, DNS)
        configuration = stack.enter_context(tunnel(phone, file))
        until(lambda: resolves(phone, configuration), "the DNS server on another Pi answers")
        with pi1.network.enter():  # as its agent does for the addresses that it does not hold
            gate = stack.enter_context(closing(Gate()))
            gate.cover(*(inventory.configuration.find_address(name) for name in ("web", "dns")))
        assert resolves(phone, configuration, 20)
        assert visitor(phone, WEB, pi1.reverse_proxy) == device.address
        assert visitor(phone, SWITCH, printer) == VPN

        switch.down("pi1")
        pi2.hold(VPN)
        run(router, "ip", "neighbour", "flush", "all")
        run(NetworkNamespace.current(), "ip", "neighbour", "flush", "all")
        until(lambda: resolves(phone, configuration), "the tunnel works again, to a DNS server on the same Pi", 90)
        assert visitor(phone, WEB, pi2.reverse_proxy) == device.address
        assert visitor(phone, SWITCH, printer) == VPN

        pi2.reload(remove_device_section(add_device_section(server, device, keys), "phone"))
        assert visitor(phone, SWITCH, printer, most_s=1) is None
