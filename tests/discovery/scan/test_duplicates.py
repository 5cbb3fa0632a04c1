"""Copied cards and the like are noticed; what is as it should be is not."""

from __future__ import annotations

import pytest

from picluster.core.model.local_network import MdnsService
from picluster.discovery.fresh_card import FreshCard
from picluster.discovery.scan.duplicates import describe_contradictions
from tests.discovery.scan.scene import INVENTORY, agent, card, found_of, heard, workstation


def doubted(*services: MdnsService, inventory: bool = True) -> tuple[str, ...]:
    known = INVENTORY if inventory else None
    return describe_contradictions(found_of(*services, inventory=known), known)


def fresh(name: str, last: int, node: str, serial: str = "") -> MdnsService:
    return card(name, f"192.168.1.{last}", FreshCard("home", node, serial=serial))


def test_what_is_as_it_should_be_raises_no_doubt() -> None:
    assert (
        doubted(
            agent("home", "pi1", "192.168.1.21"),
            workstation("pi1", "192.168.1.21", "dc:a6:32:00:00:01"),
            fresh("pi4", 24, "pi4", "4"),
            heard("raspberrypi", "192.168.1.31"),
            heard("raspberrypi-2", "192.168.1.32"),
            heard("attic-2", "192.168.1.33"),
            agent("office", "pi1", "192.168.1.41"),
        )
        == ()
    )


@pytest.mark.parametrize(
    ("services", "said"),
    [
        (
            [fresh("pi4", 24, "pi4", "4"), fresh("attic", 25, "pi5", "4")],
            "attic (192.168.1.25) and pi4 (192.168.1.24) announce the same serial number, 4, "
            "so a card was cloned after its first boot",
        ),
        (
            [fresh("pi4", 24, "pi4", "4"), fresh("raspberrypi", 25, "pi4", "5")],
            "pi4 (192.168.1.24) and raspberrypi (192.168.1.25) both match pi4 by its card: unplug the wrong one",
        ),
        (
            [agent("home", "pi1", "192.168.1.21", run=1), agent("home", "pi1", "192.168.1.22", run=2)],
            "pi1 (192.168.1.21) and pi1 (192.168.1.22) both match pi1 by its agent: unplug the wrong one",
        ),
        (
            [workstation("attic", "192.168.1.29", "dc:a6:32:00:00:01"), heard("raspberrypi", "192.168.1.29")],
            "attic and raspberrypi announce the same address, 192.168.1.29: "
            "either two machines use it, or one machine has two names",
        ),
        (
            [heard("pi1-2", "192.168.1.29", b"\x14model=Raspberry Pi 5")],
            "pi1-2 (192.168.1.29) was renamed by avahi: another machine is called pi1",
        ),
        (
            [fresh("raspberrypi", 31, "pi6", "1"), fresh("raspberrypi", 32, "pi7", "2")],
            "two boards are called raspberrypi, with the serial numbers 1 and 2",
        ),
        (
            [fresh("pi3", 23, "pi3", "10000000abcdef99")],
            "pi3 (192.168.1.23) matches pi3 by its card, but its serial number is 10000000abcdef99; the inventory has "
            "10000000abcdef03 for pi3, so its agent will not start there. If the board is new: picluster node replace pi3",
        ),
    ],
    ids=["serial", "card", "agent", "address", "renamed", "name", "board"],
)
def test_what_cannot_be_right_is_said(services: list[MdnsService], said: str) -> None:
    assert doubted(*services) == (said,)


def test_a_board_with_the_card_of_another_is_told_whose_it_is() -> None:
    [said] = doubted(fresh("pi4", 24, "pi4", "10000000abcdef03"), fresh("pi5", 25, "pi5", "5"))[:1]
    assert "the card of pi4 is in the board of pi3" in said


def test_a_renamed_machine_is_noticed_without_an_inventory_too() -> None:
    mac = "dc:a6:32:00:00:0{}"
    both = [workstation(name, f"192.168.1.3{n}", mac.format(n)) for n, name in enumerate(("attic", "attic-2"))]
    assert doubted(*both, inventory=False) == (
        "attic-2 (192.168.1.31) was renamed by avahi: another machine is called attic",
    )
