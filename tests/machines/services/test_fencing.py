"""With a plug for each Pi nobody waits for the lease of a silent holder; and who is only cut off is switched off first.

The plugs are played, and asked by the companions over the lab's network. What they switch is the power of Pis that boot.
"""

import re
from contextlib import contextmanager
from dataclasses import dataclass

import pytest

from picluster.lab.booted import disk
from picluster.lab.booted.machines import CONTROLLER
from picluster.provision.software.unit_files import read_unit_files
from tests.machines.support.fresh import fresh, holding, new, put_cards_in
from tests.machines.support.service_lab import INVENTORY, LISTENER, ServicesWorld, services
from tests.power.system.power_devices import LaterShelly, served
from tests.scenarios.stage import Setting, both_ways
from tests.support.real_time import promised

COMPANION = "picluster-companion.service"
PLUGS = (LISTENER[0], 80)
LEASE_MS = 4_000


@dataclass(frozen=True)
class Fenced(Setting):
    def format_inventory(self, ports=None):
        return super().format_inventory(ports).replace("[addresses.web]\n", "[addresses.web]\nfence = true\n")


SETTING = Fenced(
    3,
    more=INVENTORY,
    nodes={f"pi{1 + n}": f'power = {{ kind = "shelly", host = "{PLUGS[0]}", outlet = {n} }}' for n in range(3)},
)


class FencedWorld(ServicesWorld):
    """Each Pi has a companion, too."""

    def _write_shared_layer(self):
        super()._write_shared_layer()
        units = self._shared / "etc/systemd/system"
        disk.write_readable_file(units / COMPANION, read_unit_files()[COMPANION])
        (units / "multi-user.target.wants" / COMPANION).symlink_to(f"/etc/systemd/system/{COMPANION}")


class Strip(LaterShelly):
    """One device, on which all Pis hang."""

    def __init__(self, world, password=""):
        super().__init__(outlets=3, password=password)
        self._world = world
        self.switched_off = []

    def _turn(self, outlet, on):
        super()._turn(outlet, on)
        name = f"pi{outlet + 1}"
        if not on and name in self._world.powered:
            self._world.cut(name)
        self.switched_off.append(name)


@contextmanager
def strip(stage, controller=None, password=""):
    played = Strip(stage.world, password)
    with (controller or stage.world.machine(CONTROLLER)).enter():
        serving = served(played.answer, PLUGS)
        serving.__enter__()
    try:
        yield played
    finally:
        serving.__exit__(None, None, None)


def taken_after_ms(stage):
    """How long after the last sign of its holder the address was taken, by the word of its new one."""
    return last_outage_ms(stage, stage.awaited_holder())


def last_outage_ms(stage, holder):
    log = stage.pi(holder).run("journalctl", "--unit=picluster", "--output=cat")
    return float(re.findall(r"took address=web node=\w+ reason=silence took_ms=([\d.]+)", log)[-1])


@pytest.mark.timed
@services(SETTING, FencedWorld)
def test_after_a_power_cut_nobody_waits_for_the_lease(stage):
    with strip(stage) as plugs:
        held = stage.until_it_runs()
        stage.moves_service("power cut, with a plug", lambda: stage.world.cut(held))
        assert plugs.switched_off == [held]
        assert taken_after_ms(stage) < LEASE_MS


@pytest.mark.timed
@services(SETTING, FencedWorld)
def test_who_is_only_cut_off_loses_its_power_before_anybody_takes_over(stage):
    with strip(stage) as plugs:
        held, others = stage.until_it_runs(), stage.others()
        stage.moves_service("cut off, with a plug", lambda: stage.world.block(both_ways([held], others)))
        assert plugs.switched_off == [held]
        assert taken_after_ms(stage) < LEASE_MS
        assert held not in stage.world.powered


SERVICE = """
[services.sleeps]
unit = "sleeps.service"
address = "web"
files = { "/etc/systemd/system/sleeps.service" = "sleeps" }
"""
POWER = """
[nodes.{name}.power]
kind = "shelly"
host = "{host}"
outlet = {outlet}
secret = "strip"
"""


@fresh(3, powered=False, most_s=300.0)
def test_up_brings_all_that_it_takes(stage):
    new(stage)
    put_cards_in(stage, *stage.names)
    (stage.desk / "sleeps").write_text("[Service]\nExecStart=/bin/sleep 10000\n")
    secret = stage.desk / "home.secrets" / "power" / "strip"
    secret.parent.mkdir(mode=0o700)
    secret.write_text("sesame\n")
    secret.chmod(0o600)
    inventory = stage.desk / "home.toml"
    plugs = "".join(POWER.format(name=name, host=PLUGS[0], outlet=n) for n, name in enumerate(stage.names))
    fenced = inventory.read_text().replace("[addresses.web]\n", "[addresses.web]\nfence = true\n")
    inventory.write_text(fenced + SERVICE + plugs)
    said = stage.picluster("up", "--yes", "--diff", most_s=180.0).text
    assert "/etc/picluster/plugs.json" in said, "the plan names the file with the passwords"
    assert "sesame" not in said
    stage.world.set_client_running(going=True)
    held = holding(stage)
    stage.until(lambda: stage.pi(held).run("systemctl", "is-active", "sleeps", check=False) == "active", "it runs")
    with strip(stage, stage.world.controller, "sesame") as played:
        stage.world.cut(held)
        stage.until(lambda: holding(stage) not in ("", held), "another Pi has it")
        assert played.switched_off == [held]
        assert last_outage_ms(stage, holding(stage)) < promised(LEASE_MS)
