"""Turns raw readings into verdicts: those with thresholds are judged by a `Scale`, the others by the functions here.

Verdicts do not affect failover. A board with bad readings keeps its addresses as long as it renews them.
"""

from __future__ import annotations

from picluster.core.model.timing import Timing
from picluster.core.model.vitals import Vitals
from picluster.core.vitals import thresholds
from picluster.core.vitals.thresholds import Rating, Reading, worst

SINCE_START = 16
"""The shift of the bits for "since the board started" (Raspberry Pi's documentation of `vcgencmd`)."""
UNDER_VOLTAGE = 0x1
CAPPED = 0x2
THROTTLED = 0x4
SOFT_LIMIT = 0x8
SLOWED = CAPPED | THROTTLED | SOFT_LIMIT
SETTLING_S = 300
"""How long after its start a board may be without a time server."""
FAN_NEEDED_C = 70
"""A Pi 5 starts its fan at 50 °C and has it at full speed at 75 (its device tree overlays, fan_temp0 to fan_temp3)."""
ESSENTIAL = ("temperature", "voltage")
"""The readings that every Pi should have. If one is unknown, that is said."""


def judge(vitals: Vitals | None, slack_ms: float = Timing().slack_ms) -> tuple[Reading, ...]:
    """Judge all sensor values of a board, and return the readings in the order in which they are shown, or none without
    measurements. `slack_ms` is by how much the agent may be late before a lease is lost (`Timing.slack_ms`)."""
    if vitals is None:
        return ()
    return (
        thresholds.TEMPERATURE.judge(vitals),
        _judge_voltage(vitals),
        _judge_throttling(vitals),
        _report_clock_speed(vitals),
        _judge_fan(vitals),
        _report_power_supply(vitals),
        thresholds.LOAD.judge(vitals),
        thresholds.PROCESSOR_PRESSURE.judge(vitals),
        thresholds.MEMORY.judge(vitals),
        thresholds.MEMORY_PRESSURE.judge(vitals),
        thresholds.SWAP.judge(vitals),
        thresholds.DISK.judge(vitals),
        thresholds.DISK_PRESSURE.judge(vitals),
        _judge_file_system(vitals),
        thresholds.WEAR.judge(vitals),
        _judge_link(vitals),
        _judge_link_errors(vitals),
        _report_traffic(vitals),
        _judge_time_sync(vitals),
        _judge_punctuality(vitals, slack_ms),
        _report_uptime(vitals),
    )


def is_unhealthy(vitals: Vitals | None) -> bool:
    """Tell whether any of the board's sensor readings is bad."""
    return worst(judge(vitals)) is Rating.BAD


def _make_unknown_reading(name: str) -> Reading:
    return Reading(name, "unknown", Rating.UNKNOWN)


def _judge_voltage(vitals: Vitals) -> Reading:
    """Judge the supply voltage: bad if it is too low now, and a warning if it has been since the boot."""
    bits = vitals.throttled
    if bits is None:
        return _make_unknown_reading("voltage")
    fix = "use the board's own power supply and a short, thick cable; connect USB disks to a powered hub"
    if bits & UNDER_VOLTAGE:
        return Reading("voltage", "too low now", Rating.BAD, "below 4.63 V a Pi may crash or damage its card", fix)
    if bits & UNDER_VOLTAGE << SINCE_START:
        return Reading("voltage", "was too low", Rating.WARNING, "it dropped too low at some point since boot", fix)
    return Reading("voltage", "enough")


def _judge_throttling(vitals: Vitals) -> Reading:
    """Return a reading that warns if the firmware slows the processor down, or has done so since the boot."""
    bits = vitals.throttled
    if bits is None:
        return _make_unknown_reading("throttling")
    fix = "check its temperature and its voltage: one of them is the cause"
    if bits & SLOWED:
        return Reading("throttling", "slowed down now", Rating.WARNING, "the firmware is throttling the CPU", fix)
    # A 3B+ reaches its soft limit from 60 °C on in normal operation, so that is not reported afterwards.
    if bits & (CAPPED | THROTTLED) << SINCE_START:
        return Reading("throttling", "was slowed down", Rating.WARNING, "the firmware has throttled it since boot", fix)
    return Reading("throttling", "none")


def _report_clock_speed(vitals: Vitals) -> Reading:
    """Return the processor's present and highest speed as a reading, which is never bad."""
    if vitals.clock_mhz is None:
        return _make_unknown_reading("clock speed")
    limit = "" if vitals.clock_limit_mhz is None else f" of {vitals.clock_limit_mhz}"
    return Reading("clock speed", f"{vitals.clock_mhz}{limit} MHz")


def _judge_fan(vitals: Vitals) -> Reading:
    """Return the fan's speed as a reading, which is bad if the fan stands still on a hot board."""
    if vitals.fan_rpm is None:
        return _make_unknown_reading("fan")
    if vitals.fan_rpm == 0 and (vitals.temperature_c or 0) >= FAN_NEEDED_C:
        reason = f"it should have started long before {FAN_NEEDED_C} °C"
        return Reading("fan", "not spinning", Rating.BAD, reason, "check that it is plugged in and spins freely")
    return Reading("fan", f"{vitals.fan_rpm} rpm" if vitals.fan_rpm else "off")


def _report_power_supply(vitals: Vitals) -> Reading:
    """Return the current that the power supply promises as a reading.

    It is never bad by itself: a board that is powered through its pins cannot know its supply. Its voltage shows a problem.
    """
    return (
        _make_unknown_reading("supply")
        if vitals.supply_ma is None
        else Reading("supply", f"{vitals.supply_ma / 1_000:g} A promised")
    )


def _judge_file_system(vitals: Vitals) -> Reading:
    """Judge the root file system, which is bad if it is read-only or has errors."""
    if vitals.disk_read_only:
        fix = "back up its data, then flash a new card: picluster image flash, picluster node replace"
        reason = "Linux has stopped writing to it, as it does after errors"
        return Reading("file system", "read-only", Rating.BAD, reason, fix)
    if vitals.disk_errors:
        reason = "the card or disk has lost or corrupted data"
        fix = "check it at the next boot (fsck.mode=force in cmdline.txt), and replace the card if new errors appear"
        return Reading("file system", f"{vitals.disk_errors} errors", Rating.BAD, reason, fix)
    if vitals.disk_read_only is None and vitals.disk_errors is None:
        return _make_unknown_reading("file system")
    return Reading("file system", "no errors" if vitals.disk_errors == 0 else "writable")


def _judge_link(vitals: Vitals) -> Reading:
    """Judge the network link: bad at half duplex, and a warning if it is slower than the interface allows."""
    speed_mbps = vitals.link_mbps
    limit_mbps = vitals.link_limit_mbps
    if speed_mbps is None:
        return _make_unknown_reading("link")
    text = f"{speed_mbps} Mbit/s" + (", half duplex" if vitals.link_full_duplex is False else "")
    if vitals.link_full_duplex is False:
        reason = "if the two ends disagree on duplex, frames are lost whenever both send"
        return Reading("link", text, Rating.BAD, reason, "set the switch's port to auto-negotiate; try another cable")
    if limit_mbps is not None and speed_mbps < min(limit_mbps, 1_000):
        reason = f"this interface supports {limit_mbps} Mbit/s"
        return Reading("link", text, Rating.WARNING, reason, "try another cable, then another switch port")
    return Reading("link", text)


def _judge_link_errors(vitals: Vitals) -> Reading:
    """Return the count of faulty frames as a reading, which warns of more than one a minute since the boot."""
    errors = vitals.link_errors
    if errors is None:
        return _make_unknown_reading("link errors")
    # A lost frame now and then is normal; a bad cable loses some every second.
    if vitals.uptime_s is not None and errors > max(10, vitals.uptime_s / 60):
        reason = "more than one frame a minute has been lost since boot"
        return Reading("link errors", str(errors), Rating.WARNING, reason, "try another cable, then another port")
    return Reading("link errors", str(errors))


def _report_traffic(vitals: Vitals) -> Reading:
    """Return the network traffic as a reading. It is never bad by itself: how much is normal depends on the board's
    work."""
    received = vitals.received_bytes_per_s
    sent = vitals.sent_bytes_per_s
    if received is None or sent is None:
        return _make_unknown_reading("traffic")
    return Reading("traffic", f"{_format_kilobytes_per_second(received)} in, {_format_kilobytes_per_second(sent)} out")


def _format_kilobytes_per_second(bytes_per_s: int) -> str:
    return f"{bytes_per_s / 1_000:,.0f} kB/s"


def _judge_time_sync(vitals: Vitals) -> Reading:
    """Return a reading that warns if the clock is not synchronised, except in the first minutes after the boot."""
    if vitals.clock_synchronised is None:
        return _make_unknown_reading("time")
    if vitals.clock_synchronised:
        return Reading("time", "synchronised")
    if vitals.uptime_s is not None and vitals.uptime_s < SETTLING_S:
        return Reading("time", "not synchronised yet")
    reason = "leases do not need it, but certificates, logs and backups do"
    return Reading(
        "time", "not synchronised", Rating.WARNING, reason, "see which server it uses: timedatectl timesync-status"
    )


def _judge_punctuality(vitals: Vitals, slack_ms: float) -> Reading:
    """Judge how late the agent's loop has woken up: a warning from half of `slack_ms`, and bad from all of it."""
    lateness_ms = vitals.lateness_ms
    if lateness_ms is None:
        return _make_unknown_reading("punctuality")
    text = f"{lateness_ms:g} ms late at worst"
    fix = "see what delays the agent: `picluster docs provisioning`, Process priority; or use a longer lease: picluster tune"
    if lateness_ms >= slack_ms:
        return Reading("punctuality", text, Rating.BAD, f"a lease is lost after {slack_ms:g} ms", fix)
    if lateness_ms >= slack_ms / 2:
        return Reading("punctuality", text, Rating.WARNING, f"a lease is lost after {slack_ms:g} ms", fix)
    return Reading("punctuality", text)


def _report_uptime(vitals: Vitals) -> Reading:
    """Return the time since the boot as a reading, which is never bad."""
    if vitals.uptime_s is None:
        return _make_unknown_reading("uptime")
    days, seconds = divmod(vitals.uptime_s, 86_400)
    hours = seconds // 3_600
    minutes = seconds % 3_600 // 60
    return Reading("uptime", f"{days} d {hours} h" if days else f"{hours} h {minutes} min")
