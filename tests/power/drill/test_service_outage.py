"""How long a service was away, from what was asked of its address and of itself."""

import pytest

from picluster.core.model.probe import Probe
from picluster.core.model.services import Check, CheckKind, Run, Service
from picluster.errors import ProvisionError
from picluster.power.drill.service_outage import ServiceOutage, parts_of, port_of, start_ms

MS = 1_000_000


def service(check):
    return Service("home", "home.service", Run.ONCE, "home", check=check)


@pytest.mark.parametrize(
    ("kind", "target", "port"),
    [
        (CheckKind.TCP, "5432", 5_432),
        (CheckKind.DNS, "router.lan", 53),
        (CheckKind.HTTP, "http://localhost:8123/", 8_123),
        (CheckKind.HTTP, "http://localhost/", 80),
        (CheckKind.HTTP, "https://localhost/", 443),
    ],
)
def test_its_check_tells_where_it_answers(kind, target, port):
    assert port_of(service(Check(kind, (target,)))) == port


@pytest.mark.parametrize("check", [None, Check(CheckKind.COMMAND, ("/bin/true",))])
def test_where_nothing_tells_the_inventory_is_to_be_mended(check):
    with pytest.raises(ProvisionError, match="check by tcp"):
        port_of(service(check))


def probes(dark_from_ms, dark_until_ms, every_ms=10, end_ms=10_000):
    """Everybody is answered after a millisecond, but for those who ask in the dark."""
    times = range(0, end_ms, every_ms)
    return [Probe(at * MS, None if dark_from_ms <= at < dark_until_ms else (at + 1) * MS) for at in times]


def test_the_parts_make_the_whole():
    away = parts_of(probes(1_000, 4_600), probes(1_000, 5_200), 1_000 * MS, started_ms=400.0)
    assert away.away_ms == pytest.approx(4_201)
    assert away.waiting_ms == pytest.approx(3_601)
    assert away.starting_ms == 400
    assert away.waiting_ms + away.starting_ms + away.answering_ms == pytest.approx(away.away_ms)


def test_a_service_that_runs_everywhere_starts_nowhere():
    away = parts_of(probes(1_000, 1_140), probes(1_000, 1_140), 1_000 * MS, started_ms=None)
    assert away.starting_ms is None
    assert away.answering_ms == pytest.approx(0, abs=10)


def test_what_was_never_away_or_never_came_back():
    assert parts_of(probes(0, 0), probes(0, 0), 0, None) == ServiceOutage(0.0)
    assert parts_of(probes(1_000, 2_000), probes(1_000, 99_999), 1_000 * MS, None) == ServiceOutage(None)


class Shell:
    def __init__(self, *lines, code=0):
        self.lines, self.code, self.asked = lines, code, []

    def run(self, command, tell, **_how):
        self.asked.append(command)
        for line in self.lines:
            tell(line)
        return self.code


def test_systemd_says_how_long_a_start_took():
    shell = Shell("InactiveExitTimestampMonotonic=5000000", "ActiveEnterTimestampMonotonic=5250000")
    assert start_ms(shell, service(None)) == 250
    assert shell.asked[0].endswith(" home.service")


@pytest.mark.parametrize("shell", [Shell(code=1), Shell("ActiveEnterTimestampMonotonic="), Shell("x")])
def test_where_it_does_not_nobody_knows(shell):
    assert start_ms(shell, service(None)) is None
