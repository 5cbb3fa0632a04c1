"""What switches a node's power: what the section says becomes a value, and every slip in it is explained."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

from picluster.core.model.inventory import Inventory
from picluster.core.model.power import Commands, FenceAgent, Plug, PlugKind
from picluster.errors import InventoryError
from picluster.inventory import load

VOTERS = '[quorum]\nvoters = ["pi1"]\n'
PAGE = (Path(__file__).parents[2] / "docs/guides/power.md").read_text(encoding="utf-8")


def with_power(power: str) -> Inventory:
    return load(f'[cluster]\nname = "home"\n[nodes.pi1]\npower = {power}\n[nodes.pi2]\n{VOTERS}', "home.toml")


def mistake(power: str) -> tuple[str, str]:
    """The one that there is: its key below `nodes.pi1.power`, and its sentence."""
    with pytest.raises(InventoryError) as caught:
        with_power(power)
    [found] = caught.value.mistakes
    assert found.line == 4
    return found.key.removeprefix("nodes.pi1.power").lstrip("."), str(found)


def test_a_plug_has_defaults() -> None:
    pi1, pi2 = with_power('{ kind = "shelly", host = "192.168.1.41" }').nodes
    assert pi1.power == Plug(PlugKind.SHELLY, "192.168.1.41", 0, 80, "admin", None)
    assert (pi1.power.device, pi1.power.outlet, str(pi1.power)) == (
        "shelly 192.168.1.41",
        0,
        "shelly 192.168.1.41, outlet 0",
    )
    assert pi2.power is None
    [tasmota, _] = with_power('{ kind = "tasmota", host = "fd00::41", port = 8080, user = "me", secret = "plugs" }').nodes
    assert tasmota.power == Plug(PlugKind.TASMOTA, "fd00::41", 1, 8080, "me", "plugs")
    assert str(tasmota.power) == "tasmota fd00::41 port 8080, outlet 1"


def test_two_outlets_of_one_device_are_known_as_such() -> None:
    def fence(options: str) -> FenceAgent:
        [node, _] = with_power(f'{{ kind = "fence", agent = "/opt/fence_rack", options = {options} }}').nodes
        assert isinstance(node.power, FenceAgent)
        return node.power

    one, other = fence('{ ip = "192.168.1.2", plug = "3" }'), fence('{ ipaddr = "192.168.1.2", port = "4" }')
    assert one.device == other.device == "fence_rack 192.168.1.2"
    assert (one.outlet, other.outlet) == ("3", "4")
    alone = fence("{}")
    assert (alone.device, alone.outlet, str(alone)) == ("fence_rack", "", "fence_rack")


def test_commands_are_words_that_may_repeat() -> None:
    [node, _] = with_power('{ kind = "command", off = ["set", "0", "0"], on = ["set", "0", "1"], status = ["get"] }').nodes
    assert node.power == Commands(("set", "0", "0"), ("set", "0", "1"), ("get",))
    assert (node.power.device, node.power.outlet) == ("set", "0 0")


def test_a_power_device_may_be_a_section_of_its_own() -> None:
    text = '[cluster]\nname = "home"\n[nodes.pi1]\n[nodes.pi1.power]\nkind = "shelly"\nhost = "plug-1.lan"\n'
    [node] = load(text, "home.toml").nodes
    assert node.power == Plug(PlugKind.SHELLY, "plug-1.lan", 0)


def test_what_the_page_shows_loads() -> None:
    [shown] = re.findall(r"```toml\n(.*?)```", PAGE, flags=re.DOTALL)
    kinds = [type(node.power) for node in load(f'[cluster]\nname = "home"\n{VOTERS}{shown}', "docs/guides/power.md").nodes]
    assert kinds == [Plug, Plug, FenceAgent, Commands]


@pytest.mark.parametrize(
    ("power", "key", "helps"),
    [
        ('"shelly"', "", "found text in quotes"),
        ("{}", "kind", 'kind = "shelly"'),
        ('{ host = "192.168.1.41" }', "kind", "missing"),
        ('{ kind = "tasmotta", host = "plug" }', "kind", 'Perhaps you mean "tasmota"'),
        ('{ kind = "shelly" }', "host", "missing"),
        ('{ kind = "shelly", host = "http://192.168.1.41/" }', "host", "without http://"),
        ('{ kind = "shelly", host = "192.168.1.999" }', "host", "neither an address nor a host name"),
        ('{ kind = "shelly", host = "" }', "host", "nor a host name"),
        ('{ kind = "shelly", host = "plug", outlet = 16 }', "outlet", "from 0 to 15"),
        ('{ kind = "tasmota", host = "plug", outlet = 0 }', "outlet", "from 1 to 32"),
        ('{ kind = "tasmota", host = "plug", outlet = "1" }', "outlet", "without quotes"),
        ('{ kind = "shelly", host = "plug", port = 0 }', "port", "from 1 to 65_535"),
        ('{ kind = "shelly", host = "plug", user = "a:b" }', "user", "not a valid user name"),
        ('{ kind = "shelly", host = "plug", secret = "../cluster.key" }', "secret", "not a file name"),
        ('{ kind = "shelly", host = "plug", password = "sesame" }', "password", "unknown key"),
        ('{ kind = "shelly", host = "plug", agent = "fence_rack" }', "agent", 'belongs to "fence", not to "shelly"'),
        ('{ kind = "fence", agent = "fence_rack", host = "plug" }', "host", 'belongs to "shelly" and "tasmota"'),
        ('{ kind = "fence" }', "agent", "missing"),
        ('{ kind = "fence", agent = "rm -rf /" }', "agent", "not a fence agent"),
        ('{ kind = "fence", agent = "../fence_rack" }', "agent", "not a fence agent"),
        ('{ kind = "fence", agent = "fence_rack", options = { plug = 3 } }', "options.plug", "found a whole number"),
        ('{ kind = "fence", agent = "fence_rack", options = ["plug"] }', "options", "expected a section"),
        ('{ kind = "fence", agent = "fence_rack", options = { action = "off" } }', "options", "Delete action"),
        ('{ kind = "fence", agent = "fence_rack", options = { Option = "off" } }', "options", "Delete Option"),
        ('{ kind = "fence", agent = "fence_rack", options = { passwd = "x" } }', "options", "set `secret` to its name"),
        ('{ kind = "fence", agent = "fence_rack", options = { snmp_priv_passwd = "x" } }', "options", "must not contain"),
        ('{ kind = "fence", agent = "fence_rack", options = { Passwd = "x" } }', "options", "must not contain"),
        ('{ kind = "fence", agent = "fence_rack", options = { PASSWORD = "x" } }', "options", "must not contain"),
        ('{ kind = "fence", agent = "fence_rack", options = { "a b" = "x" } }', "options", "not an option name"),
        ('{ kind = "fence", agent = "fence_rack", options = { plug = "3\\naction=on" } }', "options", "newline"),
        ('{ kind = "command", off = ["a"], on = ["b"] }', "status", "missing"),
        ('{ kind = "command", off = "a", on = ["b"], status = ["c"] }', "off", "a list"),
        ('{ kind = "command", off = [], on = ["b"], status = ["c"] }', "off", "the list is empty"),
        ('{ kind = "command", off = ["a", 1], on = ["b"], status = ["c"] }', "off", "other than text in quotes"),
    ],
)
def test_a_slip_is_explained(power: str, key: str, helps: str) -> None:
    found, sentence = mistake(power)
    assert found == key
    assert helps in sentence


def test_a_password_script_is_no_password() -> None:
    [node, _] = with_power('{ kind = "fence", agent = "fence_rack", options = { password_script = "/opt/say" } }').nodes
    assert isinstance(node.power, FenceAgent)
