"""`picluster system-update` with real apt and dpkg, under a broker with data and a DNS server that is asked all the time.

Not covered: booting a new kernel or firmware, and Ubuntu.
"""

import json
import time
from dataclasses import replace

from tests.household.clients import Broker
from tests.machines.cluster.reports import ask_json
from tests.machines.cluster.test_doctor import troubles
from tests.machines.reports import parse_json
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


def count_security_updates(stage):
    nodes = ask_json(stage, "status", code=None)["cluster"]["nodes"]
    return [node["vitals"] and node["vitals"]["security_updates"] for node in nodes]


def system_update(stage, code=0):
    """Return the result of each Pi."""
    with stage.begun("system-update", "--yes", "--json") as process:
        ended, said = stage.ended(process, 300.0), process.stdout.read()
    print(said, flush=True)
    assert ended == code, said
    return list(parse_json(said)["nodes"].values())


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
    stage.until(lambda: count_security_updates(stage) == [2, 2, 1], "status shows them")
    finding = troubles(stage.picluster("doctor", "--json", code=None).text)["security updates"]
    assert finding["command"].startswith("picluster system-update")
    assert "--dry-run" not in finding["command"], "that is the advice for old package lists"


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
        results = system_update(stage)
        print(f"{time.monotonic() - since:.0f} s; longest pause of DNS: {asker.longest_ms(since):.0f} ms")
        assert [(one["installed"], one["rebooted"]) for one in results] == [(True, True)] * 3
        assert [[package["security"] for package in one["packages"]] for one in results] == [[True] * 2, [True] * 2, [True]]
        assert not any(count_security_updates(stage))
        assert versions(stage, "mosquitto") == {"pi1": 1, "pi2": 1, "pi3": 0}
        with stage.world.controller.enter():
            assert broker.read() == {1}
        assert [name for name, state in states(stage).items() if state == "standby"] == ["pi3"]
        stage.picluster("active", "pi3")

        # Ctrl-C leaves a Pi on standby; the next run ends that. dnsmasq restarts with its package, so nothing reboots.
        publish(stage.world, 2, "dnsmasq-base", "dnsmasq")
        with stage.begun("system-update", "--yes"):
            stage.until(lambda: 2 in versions(stage, "dnsmasq-base").values(), "the first Pi unpacks it", 120.0)
        # The Pi finishes its installation alone, which may take longer than the next run waits for the lock.
        free = ("flock", "--nonblock", "/run/picluster-provision.lock", "echo", "free")
        stage.until(lambda: all(stage.pi(name).run(*free, check=False) for name in stage.names), "apt has ended", 120.0)
        assert "standby" in states(stage).values()
        assert not any(one["rebooted"] for one in system_update(stage))
        assert set(versions(stage, "dnsmasq").values()) == {2}
        assert "standby" not in states(stage).values()

        publish(stage.world, 3, "dnsmasq-base", replaced={"usr/sbin/dnsmasq": "#!/bin/sh\nexit 1\n"})
        [error] = [one["error"] for one in system_update(stage, code=1) if one["rebooted"]]
        print(f"longest pause of DNS: {asker.longest_ms(since):.0f} ms")
        assert "services logs dns" in error
        assert sorted(versions(stage, "dnsmasq-base").values()) == [2, 2, 3]

        # Running it again must not spread the bad version until no Pi answers.
        system_update(stage, code=1)
        assert 2 in versions(stage, "dnsmasq-base").values()
        ended = time.monotonic()
        stage.until(lambda: asker.answered[-1] > ended, "an answer")
        assert asker.longest_ms(since) < promised(RESOLVER_MS)
