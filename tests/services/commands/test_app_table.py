"""`picluster ps` fits one screen while all is well, and gives what is wrong as much room as it needs."""

from dataclasses import replace

import pytest

from picluster.core.conditions.reasons import Code, make_reason
from picluster.core.model.messages import Cause
from picluster.core.model.services import Rehearsal, RehearsalOutcome, ServiceState
from picluster.core.model.snapshot import DataView, MoveView, NodeState
from picluster.core.texts.services import describe_reason
from picluster.services.commands.list_services import describe_overview, describe_service_states
from tests.core.conditions.snapshots import RUNNING, cluster, once

NAMES = ("pihole", "home-assistant", *(f"app{number}" for number in range(8)))


def app(name, *states, **fields):
    tried = Rehearsal(name, RehearsalOutcome.PASSED, node="pi2", ready_ms=900)
    usual = {"data": DataView(copied=True, copy_age_s=12), "is_rehearsed": True, "rehearsals": (tried,)}
    return once(*states, **{"name": name, "app": name, "link": "http://192.168.178.150:8123/", **usual, **fields})


def test_ten_apps_fit_24_lines_of_80_columns():
    parts = [replace(app(name), name=f"{name}-{part}") for name in NAMES for part in ("web", "db")]
    lines = list(describe_overview(cluster(*parts)))
    assert lines[:2] == [
        "  app             on   if its Pi dies  copy      link",
        "✓ pihole          pi1  pi2, tried      12 s old  http://192.168.178.150:8123/",
    ]
    assert len(lines) <= 24
    assert max(map(len, lines)) <= 80


@pytest.mark.parametrize(
    "unhealthy",
    [
        app("wiki", stopped=True),
        app("wiki", ServiceState.STARTING),
        app("wiki", ServiceState.UNHEALTHY),
        app("wiki", (RUNNING, Code.ONE_COPY)),
        app("wiki", (RUNNING, make_reason(Code.VOLUME_LOW, "wiki", 91))),
        app("wiki", RUNNING, ServiceState.FAILED),
        app("wiki", RUNNING, (ServiceState.MISSING, Code.NO_IMAGE), (ServiceState.MISSING, Code.NO_IMAGE)),
    ],
)
def test_an_app_that_needs_a_word_gets_all_of_its_lines(unhealthy):
    assert list(describe_overview(cluster(unhealthy))) == list(describe_service_states(cluster(unhealthy)))


def test_a_large_layer_comes_with_its_fix():
    wiki = app("wiki", (RUNNING, make_reason(Code.LAYER_LARGE, "wiki", "pi2", "wiki", "1 GB")))
    assert "--force-recreate wiki" in " ".join(" ".join(describe_overview(cluster(wiki))).split())


def test_what_is_wrong_follows_the_table():
    snapshot = cluster(app("wiki", stopped=True), app("shop"))
    _, row, gap, *details = describe_overview(snapshot)
    assert (row.split()[:2], gap, details) == (["✓", "shop"], "", list(describe_service_states(snapshot, "wiki")))


def test_with_a_pi_off_ten_apps_keep_their_rows_and_the_last_line_names_that_pi():
    apps = [app(name, (RUNNING, Code.ONE_COPY)) if name == "pihole" else app(name) for name in NAMES]
    _, *rows, _, names, cause, copies, advice = describe_overview(cluster(*apps, pi3={"state": NodeState.SILENT}))
    assert [row.split()[:2] for row in rows] == [["!", name] for name in NAMES]
    assert all(name in names for name in NAMES)
    assert "no failover" in cause
    assert copies.endswith("only one Pi has the newest data of pihole")
    assert advice.startswith("✗ pi3 does not answer. Check its power")


def test_an_address_that_is_named_after_another_app_is_called_by_its_number():
    snapshot = cluster(app("web"), app("wiki"))
    assert [describe_reason(snapshot, view) for view in snapshot.services] == [
        "web is held by pi1",
        "its address 192.0.2.50 is held by pi1",
    ]


def test_the_cause_of_a_move_says_when_it_is_over():
    def describe(**fields):
        snapshot = cluster(app("photos"), **fields)
        moved = replace(snapshot.addresses[0], last_move=MoveView("pi2", "pi1", Cause.UNFIT.value, 20.0, 120.0))
        return describe_reason(replace(snapshot, addresses=(moved,)), snapshot.services[0])

    assert describe().endswith("because pi2 was not ready at the time; it is now")
    assert describe(successors=(), pi2={"state": NodeState.SILENT}).endswith("because pi2 could no longer hold it")


@pytest.mark.parametrize(
    ("data", "cell"),
    [(None, "no volume"), (DataView(copied=True), "unknown"), (DataView(copied=True, fill_percent=3), "none")],
)
def test_the_cell_of_the_copy_is_never_blank(data, cell):
    heading, row = describe_overview(cluster(app("dns", data=data)))
    assert row[heading.index("copy") : heading.index("link")].strip() == cell
