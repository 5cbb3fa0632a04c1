"""`hardware.md` adds up: each power budget, its sums, and the inventories that belong to the lists."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

from picluster.core.model.inventory import Inventory, Role
from picluster.inventory import load

ROOT = Path(__file__).parents[1]
PAGE = (ROOT / "hardware.md").read_text(encoding="utf-8")
SOURCES = (ROOT / "docs/reference/parts.md").read_text(encoding="utf-8")
HEAD = "| power | count | busy, each | busy | at most, each | at most |"
VOLTS = 5.1
LISTS = {
    "Three Pis on a desk": "three-pis",
    "Ten Pis in a rack, with PoE": "ten-pis",
    "Two Pis and an old laptop": "two-pis-and-a-witness",
}


def section(title: str) -> str:
    return PAGE.split(f"### {title}\n")[1].split("\n### ")[0]


def budget(title: str) -> list[list[str]]:
    """The rows of its table, the sum last."""
    _, table = section(title).split(f"{HEAD}\n")
    rows = [line for line in table.split("\n\n")[0].splitlines() if not line.startswith("|-")]
    return [[cell.strip(" *") for cell in line.strip("|").split("|")] for line in rows]


def watts(cell: str) -> float:
    assert cell.endswith(" W"), cell
    return float(cell.removesuffix(" W"))


def inventory(title: str) -> Inventory:
    path = ROOT / "inventory" / f"{LISTS[title]}.toml"
    assert f"(inventory/{path.name})" in section(title), "the list names its inventory"
    return load(path.read_text(encoding="utf-8"), path.name)


@pytest.mark.parametrize("title", LISTS)
def test_a_power_budget_adds_up(title: str) -> None:
    *rows, total = budget(title)
    assert total[0] == "sum"
    for each, together in ((2, 3), (4, 5)):
        for row in rows:
            assert int(row[1]) * watts(row[each]) == pytest.approx(watts(row[together])), row[0]
        assert sum(watts(row[together]) for row in rows) == pytest.approx(watts(total[together]))
    assert all(watts(row[2]) <= watts(row[4]) for row in rows), "nobody draws more than it may"


@pytest.mark.parametrize("title", LISTS)
def test_a_list_has_the_pis_of_its_inventory(title: str) -> None:
    members = [node for node in inventory(title).nodes if node.role is Role.MEMBER]
    [boards] = [int(row[1]) for row in budget(title) if row[0].startswith("Raspberry Pi")]
    assert boards == len(members)
    assert f"- {boards} × Raspberry Pi 4" in section(title)


def test_what_a_pi_draws_is_what_its_makers_say() -> None:
    """By the table of sources, in amperes."""
    found = re.search(r"Pi 4: supply ([\d.]+) A, [\d.]+ A as a bare board, ([\d.]+) A under stress", SOURCES)
    assert found is not None
    for title in ("Three Pis on a desk", "Two Pis and an old laptop"):
        row = budget(title)[0]
        assert [watts(row[4]), watts(row[2])] == [
            pytest.approx(VOLTS * float(amperes), abs=0.05) for amperes in found.groups()
        ]


def test_any_switch_of_the_rack_may_fail() -> None:
    """Its Pis are on three switches, as the inventory says in words."""
    ten = inventory("Ten Pis in a rack, with PoE")
    switches = [{f"pi{number}" for number in numbers} for numbers in (range(1, 5), range(5, 8), range(8, 11))]
    assert set.union(*switches) == set(ten.node_names)
    for lost in switches:
        assert len(set(ten.configuration.voters) - lost) >= ten.configuration.majority
        for floating in ten.configuration.addresses:
            assert set(floating.candidate_names) - lost, f"{floating.name} has nobody left"
