"""The outage of a service as a chart, as JSON and in the history."""

import json
from dataclasses import replace

import pytest

from picluster.cli.verbs import VERBS
from picluster.core.console.glyphs import ASCII
from picluster.core.model.timing import Timing
from picluster.power.drill.service_outage import OutagePhase, ServiceOutage, Span
from picluster.power.drill.text import ServiceResult, describe_past_drills
from picluster.services.inventory import SHORTEST_ONCE_LEASE_MS
from tests.power.drill.simulated_stack import WEB
from tests.power.drill.started_service import UNIT, outage

HOME = replace(WEB, name="home", once=True)


def result(away=None, floating=HOME, lease_ms=4_000):
    return ServiceResult(UNIT, floating, Timing(lease_ms=lease_ms), away or outage())


def only(part, length_ms=100.0):
    return ServiceOutage(length_ms, spans=(Span(part, 0.0, length_ms),))


def test_the_chart():
    lines = result().describe_outage()
    assert lines[:5] == [
        "home was down for 5.00 s",
        "  the lease ends, the address moves  3.60 s  ████████████████████████··········",
        "  systemd prepares the unit          0.20 s  ························█·····█···",
        "  the volume is opened               0.70 s  ·························█████····",
        "  the program starts and answers     0.50 s  ·······························███",
    ]
    assert lines[5].startswith("The largest part is moving the address (72%). To shorten it")
    assert lines[-1].endswith("picluster docs power")


@pytest.mark.parametrize("width", [48, 60, 80, 200])
@pytest.mark.parametrize("part", OutagePhase)
def test_it_fits_the_terminal_and_its_encoding(part, width):
    for away in (outage(), only(part, 123_456.0)):
        lines = result(away).describe_outage(width, ASCII)
        assert all(line.isascii() and len(line) <= min(width, 80) for line in lines)
    _, _, command = result(only(part)).as_json()["advice"].partition("picluster ")
    assert not command or command.split()[0] in VERBS


@pytest.mark.parametrize(
    ("floating", "lease_ms", "length_ms", "said", "not_said"),
    [
        (HOME, 5_000, 4_500, f"[addresses.home] from 5000 to {SHORTEST_ONCE_LEASE_MS}", "shortest"),
        (HOME, SHORTEST_ONCE_LEASE_MS, 1_800, "Fencing", "lease_ms"),
        (replace(HOME, fence=True), 5_000, 1_800, "Fencing was already faster", "lease_ms"),
        (replace(HOME, fence=True), 5_000, 5_000, "despite fence", "lease_ms"),
        (HOME, 4_000, 9_000, "picluster events", "lease_ms"),
        (WEB, 160, 140, "picluster docs tune", "Fencing"),
    ],
)
def test_the_advice_follows_the_inventory(floating, lease_ms, length_ms, said, not_said):
    advice = result(only(OutagePhase.ADDRESS, length_ms), floating, lease_ms).as_json()["advice"]
    assert said in advice
    assert not_said not in advice


def test_an_outage_without_parts():
    assert result(ServiceOutage(0.0)).describe_outage() == ["home was down for 0.00 s"]
    assert result(ServiceOutage(None)).describe_outage() == ["✗ home is not responding yet: picluster services logs home"]
    said = " ".join(result(ServiceOutage(None, reached=False)).describe_outage())
    assert said.startswith("? home was not timed")
    assert said.endswith("192.0.2.50, port 1883")


def test_the_json_keeps_its_keys_and_goes_into_the_history():
    told = json.loads(json.dumps(result().as_json()))
    old = {"name": "home", "away_ms": 5_001, "waiting_ms": 3_601, "starting_ms": 1_080, "answering_ms": 320}
    assert told.items() >= old.items()
    assert told["parts_ms"] == {"address": 3_600, "unit": 200, "volume": 700, "program": 501}
    assert told["timeline"][2] == {"part": "volume", "from_ms": 3_700, "until_ms": 4_400}
    assert told["largest"] == "address"
    assert describe_past_drills([{"service": told}])[1:] == [
        "  home 5.00 s: address 3.60, unit 0.20, volume 0.70, program 0.50"
    ]


@pytest.mark.parametrize(
    ("told", "lines"),
    [
        (None, []),
        ("home", []),
        ({"name": "home", "away_ms": None}, ["  home did not answer"]),
        ({"name": "home", "reached": False}, ["  home was not timed"]),
        ({"name": "home", "away_ms": 10, "parts_ms": 3}, ["  home 0.01 s"]),
        ({"name": "home", "away_ms": 10, "parts_ms": {"a_new_one": 10, "b": "x"}}, ["  home 0.01 s: a new one 0.01"]),
    ],
)
def test_any_entry_of_the_history_is_shown(told, lines):
    assert describe_past_drills([{"service": told}])[1:] == lines
