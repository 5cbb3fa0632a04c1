"""Checks of sensor readings: supply, heat, card, memory, link, clock, the agent's punctuality.

`picluster.core.vitals` judges the readings; a check combines those that have one cause. Readings without a sensor are left
out, except for a Pi's temperature and voltage. A board without any readings gets one finding, from `check_sensors`.
"""

from __future__ import annotations

from collections.abc import Iterator

from picluster.core.conditions.boards import find_heavy_apps
from picluster.core.model.timing import Timing
from picluster.core.vitals import Rating, Reading, judge, troubles
from picluster.core.vitals.card_usage import describe_card_usage
from picluster.core.vitals.thresholds import DISK, TEMPERATURE
from picluster.core.vitals.verdicts import ESSENTIAL
from picluster.monitoring.doctor.evidence import Evidence, ExaminedNode
from picluster.monitoring.doctor.findings import CheckFunction, Finding, for_each_node, good, unknown, warning


def make_readings_check(*names: str) -> CheckFunction:
    """Return a check that judges the sensor readings with these names on each node. It yields a finding for each reading
    that is not good, or else a single good one; nothing if none of them is known or essential."""

    def check_node(examined: ExaminedNode, evidence: Evidence) -> Iterator[Finding]:
        """Yield a finding for each bad reading of the node, or one good finding if all are fine."""
        readings = [reading for reading in _judge_readings(examined, evidence) if reading.name in names]
        available_readings = [reading for reading in readings if reading.verdict is not Rating.UNKNOWN]
        expected = ESSENTIAL if examined.sensed and examined.facts.model.startswith("Raspberry Pi") else ()
        missing = [reading for reading in readings if reading.name in expected and reading.verdict is Rating.UNKNOWN]
        yield from (unknown(f"{reading}; the board does not report it") for reading in missing)
        bad_readings = troubles(available_readings)
        yield from (_reading_to_finding(reading, examined) for reading in bad_readings)
        if available_readings and not bad_readings and not missing:
            yield good("; ".join(map(str, available_readings)))

    return for_each_node(check_node)


@for_each_node
def check_sensors(examined: ExaminedNode, evidence: Evidence) -> Iterator[Finding]:
    if not examined.sensed:
        yield unknown(
            "the companion is not reading them, so heat, voltage and memory could not be checked",
            command=evidence.build_up_command(),
        )
    else:
        yield good("are being read")


@for_each_node
def check_companion(examined: ExaminedNode, _evidence: Evidence) -> Iterator[Finding]:
    """Check that no part of the node's companion has failed, such as its LEDs, its button or a sensor."""
    if examined.own_view is None:
        return
    failures = examined.own_view.failed_parts
    if examined.sensed and not failures:
        yield good("reports no failure")
    fix = "The companion tries again every 30 s. For details, run on the node: journalctl -u picluster-companion"
    yield from (warning(str(failure), fix) for failure in failures)


def _judge_readings(examined: ExaminedNode, evidence: Evidence) -> tuple[Reading, ...]:
    timing = evidence.inventory.configuration.timing if evidence.inventory is not None else Timing()
    return judge(examined.vitals, timing.slack_ms)


def _reading_to_finding(reading: Reading, examined: ExaminedNode) -> Finding:
    """Return the finding for a bad reading. The advice for a full disk names what takes the most space, and that for a busy
    board the app that uses most of it."""
    if examined.snapshot and examined.own_view:
        for app in find_heavy_apps(examined.snapshot, examined.own_view.name, [reading.name]):
            seen = f"{reading}; {reading.reason}; {app.name} uses {app.amount}"
            limit = f"if that is too much for {app.name}, see its log, limit it, or move it to another Pi"
            return Finding(reading.verdict, seen, f"{reading.mend}; {limit}" if reading.name == TEMPERATURE.name else limit)
    users = describe_card_usage(examined.signs.card_users, examined.node) if reading.name == DISK.name else ""
    return Finding(reading.verdict, f"{reading}; {reading.reason}", users or reading.mend)
