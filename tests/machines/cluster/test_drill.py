"""A drill as it is typed, on Pis that really boot: the holder is cut by its own kernel, and everything else follows."""

from __future__ import annotations

import json
import re
import subprocess
import sys
from collections.abc import Callable
from typing import Any

from tests.machines.reports import parse_json
from tests.machines.support.founded import founded
from tests.machines.support.fresh import FreshStage
from tests.no_reboot import expect_apart

DRILL_S = 90.0


PLUG = """
[nodes.{name}.power]
kind = "command"
off = ["cp", "plugs/off", "plugs/{name}.wanted"]
on = ["cp", "plugs/on", "plugs/{name}.wanted"]
status = ["cat", "plugs/{name}"]
"""


class Plugs:
    """What switches the Pis' power: picluster's commands leave on the desk what they want, and it is done to the lab."""

    def __init__(self, stage: FreshStage) -> None:
        self._stage, self._place = stage, stage.desk / "plugs"
        self._place.mkdir()
        self.orders: list[tuple[str, str]] = []
        for word in ("on", "off"):
            (self._place / word).write_text(f"{word}\n")
        for name in stage.names:
            (self._place / name).write_text("on\n")
        with (stage.desk / "home.toml").open("a") as inventory:
            inventory.writelines(PLUG.format(name=name) for name in stage.names)

    def tend(self) -> None:
        for name in self._stage.names:
            order = self._place / f"{name}.wanted"
            wanted = order.read_text().strip() if order.exists() else ""
            if wanted:
                order.unlink()
                self.orders.append((name, wanted))
                # A cut takes effect at once, but the lab may then need seconds to copy the card.
                (self._place / name).write_text(f"{wanted}\n")
                (self._stage.world.plug if wanted == "on" else self._stage.world.cut)(name)


def nothing() -> None:
    """Is to be done meanwhile."""


def finished(stage: FreshStage, *words: str, meanwhile: Callable[[], None] = nothing) -> tuple[int, str]:
    """What becomes of `picluster …` without a terminal. Whoever waits for it has to let the world turn: Pis boot."""

    def has_ended() -> bool:
        meanwhile()
        return process.poll() is not None

    command = [sys.executable, "-m", "picluster.cli.main", *words]
    said = stage.desk / "said"
    with stage.world.controller.enter(), said.open("w") as output:
        process = subprocess.Popen(
            command,
            cwd=stage.desk,
            env=stage.environment,
            stdin=subprocess.DEVNULL,
            stdout=output,
            stderr=subprocess.STDOUT,
        )
    try:
        stage.until(has_ended, "the command ends", DRILL_S)
    finally:
        process.kill()
        process.wait()
    return process.returncode, said.read_text()


def answered(stage: FreshStage, *words: str) -> Any:
    """What a command prints as JSON."""
    code, said = finished(stage, *words, "--json")
    assert code == 0, said
    return json.loads(said)


def survive_drill(stage: FreshStage, *words: str, meanwhile: Callable[[], None] = nothing) -> Any:
    """Run a drill, and return its result. Everything about it has to be right, except the length of its outage."""
    code, said = finished(stage, "drill", *words, "--yes", "--json", meanwhile=meanwhile)
    drill = parse_json(said)
    assert drill["holder"] in drill["heirs"], said
    assert None not in (drill["outage_ms"], drill["back_s"], drill["heard_s"]), said
    assert "service" not in drill or drill["service"]["away_ms"] is not None, said
    assert (drill["troubles"], code) == ([], 0 if drill["verdict"] == "met" else 1), said
    return drill


def the_holder_is_crashed_by_its_kernel(stage: FreshStage) -> None:
    before = answered(stage, "drill", "--dry-run")
    cut = before["cut"]
    assert before["troubles"] == []
    stage.picluster("drill", answers=[(rf"\b{cut}\b.*: $", "somebody else")])
    assert answered(stage, "drill", "--history") == [], "another name is no confirmation"
    for name in stage.names:
        expect_apart(stage.pi(name))
    drill = survive_drill(stage)
    holder, times_ms = drill["holder"], drill["timeline_ms"]
    assert (drill["cut"], drill["cause"], holder in before["heirs"]) == (cut, "silence", True)
    assert times_ms["last_answer"] <= times_ms["first_unanswered"] < times_ms["next_answer"]
    [remembered] = answered(stage, "drill", "--history")
    assert (remembered["cut"], remembered["holder"]) == (cut, holder)
    check_events(stage, cut, holder)
    check_availability(stage, cut, holder)


def the_holder_loses_its_power_by_the_device_that_the_inventory_names(stage: FreshStage) -> None:
    plugs = Plugs(stage)
    before = answered(stage, "drill", "--dry-run")
    cut = before["cut"]
    assert (before["by"], before["troubles"]) == ("power", [])
    times_ms = survive_drill(stage, meanwhile=plugs.tend)["timeline_ms"]
    assert plugs.orders == [(cut, "off"), (cut, "on")]
    assert times_ms["off"] < times_ms["on"]
    assert times_ms["next_answer"] is not None
    # On a machine that is very busy the address may have moved once more since.
    remembered = answered(stage, "drill", "--history")[-1]
    assert (remembered["cut"], remembered["by"], remembered["holder"] in before["heirs"]) == (cut, "power", True)
    code, said = finished(stage, "power", "pi1,pi2", "off", "--yes", meanwhile=plugs.tend)
    assert (code, len(plugs.orders)) == (2, 2)
    assert re.search(r"pi1.*pi2.*pi3.*--force", said), "pi3 alone would be no majority"


def check_events(stage: FreshStage, cut: str, holder: str) -> None:
    """The same story, by the agents."""
    code, said = finished(stage, "events", "--json")
    assert code == 0, said
    events = [json.loads(line) for line in said.splitlines()]
    assert [event["at"] for event in events] == sorted(event["at"] for event in events)
    assert {event["told_by"] for event in events} == set(stage.names)
    story = ("took", "silence", holder, cut)
    [took, *_] = [one for one in events if (one["kind"], one["reason"], one["told_by"], one["node"]) == story]
    after = events[events.index(took) :]
    assert [event["told_by"] for event in after if event["kind"] == "started"] == [cut], "it has booted since"


def check_availability(stage: FreshStage, cut: str, holder: str) -> None:
    """The one that was cut kept its journal in memory: what it held, the others remember."""
    [web] = answered(stage, "availability", "--svg", "home.svg")
    known = [span["holder"] or span["state"] for span in web["spans"] if span["state"] != "unknown"]
    assert known[:3] == [cut, "dark", holder], web
    assert web["moves"]["silence"] >= 1
    assert 0.0 < web["outage_worst_s"] < web["held_s"]
    assert (stage.desk / "home.svg").read_text().startswith("<svg")
    code, said = finished(stage, "availability")
    assert code == 0
    assert re.search(rf"^  {cut} +\S", said, re.MULTILINE), said


@founded("pi1", "pi2", "pi3", most_s=400.0)
def test_the_holder_is_cut_another_one_takes_over_and_it_comes_back(stage: FreshStage) -> None:
    the_holder_is_crashed_by_its_kernel(stage)
    stage.settled()
    the_holder_loses_its_power_by_the_device_that_the_inventory_names(stage)
