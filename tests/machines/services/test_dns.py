"""The names of the house go on answering: dnsmasq on every Pi, asked all the time, while a plug is pulled."""

import json
import socket
import struct
import subprocess
import threading
import time
from contextlib import contextmanager
from dataclasses import replace
from itertools import pairwise

from picluster.lab.booted.machines import CONTROLLER
from tests.machines.cluster.test_doctor import troubles
from tests.machines.support.fresh import card_of, fresh, new, put_cards_in
from tests.machines.support.package_updates import ADD_SOURCE, publish

DNS = "10.77.0.53"
HEADER = struct.Struct("!6H")
EVERY_S = 0.01
BUSY_MS = 100
"""What this machine may add to an outage while it boots another Pi."""
RESOLVER_MS = 2_000
"""Clients ask again for at least so long before they give up."""


def question(name, number=0):
    """For the address of a name (RFC 1035, section 4.1)."""
    labels = b"".join(bytes([len(label)]) + label.encode() for label in name.split("."))
    return HEADER.pack(number, 0x0100, 1, 0, 0, 0) + labels + b"\0\0\x01\0\x01"


def is_answer(packet):
    _, flags, _, answers, _, _ = HEADER.unpack_from(packet)
    return answers > 0 and not flags & 0xF


def knows(network, name):
    """Whether the house's DNS has an address for that name."""
    with network.entered(), socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as asking:
        asking.settimeout(5)
        asking.connect((DNS, 53))
        asking.send(question(name))
        return is_answer(asking.recv(512))


class Asker:
    """Asks for a name a hundred times a second, as a household does, and notes when an answer came."""

    def __init__(self, network):
        with network.entered():
            self._socket = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        self._socket.connect((DNS, 53))
        self._socket.setblocking(False)
        self._over = threading.Event()
        self._thread = threading.Thread(target=self._ask)
        self.asked, self.answered = [], []
        self._open = {}
        """When the questions without an answer were asked, by their numbers."""

    def _ask(self):
        number = 0
        while not self._over.wait(EVERY_S):
            number = (number + 1) & 0xFFFF
            self.asked.append(time.monotonic())
            self._open[number] = self.asked[-1]
            try:
                self._socket.send(question("dns.lan", number))
                while True:
                    if is_answer(packet := self._socket.recv(512)):
                        self._open.pop(HEADER.unpack_from(packet)[0], None)
                        self.answered.append(time.monotonic())
            except OSError:
                pass  # none has come yet, or nobody is there

    @contextmanager
    def asking(self):
        self._thread.start()
        try:
            yield self
        finally:
            self._over.set()
            self._thread.join()

    def count(self, since, until):
        """How many questions were asked in that time, and how many of them have no answer."""
        return tuple(sum(since <= at <= until for at in list(times)) for times in (self.asked, self._open.copy().values()))

    def longest_ms(self, since):
        """Between two answers."""
        times = [at for at in self.answered if at >= since - 1]
        return max(later - earlier for earlier, later in pairwise(times)) * 1e3


def holding(stage):
    """The Pi that has the address now; empty: none."""
    shows = ("ip", "-o", "-4", "address")
    return next((name for name in stage.world.running if f" {DNS}/" in stage.pi(name).run(*shows)), "")


def longest_lease_ms(stage):
    """That the voters have granted: the default, unless renewals came late on a busy machine."""
    records = (stage.pi(name).run("cat", "/run/picluster/longest-term") for name in stage.world.running)
    return max(int(record.split()[1]) for record in records) / 1e3


@fresh(5, powered=False, most_s=300.0)
def test_three_plugs_are_pulled_in_a_row_and_nobody_notices(stage):
    """What a person types on the first evening: docs/start/first-cluster.md. Cards are flashed in advance."""
    new(stage)
    put_cards_in(stage, *stage.names)
    stage.picluster("services", "add", "dns", "--yes", "--set", f"address={DNS}")
    stage.picluster("up", "--yes")
    with Asker(stage.world.machine(CONTROLLER)).asking() as asker:
        stage.until(lambda: asker.answered, "an answer")
        for _ in range(3):
            held, since = holding(stage), time.monotonic()
            stage.world.cut(held)
            stage.until(lambda since=since: asker.answered[-1] > since + 1, "answers from another Pi")
            _, lost = asker.count(since, since + 1)
            assert lost * EVERY_S * 1e3 < longest_lease_ms(stage) + BUSY_MS
            assert asker.longest_ms(since) < RESOLVER_MS
            stage.world.plug(held)
            stage.until(lambda: stage.picluster("status", code=None).code == 0, "all are well again", 60.0)
        taken = holding(stage)
        stage.pi(taken).run("systemctl", "stop", "dnsmasq")
        stage.until(lambda: holding(stage) not in ("", taken), "the address goes where dnsmasq is well", 60.0)
        since = time.monotonic()
        stage.until(lambda: asker.answered[-1] > since, "answers")


def system_update(stage):
    """Its exit code and output."""
    with stage.begun("system-update", "--yes") as process:
        return stage.ended(process, 300.0), process.stdout.read()


def asked_by(pi):
    """The DNS servers that a Pi itself asks, in their order."""
    lines = pi.run("cat", "/etc/resolv.conf").splitlines()
    return [line.split()[1] for line in lines if line.startswith("nameserver")]


@fresh(3, powered=False, most_s=400.0)
def test_a_name_is_added_and_answered_throughout_an_update_of_all_systems(stage):
    """As in docs/start/first-cluster.md. The router gives out only the new DNS server, also to the Pis."""
    new(stage)
    for name in stage.names:
        stage.world.flash(name, replace(card_of(stage, name), network_manager=name == "pi1"))
    stage.world.boot_all()
    pi = stage.pi("pi1")
    pi.run("nmcli", "connection", "modify", "Wired connection 1", "ipv4.dns", DNS)
    pi.run("nmcli", "device", "reapply", "eth0")
    stage.until(lambda: asked_by(pi) == [DNS], "NetworkManager has written its choice")
    stage.picluster("services", "add", "dns", "--yes", "--set", f"address={DNS}")
    stage.picluster("up", "--yes")
    stage.until(lambda: asked_by(pi) == [DNS, "9.9.9.9", "1.1.1.1"], "it asks on the internet, too")
    network = stage.world.machine(CONTROLLER)
    stage.until(lambda: holding(stage), "somebody has the address")
    assert not knows(network, "printer.lan")
    settings = stage.desk / "dns/dnsmasq.conf"
    settings.write_text(settings.read_text() + "host-record=printer.lan,10.77.0.20\n")
    stage.picluster("up", "--yes")
    assert knows(network, "printer.lan")

    # The package of dnsmasq's program does not restart it, so each Pi has to reboot.
    publish(stage.world, 1, "dnsmasq-base")
    for name in stage.names:
        stage.pi(name).run("sh", "-c", ADD_SOURCE)
    listed = json.loads(stage.picluster("system-update", "--dry-run", "--json").text)["nodes"]["pi2"]
    assert [(package["name"], package["security"]) for package in listed["packages"]] == [("dnsmasq-base", True)]
    assert not listed["installed"]
    waiting = "security updates wait: 1 on pi1, 1 on pi2, 1 on pi3"
    stage.until(lambda: waiting in stage.picluster("status", code=None).text, "status shows them")
    assert troubles(stage.picluster("doctor", "--json", code=None).text)["security updates"]["seen"] == "one waits"
    with Asker(network).asking() as asker:
        stage.until(lambda: asker.answered, "an answer")
        since = time.monotonic()
        code, said = system_update(stage)
        ended = time.monotonic()
        stage.until(lambda: asker.answered[-1] > ended, "an answer")
    assert (code, said.count("installed 1 package, 1 for security; rebooted")) == (0, 3), said
    assert asker.longest_ms(since) < RESOLVER_MS
    assert "security updates" not in stage.picluster("status", code=None).text


@contextmanager
def router(network):
    """Announces itself as a DNS server by IPv6 (RFC 8106), as many routers do, and answers no question."""
    options = (
        "--port=0",
        "--enable-ra",
        "--dhcp-range=::,constructor:eth0,ra-stateless",
        "--dhcp-option=option6:dns-server,[fe80::]",
    )
    with network.entered():
        command = [
            "dnsmasq",
            "--keep-in-foreground",
            "--conf-file=/dev/null",
            "--pid-file=",
            "--leasefile-ro",
            "--user=root",
        ]
        process = subprocess.Popen([*command, *options], env={"PATH": "/usr/sbin:/usr/bin:/sbin:/bin"})
    try:
        yield
    finally:
        process.terminate()
        process.wait()


@fresh(3, powered=False, most_s=200.0)
def test_the_doctor_finds_who_else_is_asked(stage):
    new(stage)
    for name in stage.names:
        stage.world.flash(name, replace(card_of(stage, name), network_manager=name == "pi1"))
    stage.world.boot_all()
    stage.picluster("services", "add", "dns", "--yes", "--set", f"address={DNS}")
    stage.picluster("up", "--yes")
    network, pi = stage.world.machine(CONTROLLER), stage.pi("pi1")
    assert "no device asked" in stage.picluster("doctor", code=None).text
    stage.until(lambda: holding(stage), "somebody has the address")
    assert knows(network, "dns.lan")
    said = stage.picluster("doctor", "--all", code=None).text
    assert f"{DNS} answers 1 device" in said
    assert "got no other DNS server by IPv6" in said
    pi.run("nmcli", "connection", "modify", "Wired connection 1", "ipv6.method", "auto")
    stage.pi("pi2").run("sh", "-c", f"echo nameserver {DNS} >/etc/resolv.conf")
    with router(network):
        pi.run("nmcli", "connection", "up", "Wired connection 1")
        stage.until(
            lambda: "fe80" in pi.run("nmcli", "--fields", "IP6.DNS", "device", "show", "eth0"), "an advertisement came"
        )
        found = troubles(stage.picluster("doctor", "--json", code=None).text)
    assert "your router announces itself as a DNS server by IPv6 (fe80::" in found["DNS by IPv6"]["seen"]
    assert found["DNS of the nodes"]["node"] == "pi2"
