"""An app is one row of the dashboard, with its memory, and a warning if its successor could not hold it."""

from dataclasses import replace

from picluster.core.conditions.cluster import list_conditions_of_kind
from picluster.core.conditions.condition import ConditionKind
from picluster.core.conditions.workloads import list_workloads
from picluster.core.model.services import ServiceState
from picluster.core.model.snapshot import BackupState
from picluster.dashboard.navigation import Navigation, Page, row_key
from picluster.dashboard.screen import View
from tests.dashboard.example import HOUSE
from tests.dashboard.test_screen import screen

DATABASE = next(replace(view, name="news-db", app="news", memory_mb=300) for view in HOUSE.services if view.data)
WEB = replace(DATABASE, name="news-web", memory_mb=900, data=None)


def house(free_mb, web=WEB):
    nodes = tuple(replace(node, free_memory_mb=free_mb) for node in HOUSE.nodes)
    return replace(HOUSE, services=(web, DATABASE), nodes=nodes)


def row_of(snapshot):
    [row] = [row for row in list_workloads(snapshot) if row.service]
    return row


def test_it_has_one_row_with_the_data_and_the_memory_of_all_parts():
    row, drawn = row_of(house(2_000)), screen(house(2_000), 160, 40)
    assert (row.name, row.is_running, row.service.data) == ("news", True, DATABASE.data)
    assert "news-" not in drawn
    assert [line for line in drawn.splitlines() if " news " in line and "1.2 GB" in line]


def test_the_row_has_the_state_of_the_worst_part_and_its_page_has_all():
    reports = (replace(report, state=ServiceState.FAILED) for report in WEB.nodes)
    snapshot = house(2_000, replace(WEB, nodes=tuple(reports)))
    assert row_of(snapshot).state == "failed"
    page = screen(snapshot, 100, 50, View(browsing=Navigation(page=Page.NODE, chosen=row_key("news"))))
    assert any(line.startswith(" web ") and "900 MB" in line for line in page.splitlines())
    assert any(line.startswith(" db ") and "300 MB" in line for line in page.splitlines())


def thirty(failed=()):
    address, services = HOUSE.find_address(DATABASE.address), []
    names = [f"app{number:02}" for number in range(30)]
    for name in names:
        reports = tuple(replace(one, state=ServiceState.FAILED) for one in WEB.nodes) if name in failed else WEB.nodes
        services.append(replace(DATABASE, name=f"{name}-db", app=name, address=name, memory_mb=20))
        services.append(replace(WEB, name=f"{name}-web", app=name, address=name, nodes=reports, memory_mb=20))
    return replace(HOUSE, services=tuple(services), addresses=tuple(replace(address, name=name) for name in names))


def test_thirty_apps_are_usable_in_80_by_24():
    assert "21 more, healthy" in screen(thirty(), 80, 24)
    assert "✕ app27   failed" in screen(thirty({"app27"}), 80, 24)
    for browsing in (Navigation(chosen=row_key("app25")), Navigation(filter="app2")):
        assert "● app25" in screen(thirty(), 80, 24, View(browsing=browsing))


def test_the_mark_for_a_missing_backup_has_a_line():
    never = replace(DATABASE, data=replace(DATABASE.data, backup=BackupState.NEVER))
    assert "No backup yet of news" in screen(replace(HOUSE, services=(WEB, never)), 80, 24)


def test_a_successor_without_the_memory_is_named():
    [found] = list_conditions_of_kind(house(1_000), ConditionKind.SUCCESSOR_MEMORY)
    assert found.subject == "news"
    assert f"{row_of(house(1_000)).successor} needs 1.2 GB of memory for news, but has 1.0 GB free" in found.text
    assert not list_conditions_of_kind(house(1_200), ConditionKind.SUCCESSOR_MEMORY)
    assert not list_conditions_of_kind(house(None), ConditionKind.SUCCESSOR_MEMORY)
