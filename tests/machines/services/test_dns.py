"""The names of the house go on answering: dnsmasq on every Pi, asked all the time, while a plug is pulled."""

import re
import subprocess
import time
from contextlib import contextmanager
from dataclasses import replace

import pytest

from picluster.lab.booted.machines import CONTROLLER
from tests.machines.cluster.reports import ask_json
from tests.machines.cluster.test_doctor import troubles
from tests.machines.support.dns_client import DNS, EVERY_S, RESOLVER_MS, Asker, holding, knows
from tests.machines.support.fresh import card_of, fresh, new, put_cards_in
from tests.scenarios.core_pauses import CorePauses
from tests.scenarios.stage import PAUSE_MS

BUSY_MS = 100
"""What this machine may add to an outage while it boots another Pi."""
TAKEOVER_MS, MOST_TIMES = 165, 8
"""What the manual promises at the default lease, and by how much a pause of the machine may lengthen that lease."""


@pytest.mark.timed
@pytest.mark.alone
@fresh(5, powered=False, most_s=300.0)
def test_three_plugs_are_pulled_in_a_row_and_nobody_notices(stage):
    """What a person types on the first evening: docs/start/dns.md. Cards are flashed in advance."""
    new(stage)
    put_cards_in(stage, *stage.names)
    stage.picluster("services", "add", "dns", "--yes", "--set", f"address={DNS}")
    cores = CorePauses()
    stage.picluster("up", "--yes")
    with Asker(stage.world.machine(CONTROLLER)).asking() as asker:
        stage.until(lambda: asker.answered, "an answer")
        for _ in range(3):
            held, since = holding(stage), time.monotonic()
            stage.world.cut(held)
            stage.until(lambda since=since: asker.answered[-1] > since + RESOLVER_MS / 1e3, "answers from another Pi")
            _, lost = asker.count(since, since + RESOLVER_MS / 1e3)
            pause_ms = cores.longest_ms(since_ns=0)
            print(f"{held}: {lost} questions lost; longest pause of a core so far: {pause_ms:.0f} ms", flush=True)
            assert lost * EVERY_S * 1e3 < TAKEOVER_MS * (MOST_TIMES if pause_ms >= PAUSE_MS else 1) + BUSY_MS
            assert asker.longest_ms(since) < RESOLVER_MS
            stage.world.plug(held)
            stage.until(lambda: stage.picluster("status", code=None).code == 0, "all are well again", 60.0)
        taken = holding(stage)
        stage.pi(taken).run("systemctl", "stop", "dnsmasq")
        stage.until(lambda: holding(stage) not in ("", taken), "the address goes where dnsmasq is well", 60.0)
        since = time.monotonic()
        stage.until(lambda: asker.answered[-1] > since, "answers")


@contextmanager
def router(network):
    """Announces itself as a DNS server by IPv6 (RFC 8106), as many routers do, and answers no question."""
    options = (
        "--port=0",
        "--enable-ra",
        "--dhcp-range=::,constructor:eth0,ra-stateless",
        "--dhcp-option=option6:dns-server,[fe80::]",
    )
    with network.enter():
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


def diagnose(stage):
    return {finding["check"]: finding for finding in ask_json(stage, "doctor", code=None)["findings"]}


@fresh(3, powered=False, most_s=200.0)
def test_the_doctor_finds_who_else_is_asked(stage):
    new(stage)
    for name in stage.names:
        stage.world.flash(name, replace(card_of(stage, name), network_manager=name == "pi1"))
    stage.world.boot_all()
    stage.picluster("services", "add", "dns", "--yes", "--set", f"address={DNS}")
    stage.picluster("up", "--yes")
    network, pi = stage.world.machine(CONTROLLER), stage.pi("pi1")
    assert diagnose(stage)["DNS devices"]["mend"], "without a device, it has advice"
    stage.until(lambda: holding(stage), "somebody has the address")
    assert knows(network, "dns.lan")
    found = diagnose(stage)
    assert (found["DNS devices"]["mend"], found["DNS by IPv6"]["verdict"]) == ("", "good")
    assert re.findall(r"\d[\d.]*", found["DNS devices"]["seen"]) == [DNS, "1"], "the Pis do not count as devices"
    pi.run("nmcli", "connection", "modify", "Wired connection 1", "ipv6.method", "auto")
    stage.pi("pi2").run("sh", "-c", f"echo nameserver {DNS} >/etc/resolv.conf")
    with router(network):
        pi.run("nmcli", "connection", "up", "Wired connection 1")
        stage.until(
            lambda: "fe80" in pi.run("nmcli", "--fields", "IP6.DNS", "device", "show", "eth0"), "an advertisement came"
        )
        found = troubles(stage.picluster("doctor", "--json", code=None).text)
    assert "fe80::" in found["DNS by IPv6"]["seen"]
    assert found["DNS of the nodes"]["node"] == "pi2"
