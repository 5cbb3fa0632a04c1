"""The key `fence`: taken where every candidate has an outlet that others can switch, and else told why not."""

import pytest

from picluster.errors import InventoryError
from picluster.inventory import load

STACK = """\
[cluster]
name = "home"
[addresses.home]
address = "192.168.1.54"
candidates = ["pi1", "pi2"]
fence = true
[services.home]
unit = "home.service"
address = "home"
[nodes.pi1]
power = { kind = "shelly", host = "192.168.1.41", secret = "plugs" }
[nodes.pi2]
[nodes.pi3]
power = { kind = "shelly", host = "192.168.1.43" }
"""
PLUG = 'power = { kind = "tasmota", host = "192.168.1.42" }'


def stack(pi2, text=STACK):
    return text.replace("[nodes.pi2]\n", f"[nodes.pi2]\n{pi2}\n")


def test_each_candidate_may_switch_the_others_off_and_nobody_else():
    inventory = load(stack(PLUG), "home.toml")
    assert inventory.configuration.addresses[0].fence
    assert [[node.name for node in inventory.list_fencing_targets(name)] for name in inventory.node_names] == [
        ["pi2"],
        ["pi1"],
        [],
    ]


def test_it_is_off_where_nobody_asks_for_it():
    inventory = load(stack(PLUG).replace("fence = true\n", ""), "home.toml")
    assert not inventory.configuration.addresses[0].fence
    assert not inventory.list_fencing_targets("pi1")


@pytest.mark.parametrize(
    ("text", "wrong"),
    [
        (stack(""), "pi2 has no outlet that other nodes could switch"),
        (stack('power = { kind = "fence", agent = "fence_netio" }'), "pi2 has no outlet that other nodes could switch"),
        (stack('power = { kind = "shelly", host = "192.168.1.43" }'), "pi2 shares its outlet with pi3"),
        (stack(f'interface = "wlan0"\n{PLUG}'), "pi2 is connected by Wi-Fi (wlan0)"),
        (stack(PLUG, STACK.replace('address = "home"', 'run = "everywhere"')), "has no single-instance service"),
        (stack(PLUG, STACK.replace("fence = true", 'fence = "yes"')), "text in quotes"),
    ],
)
def test_what_cannot_be_done_is_told(text, wrong):
    with pytest.raises(InventoryError) as caught:
        load(text, "home.toml")
    [mistake] = caught.value.mistakes
    assert (mistake.key, mistake.line) == ("addresses.home.fence", 6)
    assert wrong in mistake.wrong
    assert mistake.fix
