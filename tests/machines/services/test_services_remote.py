"""Services over SSH, from the machine that has the inventory: steered by hand, and changed on one node after the other."""

from __future__ import annotations

import json
import re

import pytest

from tests.machines.cluster.reports import ask_json, check_nothing_to_do, list_events
from tests.machines.provision.test_upgrades import released
from tests.machines.support.founded import founded
from tests.machines.support.fresh import FreshStage, fresh, holding

SERVICES = """
[services.ticks]
unit = "ticks.service"
address = "web"
files = { "/etc/systemd/system/ticks.service" = "ticks/unit" }

[services.pages]
unit = "pages.service"
run = "everywhere"
check = { command = ["/bin/sh", "-c", "tail -n 1 /run/pages | grep -qv broken"], every_s = 1 }
start_s = 5
watch_s = 3
files = { "/etc/systemd/system/pages.service" = "pages/unit", "/etc/pages.conf" = "pages/conf" }
"""
UNIT = "[Service]\nExecStart=/bin/sh -c 'while :; do {command}; sleep 1; done'\n[Install]\nWantedBy=multi-user.target\n"
FILES = {
    "ticks/unit": UNIT.format(command="date"),
    "pages/unit": UNIT.format(command="cat /etc/pages.conf >>/run/pages"),
    "pages/conf": "first\n",
}


def serve(stage: FreshStage) -> str:
    """Bring them; the holder of the address."""
    for name, text in FILES.items():
        (stage.desk / name).parent.mkdir(exist_ok=True)
        (stage.desk / name).write_text(text)
    inventory = stage.desk / "home.toml"
    inventory.write_text(inventory.read_text() + SERVICES)
    stage.picluster("up", "--yes", most_s=120.0)
    held = holding(stage)
    stage.until(lambda: active(stage, held, "ticks"), "it runs where the address is")
    return held


def active(stage: FreshStage, name: str, unit: str) -> bool:
    return stage.pi(name).run("systemctl", "is-active", unit, check=False).strip() == "active"


def list_stopped(stage: FreshStage) -> set[str]:
    return {view["service"] for view in ask_json(stage, "ps", code=1) if view["stopped_by_hand"]}


def services_are_steered_by_ssh(stage: FreshStage, held: str) -> None:
    with stage.begun("services", "logs", "ticks", "-f") as log:
        assert log.stdout is not None
        first_line = next(line for line in log.stdout if " │ " in line)
        assert first_line.startswith(f"{held} │ "), "it follows"
        assert re.search(rf"✓ ticks .*{held}", stage.picluster("services", "restart", "ticks").text)
        assert any("Stopping ticks.service" in line for line in log.stdout)
    assert "✓ ticks" in stage.picluster("services", "stop", "ticks").text
    assert list_stopped(stage) == {"ticks"}
    assert not active(stage, held, "ticks")
    assert "picluster services start ticks" in stage.picluster("services", "restart", "ticks", code=2).text
    stage.picluster("services", "start", "ticks")
    assert active(stage, held, "ticks")
    stage.picluster("services", "stop", "pages")
    assert not any(active(stage, name, "pages") for name in stage.names)
    check_nothing_to_do(stage, "--only", "services")
    stage.picluster("services", "start", "pages")
    assert all(active(stage, name, "pages") for name in stage.names), "it runs everywhere when that is done"
    stage.picluster("maintenance", "on")
    assert "picluster maintenance off" in stage.picluster("services", "restart", "pages", code=2).text
    stage.picluster("maintenance", "off")
    past = {one["address"]: one for one in json.loads(stage.picluster("availability", "--services", "--json").text)}
    assert (past["ticks"]["outages"], list(past["ticks"]["held_by_s"])) == (2, [held]), "restarted once, and stopped once"


def a_broken_file_of_a_service_that_runs_everywhere_is_undone_on_the_first_node(stage: FreshStage) -> None:
    conf = stage.desk / "pages/conf"
    conf.write_text("broken\n")
    report = json.loads(stage.picluster("up", "--yes", "--only", "services", "--json", code=1).text)["report"]
    [trouble] = report["troubles"]
    assert "pages" in trouble
    assert [event["service"] for event in list_events(stage, "update-undone")] == ["pages"], "one node has tried it"
    assert [one["changes"] for one in report["nodes"]] == [0] * 3
    confs = [stage.pi(name).run("cat", "/etc/pages.conf").strip() for name in stage.names]
    assert sorted(confs) == ["first"] * 3
    conf.write_text("second\n")
    stage.picluster("up", "--yes", "--only", "services")
    stage.until(
        lambda: all("second" in stage.pi(name).run("cat", "/run/pages") for name in stage.names), "all nodes have read it"
    )


def cut_all(stage: FreshStage) -> None:
    for name in list(stage.world.powered):
        stage.world.cut(name)


def has_run(stage: FreshStage, unit: str) -> bool:
    """On any Pi since its boot, however briefly."""
    logs = (stage.pi(name).run("journalctl", "--boot", "--unit", unit) for name in stage.world.powered)
    return any(f"Started {unit}" in log for log in logs)


def until_stopped(stage: FreshStage) -> None:
    """Until the holder has had time to start both services."""

    def is_held_for_long() -> bool:
        [address] = json.loads(stage.picluster("status", "--json", code=None).text)["cluster"]["addresses"]
        return (address["held_for_s"] or 0) > 12

    stage.until(is_held_for_long, "the address is held", 120.0)
    assert list_stopped(stage) == {"ticks", "pages"}


def until_running(stage: FreshStage) -> None:
    stage.until(lambda: any(active(stage, name, "ticks") for name in stage.names), "ticks runs", 90.0)
    stage.until(lambda: all(active(stage, name, "pages") for name in stage.names), "pages runs everywhere", 90.0)
    assert has_run(stage, "ticks")


def orders_outlast_power_cuts(stage: FreshStage) -> None:
    with stage.full("pi2"), stage.full("pi3"):
        assert "No space left" in stage.picluster("stop", "pages", code=1).text
    assert "✓ pages" in stage.picluster("stop", "pages").text
    stage.world.cut("pi1")
    assert "✓ ticks" in stage.picluster("stop", "ticks").text
    cut_all(stage)
    stage.world.plug("pi1")
    stage.world.plug("pi2")
    until_stopped(stage)
    assert not has_run(stage, "ticks"), "although pi1 has missed the order"
    assert not has_run(stage, "pages")

    stage.picluster("start", "ticks", "pages")
    cut_all(stage)
    stage.world.boot_all()
    until_running(stage)  # although the card of pi3 had both as stopped

    stage.picluster("stop", "ticks", "pages")
    inventory = stage.desk / "home.toml"
    inventory.write_text(inventory.read_text().replace(SERVICES, ""))
    stage.picluster("up", "--yes", most_s=120.0)
    cut_all(stage)
    stage.world.boot_all()
    stage.settled()
    serve(stage)
    until_running(stage)


@pytest.mark.rare
@fresh(3, powered=False, prepared=True, most_s=900.0)
def test_a_stop_of_0_5_0_lasts_after_the_upgrade(stage: FreshStage) -> None:
    with released(stage, "0.5.0", settles=False):
        serve(stage)
        stage.picluster("stop", "ticks", "pages")
    cut_all(stage)
    stage.world.boot_all()
    until_stopped(stage)
    assert not has_run(stage, "ticks")
    assert not has_run(stage, "pages")


@founded("pi1", "pi2", "pi3", most_s=900.0)
def test_services_are_steered_updated_and_stay_stopped(stage: FreshStage) -> None:
    services_are_steered_by_ssh(stage, serve(stage))
    a_broken_file_of_a_service_that_runs_everywhere_is_undone_on_the_first_node(stage)
    orders_outlast_power_cuts(stage)
