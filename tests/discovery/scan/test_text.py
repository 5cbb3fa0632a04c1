"""What is told of the machines that were found: in eighty columns, with what to do next, and harmless for a terminal."""

from __future__ import annotations

import json
from dataclasses import replace

import pytest

from picluster.core.model.inventory import Inventory
from picluster.core.model.local_network import MdnsService
from picluster.discovery.fresh_card import FreshCard
from picluster.discovery.scan.changes import Change, MachineChangeKind
from picluster.discovery.scan.duplicates import describe_contradictions
from picluster.discovery.scan.hosts import Affiliation, Host
from picluster.discovery.scan.matching import DiscoveredMachine, Offer, Sign, suggest_next_commands
from picluster.discovery.scan.text import ScanResult, describe_machine_change, shorten_model_name
from tests.discovery.scan.scene import INVENTORY, agent, card, found_of, heard, workstation

EVERYTHING = (
    agent("home", "pi1", "192.168.1.21"),
    workstation("pi1", "192.168.1.21", "dc:a6:32:00:00:01"),
    heard("raspberrypi", "192.168.1.22", b"\x24model=Raspberry Pi 4 Model B Rev 1.4"),
    card("pi4", "192.168.1.24", FreshCard("home", "pi4", "Raspberry Pi 5 Model B Rev 1.0", "10000000abcdef04")),
    card("pi9", "192.168.1.29", FreshCard("home", "pi9")),
    workstation("a-rather-long-host-name-in-the-attic", "192.168.100.131", "b8:27:eb:00:00:66"),
    heard("raspberrypi-2", "192.168.1.67"),
    agent("office", "pi1", "192.168.1.31"),
    card("pi2", "192.168.1.32", FreshCard("office", "pi2")),
)
TOLD = """\
  name          address          MAC                model     serial
members of home
  pi1           192.168.1.21     dc:a6:32:00:00:01  -         -
    member, version 0.1.0
fresh cards of home
  pi4           192.168.1.24     -                  Pi 5 B    10000000abcdef04
    next: picluster up home.toml
  pi9           192.168.1.29     -                  -         -
    next: picluster node add pi9 home.toml
Pis without an agent
  a-rather-long-host-name-in-the-attic 192.168.100.131 b8:27:eb:00:00:66 - -
    next: picluster node add pi6 home.toml --address 192.168.100.131
  raspberrypi   192.168.1.22     -                  Pi 4 B    -
    pi2 in the inventory, matched by its address
    next: picluster up home.toml
  raspberrypi-2 192.168.1.67     -                  -         -
    next: picluster node add pi7 home.toml --address 192.168.1.67
members of other clusters
  pi2           192.168.1.32     -                  -         -
    fresh card for pi2 of cluster office
  -             192.168.1.31     -                  -         -
    pi1 of cluster office, member, version 0.1.0
"""


def picture(*services: MdnsService, inventory: Inventory | None = INVENTORY) -> ScanResult:
    found = found_of(*services, inventory=inventory)
    place = "" if inventory is None else "home.toml"
    return ScanResult(found, suggest_next_commands(found, inventory, place), cluster="home", place=place)


def test_everything_side_by_side_with_what_to_do_next() -> None:
    lines = picture(*EVERYTHING).format_lines()
    assert "\n".join(lines) + "\n" == TOLD
    assert max(len(line) for line in "\n".join(lines).splitlines()) <= 80


def test_without_an_inventory_the_next_thing_is_to_make_one() -> None:
    steps = picture(*EVERYTHING, inventory=None).steps
    assert {*steps} == {"", "picluster new home"}


def test_json_says_the_same_for_programs() -> None:
    shown = picture(EVERYTHING[3], agent("office", "pi1", "192.168.1.31"))
    offer = Offer("pi4", {"serial": "10000000abcdef04"}, Sign.CARD)
    told = json.loads(json.dumps(replace(shown, others=["box"], offers=[offer], doubts=["odd"]).as_json()))
    assert told["found"][0] == {
        "name": "pi4",
        "addresses": ["192.168.1.24"],
        "mac": "",
        "model": "Raspberry Pi 5 Model B Rev 1.0",
        "serial": "10000000abcdef04",
        "standing": "card",
        "cluster": "home",
        "node": "pi4",
        "by": "its card",
        "version": "",
        "next": "picluster up home.toml",
    }
    assert (told["found"][1]["standing"], told["found"][1]["next"]) == ("foreign", "")
    assert told["offers"] == [{"node": "pi4", "by": "its card", "serial": "10000000abcdef04"}]
    assert (told["others"], told["doubts"], told["hindrances"]) == (["box"], ["odd"], [])


def test_what_is_wrong_is_wrapped_and_never_cut() -> None:
    shown = replace(picture(), doubts=["a word " * 30], hindrances=["blocked"])
    lines = shown.format_lines()
    assert lines[0].startswith("no Pi was found")
    assert all(len(line) <= 80 for line in lines)
    assert " ".join(lines).count("word") == 30
    assert lines[-1] == "! blocked"


@pytest.mark.parametrize(
    ("model", "short"),
    [
        ("Raspberry Pi 5 Model B Rev 1.0", "Pi 5 B"),
        ("Raspberry Pi 3 Model B Plus Rev 1.3", "Pi 3 B+"),
        ("Raspberry Pi Zero 2 W Rev 1.0", "Zero 2 W"),
        ("Raspberry Pi Compute Module 4 Rev 1.1", "CM4"),
        ("Raspberry Pi 400 Rev 1.0", "Pi 400"),
        ("", ""),
    ],
)
def test_models_are_shortened(model: str, short: str) -> None:
    assert shorten_model_name(model) == short


def test_what_comes_and_goes_is_a_line_each() -> None:
    [one] = found_of(EVERYTHING[3])
    assert describe_machine_change(Change(MachineChangeKind.APPEARED, one), "picluster up home") == (
        "+ pi4 192.168.1.24 fresh card of home: pi4; next: picluster up home"
    )
    assert describe_machine_change(Change(MachineChangeKind.VANISHED, one), "") == "- pi4 192.168.1.24 is no longer found"
    [member] = found_of(*EVERYTHING[:2])
    assert describe_machine_change(Change(MachineChangeKind.CHANGED, member), "") == (
        "~ pi1 192.168.1.21 dc:a6:32:00:00:01 ours: pi1, member, version 0.1.0"
    )
    nobody = DiscoveredMachine(Host("attic", ("192.168.1.9",)), Affiliation.FRESH)
    assert describe_machine_change(Change(MachineChangeKind.APPEARED, nobody), "") == "+ attic 192.168.1.9 fresh"


def test_nothing_that_is_heard_reaches_a_terminal_as_it_is() -> None:
    services = [
        heard("evil\x1b[2J", "192.168.1.66"),
        workstation("attic", "no address", "dc:a6:32:00:00:01"),
        heard("attic", "no address", b"\x0fmodel=Pi\x1b[2J\n!"),
        heard("attic", "127.0.0.1", b"\x0dserial=\x1b[31m1"),
        card("attic", "192.168.1.21", FreshCard("home", "pi1\x1b[2J")),
    ]
    shown = picture(*services)
    text = "\n".join([*shown.format_lines(), *describe_contradictions(shown.found, INVENTORY)])
    assert text.isascii()
    assert text.replace("\n", "").isprintable()
    assert "attic" in text
