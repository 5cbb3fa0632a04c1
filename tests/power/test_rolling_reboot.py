"""Whose power may be taken: the agents of all are asked, and this machine is not to be switched off by itself."""

from __future__ import annotations

from dataclasses import replace

from picluster.core.model.inventory import Inventory, Node
from picluster.core.model.power import Plug, PlugKind
from picluster.errors import AccessError
from picluster.power.reboots import BOOT_ID
from picluster.power.rolling_reboot import find_objection_to_power_cut
from picluster.provision.nodes.pool import NodePool
from picluster.provision.nodes.shell import Shell
from tests.controller.shells import Answering, Heard, Status, inventory_of

FOUR = inventory_of("pi1", "pi2", "pi3", "pi4", voters=("pi1", "pi2", "pi3"))


def refusal(*names: str, running: set[str] | None = None, own_boot_id: str = "", inventory: Inventory = FOUR) -> str:
    """Why these may not lose their power, where only those agents run."""
    status = Status(inventory, holder="pi1")
    status.running = set(inventory.node_names) if running is None else running

    def opened(node: Node) -> Shell:
        if node.name not in status.running:
            raise AccessError(f"no answer from {node.name}")
        boot = (0, [f"life of {node.name}"])
        return Answering(program=lambda line, _root: boot if line == BOOT_ID else status.of(node.name))

    with NodePool(opened, Heard().prompts()) as pool:
        return find_objection_to_power_cut(
            pool, inventory, [node for node in inventory.nodes if node.name in names], own_boot_id
        )


def test_one_voter_of_three_can_be_spared_and_two_cannot() -> None:
    assert refusal("pi1") == ""
    assert refusal("pi1", "pi4") == ""
    assert refusal("pi1", "pi2").endswith("no floating address would answer")


def test_who_hangs_on_the_same_outlet_goes_too():
    plug = Plug(PlugKind.SHELLY, "192.0.2.1", 0)

    def at_one_plug(*names):
        return replace(FOUR, nodes=tuple(replace(one, power=plug) if one.name in names else one for one in FOUR.nodes))

    assert "without pi1 and pi2 there is no majority" in refusal("pi1", inventory=at_one_plug("pi1", "pi2"))
    assert refusal("pi3", inventory=at_one_plug("pi1", "pi2")) == ""
    assert refusal("pi1", inventory=at_one_plug("pi1", "pi4")) == ""
    own = refusal("pi1", own_boot_id="life of pi4", inventory=at_one_plug("pi1", "pi4"))
    assert own == "this machine is pi4, and would not be able to turn itself back on"


def test_the_last_two_voters_are_both_needed() -> None:
    there = {"pi1", "pi2", "pi4"}
    assert "without pi1 there is no majority" in refusal("pi1", running=there)
    assert refusal("pi3", "pi4", running=there) == "", "who is gone, and who does not vote"


def test_where_there_is_no_majority_there_is_none_to_lose() -> None:
    assert refusal("pi1", running={"pi1"}) == ""
    assert refusal(*FOUR.node_names, running=set()) == ""


def test_this_machine_does_not_take_its_own_power() -> None:
    assert refusal("pi4", own_boot_id="life of pi4") == "this machine is pi4, and would not be able to turn itself back on"
    assert refusal("pi4", own_boot_id="life of pi3") == ""
