"""Countries and time zones that do not exist are refused with the one that was meant."""

from __future__ import annotations

from pathlib import Path

import pytest

from picluster.cli.main import main
from picluster.core.system.time_zones import time_zones
from picluster.inventory import load
from picluster.inventory.regions import validate_regions

ZONES = ("Europe/Berlin", "Europe/London", "America/New_York", "America/Argentina/Buenos_Aires", "Asia/Tokyo", "UTC")


def inventory(line: str) -> str:
    return f'[cluster]\nname = "home"\n[system]\n{line}\n[nodes.pi1]\n'


@pytest.mark.parametrize(
    ("line", "fix"),
    [
        ('wifi_country = "UK"', 'The United Kingdom is "GB"'),
        ('wifi_country = "XX"', 'Use an ISO 3166 code, such as "DE" or "GB"'),
        ('time_zone = "Europe/Munich"', 'Use "Europe/Berlin"'),
        ('time_zone = "America/Buenos_Aires"', 'Use "America/Argentina/Buenos_Aires"'),
        ('time_zone = "Europe/Londn"', 'Use "Europe/London"'),
        ('time_zone = "Mars/Crater"', "`timedatectl list-timezones` lists them all"),
    ],
)
def test_what_does_not_exist_is_refused_with_what_was_meant(line: str, fix: str) -> None:
    text = inventory(line)
    [mistake] = validate_regions(text, "home.toml", ZONES)
    assert (mistake.line, mistake.fix) == (4, fix)
    assert load(text, "home.toml").nodes, "an agent that lives by it goes on"


@pytest.mark.parametrize("line", ['wifi_country = "GB"', 'time_zone = "Asia/Tokyo"', ""])
def test_what_exists_is_taken(line: str) -> None:
    assert validate_regions(inventory(line), "home.toml", ZONES) == []


def test_without_a_database_no_zone_is_doubted() -> None:
    assert validate_regions(inventory('time_zone = "Europe/Munich"'), "home.toml", ()) == []


def test_check_refuses_them(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    path = tmp_path / "home.toml"
    path.write_text(inventory('wifi_country = "UK"'))
    assert main(["check", str(path)]) == 2
    assert (
        f'{path}:4: system.wifi_country: "UK" is not a country code. The United Kingdom is "GB".' in capsys.readouterr().err
    )


def test_this_machine_knows_its_zones() -> None:
    assert not time_zones() or "Europe/Berlin" in time_zones()


def test_a_serial_number_is_taken_with_0x() -> None:
    text = inventory("").replace("[nodes.pi1]", '[nodes.pi1]\nserial = "0x10000000ABCDEF01"')
    assert load(text, "home.toml").nodes[0].serial == "10000000abcdef01"
