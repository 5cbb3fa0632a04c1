"""The recipe `dhcp` beside `dns` and `pihole`: real dnsmasq, which Pi-hole has built in, and BusyBox's DHCP client."""

import re
import shlex
import shutil
import subprocess
from contextlib import ExitStack, contextmanager
from pathlib import Path

import dns.exception
import dns.message
import dns.query
import pytest

from picluster.cli.main import main
from picluster.core.system.network.links import Links
from picluster.core.system.network.namespaces import NetworkNamespace
from picluster.errors import InventoryError
from picluster.inventory import load
from picluster.inventory.files import read_inventory
from tests.needs import program
from tests.patience import until

DNS, DHCP = "192.0.2.53", "192.0.2.101"
HOME = """\
cluster.name = "home"
network = { subnet = "192.0.2.0/24", gateway = "192.0.2.1" }
nodes = { pi1.address = "192.0.2.11", pi2.address = "192.0.2.12", pi3.address = "192.0.2.102" }
"""
AS_PIHOLE = ("--no-resolv", "--local=/lan/", "--bogus-priv")
"""What Pi-hole writes by default."""


def home_with(tmp_path, recipe, *words):
    home = tmp_path / "home.toml"
    home.write_text(HOME)
    assert main(["services", "add", recipe, "-i", str(home), "--yes", "--set", f"address={DNS}"]) == 0
    assert main(["services", "add", "dhcp", "-i", str(home), "--yes", "--set", f"address={DHCP}", *words]) == 0
    return home


class House:
    """Two Pis, and devices on the switch between them."""

    def __init__(self, stack, home):
        self.folder, self.services = home.parent, {service.name: service for service in read_inventory(home).services}
        self.switch, *self.pis = (stack.enter_context(NetworkNamespace.create()) for _ in range(3))
        self.ip(self.switch, "link add lan up type bridge", "address add 192.0.2.4/24 dev lan")
        for number, pi in enumerate(self.pis, start=1):
            with Links(self.switch) as links:
                links.add_veth(f"pi{number}", "eth0", peer_namespace=pi)
            self.ip(self.switch, f"link set pi{number} master lan up")
            self.ip(pi, "link set lo up", "link set eth0 up", f"address add 192.0.2.1{number}/24 dev eth0")
        script = self.folder / "lease"
        script.write_text('#!/bin/sh\n[ "$1" != bound ] || echo "$ip $dns $router $serverid $domain"\n')
        script.chmod(0o755)

    def ip(self, place, *lines):
        with place.enter():
            subprocess.run([program("ip"), "-batch", "-"], input="\n".join(lines), text=True, check=True)

    @contextmanager
    def serving(self, pi, address, words):
        """The address comes and goes with the server."""
        self.ip(pi, f"address add {address}/32 dev eth0")
        with pi.enter():
            server = subprocess.Popen([program("dnsmasq"), *words, "--user=root"])
        try:
            yield
        finally:
            server.kill()
            server.wait()
            self.ip(pi, f"address del {address}/32 dev eth0")
            for place in self.pis:
                self.ip(place, "neigh flush all")

    def dhcp(self, pi, volume):
        """By the unit's command, with its files below the test's folder."""
        settings, service = self.folder / f"etc-{volume.name}", self.services["dhcp"]
        texts = {path: (self.folder / name).read_text() for path, name in service.files} | dict(service.made_files)
        settings.mkdir()
        for path, text in texts.items():
            moved = text.replace(service.volumes[0].path, str(volume)).replace("/var/lib/", f"{self.folder}/")
            (settings / Path(path).name).write_text(moved.replace("/etc/dhcp-service", str(settings)))
        command = re.search(r"(?m)^ExecStart=\S+ (.*)", (settings / "dhcp.service").read_text())[1]
        return self.serving(pi, DHCP, shlex.split(command))

    def names(self, pi, recipe):
        files = [self.folder / recipe / "dnsmasq.conf"]
        for path, text in self.services[recipe].made_files:
            if "dnsmasq.d" in path:
                files.append(self.folder / Path(path).name)
                files[-1].write_text(text)
        words = ["--keep-in-foreground", "--pid-file=", *(f"--conf-file={file}" for file in files)]
        return self.serving(pi, DNS, [*words, *(AS_PIHOLE if recipe == "pihole" else ())])

    def lease(self, number, name, *words):
        self.ip(self.switch, f"link set lan address 02:00:00:00:00:0{number}")
        for pi in self.pis:
            self.ip(pi, "neigh flush all")
        client = [
            "udhcpc",
            "-i",
            "lan",
            "-fnq",
            "-t",
            "30",
            "-T",
            "1",
            "-s",
            self.folder / "lease",
            "-x",
            f"hostname:{name}",
        ]
        with self.switch.enter():
            return subprocess.check_output(["busybox", *client, *words], text=True, timeout=90).split()

    def ask(self, name, kind="A"):
        try:
            with self.switch.enter():
                answer = dns.query.udp(dns.message.make_query(name, kind), DNS, timeout=0.5)
        except (OSError, dns.exception.Timeout):
            return None
        return [str(record) for records in answer.answer for record in records]


@pytest.mark.scenario
@pytest.mark.needs("root", "dnsmasq", "ip", "/var/lib/dpkg/info/busybox-static.list")
@pytest.mark.parametrize("recipe", ["dns", "pihole"])
def test_a_device_is_told_the_floating_address_and_keeps_its_lease_after_a_takeover(tmp_path, recipe):
    """The range has four addresses, of which a Pi and the server itself have two."""
    home = home_with(tmp_path, recipe, "--set", "range=192.0.2.100-192.0.2.103")
    volume, copy = tmp_path / "volume", tmp_path / "copy"
    volume.mkdir()
    (tmp_path / "pihole-static-leases").write_text("02:00:00:00:00:09,192.0.2.20,printer\n")
    with ExitStack() as stack:
        house = House(stack, home)
        stack.enter_context(house.names(house.pis[1], recipe))
        with house.dhcp(house.pis[0], volume):
            address, *told = house.lease(1, "laptop", "-r", "192.0.2.102")
            assert told == [DNS, "192.0.2.1", DHCP, "lan"]
            until(lambda: house.ask("laptop.lan") == [address], "the DNS service knows the device")
            shutil.copytree(volume, copy)
        with house.dhcp(house.pis[1], copy):
            other = house.lease(2, "phone", "-r", address)[0]
            assert {address, other} == {"192.0.2.100", "192.0.2.103"}
            reverse = ".".join(reversed(address.split("."))) + ".in-addr.arpa"
            until(lambda: house.ask(reverse, "PTR") == ["laptop.lan."], "the name has moved along")
            assert house.lease(1, "laptop") == [address, *told]
            assert recipe == "dns" or house.lease(9, "any")[0] == "192.0.2.20"


def test_the_proposed_range_leaves_room_for_floating_addresses(tmp_path):
    assert 'dhcp_range = "192.0.2.100-192.0.2.199"' in home_with(tmp_path, "dns").read_text()


@pytest.mark.parametrize(
    ("old", "new", "says"),
    [
        (', gateway = "192.0.2.1"', "", "Add subnet and gateway"),
        ("192.0.2.100-", "192.0.2.200-", "is not a range in 192.0.2.0/24"),
        ("-192.0.2.199", "-192.0.3.1", "is not a range in"),
        ("192.0.2.100-", "192.0.2.1-", "contains the router"),
        ('unit = "dnsmasq.service"', 'unit = "unbound.service"', "First run picluster services add dns"),
        ('address = "dhcp"\n', 'address = "dns"\n', "with its own address"),
        ("[services.dns]\n", '[services.dns]\ndhcp_range = "192.0.2.5-192.0.2.6"\n', "already serves DHCP"),
    ],
)
def test_what_would_leave_the_house_without_addresses_is_refused(tmp_path, old, new, says):
    text = home_with(tmp_path, "dns").read_text()
    assert old in text
    with pytest.raises(InventoryError, match=says):
        load(text.replace(old, new), "home.toml")


def test_pis_need_an_address_in_the_inventory_only_if_nothing_checks_their_own(tmp_path):
    text = home_with(tmp_path, "dns").read_text().replace('pi3.address = "192.0.2.102"', "pi3 = {}")
    assert load(text, "home.toml").node("pi3").address is None
    with pytest.raises(InventoryError, match="pi3 would need DHCP"):
        load(text.partition("[services.dhcp-own-address]")[0], "home.toml")


def test_a_mistake_in_what_is_not_written_yet_has_no_line_number(tmp_path, capsys):
    home = tmp_path / "home.toml"
    home.write_text(HOME)
    assert main(["services", "add", "dhcp", "-i", str(home), "--yes", "--set", f"address={DHCP}"]) == 2
    assert "home.toml: services.dhcp.dhcp_range: " in capsys.readouterr().err


@pytest.mark.needs("root", "ip")
def test_a_pi_that_gets_its_own_address_by_dhcp_fails_its_check(tmp_path):
    check = read_inventory(home_with(tmp_path, "dns")).services[-1].check.target
    check = [word.replace("/run/dhcp-own-address", str(tmp_path)) for word in check]
    unit = (tmp_path / "dhcp/own-address.service").read_text()
    once = shlex.split(re.search(r"(?m)^ExecStart=(.*)", unit)[1].replace("sleep 30", "break"))
    with NetworkNamespace.create() as pi, pi.enter():
        subprocess.run([program("ip"), "link", "set", "lo", "up"], check=True)
        for source, code in (("dhcp", 1), ("static", 0)):
            subprocess.run([program("ip"), "route", "replace", "default", "dev", "lo", "proto", source], check=True)
            subprocess.run(once, cwd=tmp_path, check=True)
            done = subprocess.run(check, capture_output=True, text=True, check=False)
            assert (done.returncode, "static address" in done.stdout) == (code, bool(code))
