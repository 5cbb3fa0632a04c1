"""Pis with another system than Debian 13: Debian 12, both in one cluster, and systemd-resolved on port 53 as on Ubuntu."""

import signal
from functools import partial

from picluster.lab.booted.hardware import Hardware
from picluster.lab.booted.machines import CONTROLLER
from tests.machines.support.dns_client import DNS, holding, knows
from tests.machines.support.fresh import fresh, new, put_cards_in
from tests.machines.support.stage import machines

STUB = "127.0.0.53"


def release_of(pi):
    return pi.run("cat", "/etc/debian_version").partition(".")[0]


@machines(hardware=Hardware(debian=12))
def test_on_debian_12_the_address_survives_a_killed_agent_and_a_power_cut(stage):
    assert {release_of(stage.pi(name)) for name in stage.world.stack.names} == {"12"}
    held = stage.awaited_holder()
    stage.play("Debian 12: the agent is killed", partial(stage.machines.signal_agent, held, signal.SIGKILL), moves=True)
    stage.wait_for(held)
    held = stage.awaited_holder()
    stage.play("Debian 12: power cut of the holder", partial(stage.world.cut, held), moves=True)
    stage.world.plug(held)
    stage.wait_for(held)


@fresh(3, powered=False, hardware=Hardware(releases={"pi2": 12}), most_s=300.0)
def test_dns_answers_from_either_release_and_beside_systemd_resolved(stage):
    new(stage)
    put_cards_in(stage, *stage.names)
    assert [release_of(stage.pi(name)) for name in stage.names] == ["13", "12", "13"]
    resolving = stage.pi("pi3")
    resolving.run("apt-get", "update")
    resolving.run("apt-get", "install", "--yes", "systemd-resolved")
    resolving.run("systemctl", "start", "systemd-resolved")
    stage.picluster("services", "add", "dns", "--yes", "--set", f"address={DNS}")
    stage.picluster("up", "--yes", most_s=200.0)
    stage.until(lambda: holding(stage), "somebody has the address")
    for name in stage.names:
        if holding(stage) != name:
            stage.picluster("move", "dns", "--to", name)
        stage.until(lambda name=name: holding(stage) == name, f"{name} has the address")
        assert knows(stage.world.machine(CONTROLLER), "dns.lan")
    assert "systemd-resolve" in resolving.run("ss", "--udp", "--listening", "--processes", "src", f"{STUB}:53")
