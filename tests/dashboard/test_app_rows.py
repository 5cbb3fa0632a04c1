"""An app is one row of the dashboard, with its memory, and a warning if its successor could not hold it."""

from dataclasses import replace

from picluster.core.conditions.cluster import of_kind
from picluster.core.conditions.condition import Kind
from picluster.core.model.services import ServiceState
from picluster.core.texts.workloads import workloads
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
    [row] = [row for row in workloads(snapshot) if row.service]
    return row


def test_it_has_one_row_with_the_data_and_the_memory_of_all_parts():
    row, drawn = row_of(house(2_000)), screen(house(2_000), 160, 40)
    assert (row.name, row.runs, row.service.data) == ("news", True, DATABASE.data)
    assert "news-" not in drawn
    assert [line for line in drawn.splitlines() if " news " in line and "1.2 GB" in line]


def test_the_row_has_the_state_of_the_worst_part_and_its_page_has_all():
    reports = (replace(report, state=ServiceState.FAILED) for report in WEB.nodes)
    snapshot = house(2_000, replace(WEB, nodes=tuple(reports)))
    assert row_of(snapshot).state == "failed"
    page = screen(snapshot, 100, 50, View(browsing=Navigation(page=Page.NODE, chosen=row_key("news"))))
    assert "news-web, 900 MB" in page
    assert "news-db, 300 MB" in page


def test_a_successor_without_the_memory_is_named():
    [found] = of_kind(house(1_000), Kind.SUCCESSOR_MEMORY)
    assert found.subject == "news"
    assert f"{row_of(house(1_000)).successor} needs 1.2 GB of memory for news, and has 1.0 GB free" in found.text
    assert not of_kind(house(1_200), Kind.SUCCESSOR_MEMORY)
    assert not of_kind(house(None), Kind.SUCCESSOR_MEMORY)
