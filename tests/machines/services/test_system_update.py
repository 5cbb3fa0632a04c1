"""`picluster system-update` with real apt and dpkg, under a broker with data and a DNS server that is asked all the time."""

import json
import time
from dataclasses import replace

from tests.household.clients import Broker
from tests.machines.cluster.test_doctor import troubles
from tests.machines.support.dns_client import DNS, RESOLVER_MS, Asker, holding, knows
from tests.machines.support.fresh import card_of, fresh, new
from tests.machines.support.package_updates import ADD_SOURCE, publish
from tests.support.real_time import promised

BROKER = "10.77.0.63"


def versions(stage, package):
    """The number of the update that each Pi has."""
    shown = {name: stage.pi(name).run("dpkg-query", "--show", package, check=False) for name in stage.names}
    return {name: int(text.partition("+update")[2] or 0) for name, text in shown.items()}


def states(stage):
    status = json.loads(stage.picluster("status", "--json", code=None).text)
    return {node["name"]: node["state"] for node in status["cluster"]["nodes"]}


def system_update(stage):
    """Its exit code and output."""
    with stage.begun("system-update", "--yes") as process:
        return stage.ended(process, 300.0), process.stdout.read()


def asked_by(pi):
    """The DNS servers that a Pi itself asks, in their order."""
    lines = pi.run("cat", "/etc/resolv.conf").splitlines()
    return [line.split()[1] for line in lines if line.startswith("nameserver")]


def boot_with_own_dns(stage):
    """The router gives out only the new DNS server, also to the Pis."""
    for name in stage.names:
        stage.world.flash(name, replace(card_of(stage, name), network_manager=name == "pi1"))
    stage.world.boot_all()
    pi = stage.pi("pi1")
    pi.run("nmcli", "connection", "modify", "Wired connection 1", "ipv4.dns", DNS)
    pi.run("nmcli", "device", "reapply", "eth0")
    stage.until(lambda: asked_by(pi) == [DNS], "NetworkManager has written its choice")


def add_a_name(stage):
    """As in docs/start/dns.md."""
    network = stage.world.controller
    stage.until(lambda: holding(stage), "somebody has the address")
    assert not knows(network, "printer.lan")
    settings = stage.desk / "dns/dnsmasq.conf"
    settings.write_text(settings.read_text() + "host-record=printer.lan,10.77.0.20\n")
    stage.picluster("up", "--yes")
    assert knows(network, "printer.lan")


def check_waiting_updates(stage):
    """pi3 has no broker."""
    listed = json.loads(stage.picluster("system-update", "--dry-run", "--json").text)["nodes"]["pi3"]
    assert [(package["name"], package["security"]) for package in listed["packages"]] == [("dnsmasq-base", True)]
    assert not listed["installed"]
    waiting = "security updates are pending: 2 on pi1, 2 on pi2, 1 on pi3"
    stage.until(lambda: waiting in stage.picluster("status", code=None).text, "status shows them")
    assert troubles(stage.picluster("doctor", "--json", code=None).text)["security updates"]["seen"] == "one is pending"


@fresh(3, powered=False, most_s=560.0)
def test_data_moves_and_a_bad_update_stops_at_the_first_pi(stage):
    new(stage)
    boot_with_own_dns(stage)
    stage.picluster("services", "add", "dns", "--yes", "--set", f"address={DNS}")
    stage.picluster("services", "add", "mosquitto", "--yes", "--set", f"address={BROKER}", "--set", "nodes=pi1,pi2")
    inventory = stage.desk / "home.toml"
    inventory.write_text(inventory.read_text().replace("[volumes.mosquitto]\n", "[volumes.mosquitto]\nsize_mb = 150\n"))
    stage.picluster("up", "--yes", most_s=200.0)
    stage.until(lambda: asked_by(stage.pi("pi1")) == [DNS, "9.9.9.9", "1.1.1.1"], "it asks on the internet, too")
    add_a_name(stage)
    stage.settled("mosquitto")
    broker = Broker(BROKER, (stage.desk / "home.secrets/mosquitto-password").read_text().strip())
    for name in stage.names:
        stage.pi(name).run("sh", "-c", ADD_SOURCE)
    # The package of dnsmasq's program does not restart it, so each Pi has to reboot.
    publish(stage.world, 1, "dnsmasq-base", "mosquitto")
    check_waiting_updates(stage)
    with Asker(stage.world.controller).asking() as asker:
        stage.until(lambda: asker.answered, "an answer")
        since = time.monotonic()

        # The owner's standby outlasts the reboot, and a message of the last moment both moves.
        stage.picluster("standby", "pi3")
        with stage.world.controller.enter():
            broker.write(1)
        code, said = system_update(stage)
        print(said, f"{time.monotonic() - since:.0f} s; longest pause of DNS: {asker.longest_ms(since):.0f} ms")
        assert (code, said.count("rebooted")) == (0, 3), said
        assert said.count("installed 2 packages, 2 for security; rebooted") == 2, said
        assert "installed 1 package, 1 for security; rebooted" in said
        assert "security updates" not in stage.picluster("status", code=None).text
        assert versions(stage, "mosquitto") == {"pi1": 1, "pi2": 1, "pi3": 0}
        with stage.world.controller.enter():
            assert broker.read() == {1}
        assert [name for name, state in states(stage).items() if state == "standby"] == ["pi3"]
        stage.picluster("active", "pi3")

        # Ctrl-C leaves a Pi on standby; the next run ends that. dnsmasq restarts with its package, so nothing reboots.
        publish(stage.world, 2, "dnsmasq-base", "dnsmasq")
        with stage.begun("system-update", "--yes") as process:
            assert stage.says(process, "installing")
        # The Pi finishes its installation alone, which may take longer than the next run waits for the lock.
        free = ("flock", "--nonblock", "/run/picluster-provision.lock", "echo", "free")
        stage.until(lambda: all(stage.pi(name).run(*free, check=False) for name in stage.names), "apt has ended", 120.0)
        code, said = system_update(stage)
        print(said)
        assert (code, "rebooted" in said) == (0, False), said
        assert set(versions(stage, "dnsmasq").values()) == {2}
        assert "standby" not in states(stage).values()

        publish(stage.world, 3, "dnsmasq-base", replaced={"usr/sbin/dnsmasq": "#!/bin/sh\nexit 1\n"})
        code, said = system_update(stage)
        print(said, f"longest pause of DNS: {asker.longest_ms(since):.0f} ms")
        assert code == 1, said
        assert "See picluster services logs dns" in said
        assert sorted(versions(stage, "dnsmasq-base").values()) == [2, 2, 3]

        # Running it again must not spread the bad version until no Pi answers.
        code, said = system_update(stage)
        print(said)
        assert code == 1, said
        assert 2 in versions(stage, "dnsmasq-base").values()
        ended = time.monotonic()
        stage.until(lambda: asker.answered[-1] > ended, "an answer")
        assert asker.longest_ms(since) < promised(RESOLVER_MS)
