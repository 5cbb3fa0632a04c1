from dataclasses import replace

import pytest

from picluster.controller.plan.verification import find_silent_addresses
from tests.controller.shells import inventory_of

SSH = 22


def build_home():
    """Return an inventory of thirty addresses on two Pis, and their holders."""
    inventory = inventory_of("pi1", "pi2")
    [web] = inventory.configuration.addresses
    addresses = tuple(replace(web, name=f"app{number}", address=web.address + number) for number in range(30))
    inventory = replace(inventory, configuration=replace(inventory.configuration, addresses=addresses))
    return inventory, {floating.name: inventory.nodes[number % 2] for number, floating in enumerate(addresses)}


def test_a_slow_first_answer_is_not_taken_for_a_firewall():
    asked = []

    def reach(floating, _port, _most_s):
        asked.append(floating.name)
        return len(asked) > 1 and floating.name != "app2"

    assert [floating.name for floating in find_silent_addresses(*build_home(), reach)] == ["app2"]


@pytest.mark.parametrize(
    ("has_firewall", "dead"), [(False, []), (False, ["app0"]), (False, ["app7", "app29"]), (True, []), (True, ["app0"])]
)
def test_thirty_addresses_are_probed_without_a_lockout_by_sshd(has_firewall, dead):
    inventory, holders = build_home()
    seen_by_sshd = []

    def reach(floating, port, _most_s):
        if floating.name not in dead and port == SSH:
            seen_by_sshd.append(holders[floating.name].name)
        return floating.name not in dead and (port == SSH or not has_firewall)

    assert [floating.name for floating in find_silent_addresses(inventory, holders, reach)] == dead
    assert sorted(seen_by_sshd) == (["pi1", "pi2"] if has_firewall else [])
