"""What a board's sensors mean. Each reading is seen good, and seen not good."""

from __future__ import annotations

import re
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

import picluster
from picluster.core.model.timing import PRESETS
from picluster.core.model.vitals import Vitals
from picluster.core.vitals import Rating, Reading, judge, thresholds, troubles, worst
from picluster.core.vitals.thresholds import Scale

WELL = Vitals(
    temperature_c=48.3,
    throttled=0,
    clock_mhz=1_500,
    clock_limit_mhz=2_400,
    load_percent=12,
    memory_percent=31,
    swap_percent=0,
    processor_pressure_percent=1,
    memory_pressure_percent=0,
    disk_pressure_percent=0,
    disk_percent=22,
    disk_read_only=False,
    disk_errors=0,
    disk_wear_percent=10,
    link_mbps=1_000,
    link_limit_mbps=1_000,
    link_full_duplex=True,
    link_errors=0,
    clock_synchronised=True,
    uptime_s=86_400 * 3 + 7_200,
    fan_rpm=0,
    supply_ma=5_000,
    lateness_ms=1.2,
    received_bytes_per_s=12_000,
    sent_bytes_per_s=1_234_000,
)


def reading(name: str, vitals: Vitals, slack_ms: float = 105) -> Reading:
    return next(reading for reading in judge(vitals, slack_ms) if reading.name == name)


def test_a_board_that_is_well() -> None:
    readings = judge(WELL)
    assert {reading.verdict for reading in readings} == {Rating.GOOD}
    assert worst(readings) is Rating.GOOD
    assert not troubles(readings)
    assert not any(reading.reason or reading.mend for reading in readings)


def test_what_is_not_measured_is_unknown_and_never_nought() -> None:
    readings = judge(Vitals())
    assert {(reading.value, reading.verdict) for reading in readings} == {("unknown", Rating.UNKNOWN)}
    assert worst(readings) is Rating.UNKNOWN
    assert judge(None) == ()
    assert worst(()) is Rating.UNKNOWN


@pytest.mark.parametrize(
    ("name", "feels", "value", "verdict"),
    [
        ("temperature", {"temperature_c": 79.9}, "79.9 °C", Rating.GOOD),
        ("temperature", {"temperature_c": 80.0}, "80.0 °C", Rating.WARNING),
        ("temperature", {"temperature_c": 85.0}, "85.0 °C", Rating.BAD),
        ("voltage", {"throttled": 0x50001}, "too low now", Rating.BAD),
        ("voltage", {"throttled": 0x50000}, "was too low", Rating.WARNING),
        ("voltage", {"throttled": 0xE0000}, "enough", Rating.GOOD),
        ("throttling", {"throttled": 0x4}, "slowed down now", Rating.WARNING),
        ("throttling", {"throttled": 0x40000}, "was slowed down", Rating.WARNING),
        ("throttling", {"throttled": 0x80000}, "none", Rating.GOOD),
        ("throttling", {"throttled": 0x10001}, "none", Rating.GOOD),
        ("fan", {"fan_rpm": 0, "temperature_c": 71.0}, "not spinning", Rating.BAD),
        ("fan", {"fan_rpm": 2_900, "temperature_c": 71.0}, "2900 rpm", Rating.GOOD),
        ("supply", {"supply_ma": 1_500}, "1.5 A promised", Rating.GOOD),
        ("load", {"load_percent": 250}, "250 % of its cores", Rating.WARNING),
        ("processor pressure", {"processor_pressure_percent": 80}, "80 % of the time stalled", Rating.WARNING),
        ("memory", {"memory_percent": 92}, "92 % taken", Rating.WARNING),
        ("memory", {"memory_percent": 99}, "99 % taken", Rating.BAD),
        ("memory pressure", {"memory_pressure_percent": 20}, "20 % of the time stalled", Rating.WARNING),
        ("memory pressure", {"memory_pressure_percent": 70}, "70 % of the time stalled", Rating.BAD),
        ("swap", {"swap_percent": 90}, "90 % taken", Rating.WARNING),
        ("disk", {"disk_percent": 91}, "91 % full", Rating.WARNING),
        ("disk", {"disk_percent": 100}, "100 % full", Rating.BAD),
        ("disk pressure", {"disk_pressure_percent": 75}, "75 % of the time stalled", Rating.WARNING),
        ("file system", {"disk_read_only": True}, "read-only", Rating.BAD),
        ("file system", {"disk_errors": 3}, "3 errors", Rating.BAD),
        ("file system", {"disk_errors": None}, "writable", Rating.GOOD),
        ("wear", {"disk_wear_percent": 90}, "90 % of its life used", Rating.WARNING),
        ("wear", {"disk_wear_percent": 110}, "110 % of its life used", Rating.BAD),
        ("link", {"link_mbps": 100}, "100 Mbit/s", Rating.WARNING),
        ("link", {"link_mbps": 100, "link_limit_mbps": 100}, "100 Mbit/s", Rating.GOOD),
        ("link", {"link_limit_mbps": 2_500}, "1000 Mbit/s", Rating.GOOD),
        ("link", {"link_mbps": 100, "link_full_duplex": False}, "100 Mbit/s, half duplex", Rating.BAD),
        ("link errors", {"link_errors": 9, "uptime_s": 60}, "9", Rating.GOOD),
        ("link errors", {"link_errors": 5_000, "uptime_s": 86_400}, "5000", Rating.WARNING),
        ("time", {"clock_synchronised": False}, "not synchronised", Rating.WARNING),
        ("time", {"clock_synchronised": False, "uptime_s": 40}, "not synchronised yet", Rating.GOOD),
        ("uptime", {"uptime_s": 3_725}, "1 h 2 min", Rating.GOOD),
        # Just before a limit, and at it.
        ("throttling", {"throttled": 0x2}, "slowed down now", Rating.WARNING),
        ("throttling", {"throttled": 0x8}, "slowed down now", Rating.WARNING),
        ("throttling", {"throttled": 0x20000}, "was slowed down", Rating.WARNING),
        ("fan", {"fan_rpm": 0, "temperature_c": 69.9}, "off", Rating.GOOD),
        ("fan", {"fan_rpm": 0, "temperature_c": 70.0}, "not spinning", Rating.BAD),
        ("link errors", {"link_errors": 10, "uptime_s": 60}, "10", Rating.GOOD),
        ("link errors", {"link_errors": 11, "uptime_s": 60}, "11", Rating.WARNING),
        ("link errors", {"link_errors": 1_440, "uptime_s": 86_400}, "1440", Rating.GOOD),
        ("link errors", {"link_errors": 1_441, "uptime_s": 86_400}, "1441", Rating.WARNING),
        ("time", {"clock_synchronised": False, "uptime_s": 299}, "not synchronised yet", Rating.GOOD),
        ("time", {"clock_synchronised": False, "uptime_s": 300}, "not synchronised", Rating.WARNING),
        ("punctuality", {"lateness_ms": 52.4}, "52.4 ms late at worst", Rating.GOOD),
        ("punctuality", {"lateness_ms": 52.5}, "52.5 ms late at worst", Rating.WARNING),
        ("punctuality", {"lateness_ms": 104.9}, "104.9 ms late at worst", Rating.WARNING),
        ("punctuality", {"lateness_ms": 105.0}, "105 ms late at worst", Rating.BAD),
        ("uptime", {"uptime_s": 86_399}, "23 h 59 min", Rating.GOOD),
        ("uptime", {"uptime_s": 86_400}, "1 d 0 h", Rating.GOOD),
    ],
)
def test_each_reading_for_itself(name: str, feels: dict[str, Any], value: str, verdict: Rating) -> None:
    judged = reading(name, replace(WELL, **feels))
    assert (judged.value, judged.verdict) == (value, verdict)
    assert bool(judged.reason) == bool(judged.mend) == (verdict is not Rating.GOOD)


def test_an_agent_is_late_by_the_measure_of_its_lease() -> None:
    late = replace(WELL, lateness_ms=12.0)
    assert reading("punctuality", late, PRESETS["wired"].slack_ms).verdict is Rating.GOOD
    assert reading("punctuality", late, PRESETS["sprint"].slack_ms).verdict is Rating.WARNING
    assert reading("punctuality", replace(WELL, lateness_ms=110.0), PRESETS["wired"].slack_ms).verdict is Rating.BAD


def test_the_bad_ones_come_first() -> None:
    readings = judge(replace(WELL, temperature_c=81.0, fan_rpm=4_000, disk_read_only=True))
    assert worst(readings) is Rating.BAD
    assert [str(reading) for reading in troubles(readings)] == ["file system: read-only", "temperature: 81.0 °C"]


def rows():
    """Of the page's table: what is not good, by reading."""
    page = (Path(picluster.__file__).parent.parent / "docs/reference/checks.md").read_text(encoding="utf-8")
    table = page.partition("| reading |")[2].partition("\n\n")[0]
    cells = [line.split("|") for line in table.splitlines()[2:]]
    return {row[1].strip(): row[3] for row in cells}


def test_the_page_has_every_reading_in_the_same_order():
    assert list(rows()) == [reading.name for reading in judge(WELL)]


@pytest.mark.parametrize(
    "scale", [one for one in vars(thresholds).values() if isinstance(one, Scale)], ids=lambda one: one.name
)
def test_a_reading_that_grows_is_judged_by_the_levels_of_the_page(scale):
    def verdict(value):
        return scale.judge(Vitals(**{scale.field: value})).verdict

    levels = [int(level) for level in re.findall(r"(\d+) (?:°C|%)", rows()[scale.name])]
    verdicts = (Rating.GOOD, Rating.WARNING, Rating.BAD)[: len(levels) + 1]
    assert [verdict(level - 1) for level in levels] == [*verdicts[:-1]]
    assert [verdict(level) for level in levels] == [*verdicts[1:]]
    assert verdict(10_000) is verdicts[-1]


def test_traffic_is_told_and_never_bad() -> None:
    assert str(reading("traffic", WELL)) == "traffic: 12 kB/s in, 1,234 kB/s out"
    assert reading("traffic", Vitals()).verdict is Rating.UNKNOWN


@pytest.mark.parametrize(
    ("name", "vitals", "value"),
    [
        ("clock speed", Vitals(clock_mhz=600), "600 MHz"),
        ("clock speed", Vitals(clock_mhz=600, clock_limit_mhz=2_400), "600 of 2400 MHz"),
        ("fan", Vitals(fan_rpm=0), "off"),
        ("file system", Vitals(disk_errors=0), "no errors"),
        ("file system", Vitals(disk_read_only=False), "writable"),
    ],
)
def test_a_reading_says_only_what_was_measured(name, vitals, value):
    assert (reading(name, vitals).value, reading(name, vitals).verdict) == (value, Rating.GOOD)


@pytest.mark.parametrize("vitals", [Vitals(received_bytes_per_s=5), Vitals(sent_bytes_per_s=5)])
def test_traffic_in_one_direction_is_unknown(vitals):
    assert reading("traffic", vitals).verdict is Rating.UNKNOWN
