"""`picluster system-update` with real apt and dpkg, under a broker with data and a DNS server that is asked all the time."""

import json
import time

from tests.household.clients import Broker
from tests.machines.services.test_dns import system_update
from tests.machines.support.dns_client import DNS, RESOLVER_MS, Asker
from tests.machines.support.fresh import fresh, new, put_cards_in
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


@fresh(3, powered=False, most_s=560.0)
def test_data_moves_and_a_bad_update_stops_at_the_first_pi(stage):
    new(stage)
    put_cards_in(stage, *stage.names)
    stage.picluster("services", "add", "dns", "--yes", "--set", f"address={DNS}")
    stage.picluster("services", "add", "mosquitto", "--yes", "--set", f"address={BROKER}", "--set", "nodes=pi1,pi2")
    inventory = stage.desk / "home.toml"
    inventory.write_text(inventory.read_text().replace("[volumes.mosquitto]\n", "[volumes.mosquitto]\nsize_mb = 150\n"))
    stage.picluster("up", "--yes", most_s=200.0)
    stage.settled("mosquitto")
    broker = Broker(BROKER, (stage.desk / "home.secrets/mosquitto-password").read_text().strip())
    for name in stage.names:
        stage.pi(name).run("sh", "-c", ADD_SOURCE)
    with Asker(stage.world.controller).asking() as asker:
        stage.until(lambda: asker.answered, "an answer")
        since = time.monotonic()

        # The owner's standby outlasts the reboot, and a message of the last moment both moves.
        stage.picluster("standby", "pi3")
        publish(stage.world, 1, "dnsmasq-base", "mosquitto")
        with stage.world.controller.entered():
            broker.write(1)
        code, said = system_update(stage)
        print(said, f"{time.monotonic() - since:.0f} s; longest pause of DNS: {asker.longest_ms(since):.0f} ms")
        assert (code, said.count("rebooted")) == (0, 3), said
        assert versions(stage, "mosquitto") == {"pi1": 1, "pi2": 1, "pi3": 0}
        with stage.world.controller.entered():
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
