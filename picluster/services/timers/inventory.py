"""Reads the sections `[apps.NAME.timers.NAME]`. They are no part of the app's version, so an edit restarts no container."""

from __future__ import annotations

import zoneinfo
from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress

from picluster.core.timed_commands import TIMEOUT_S, TimedCommand
from picluster.inventory.service_spec import ServiceSpec
from picluster.inventory.system import TIME_ZONE
from picluster.inventory.value_reader import Table, quote_value, suggest_option
from picluster.services.containers.inventory import is_argument
from picluster.services.timers.schedule import parse_schedule

SCHEDULE_EXAMPLE = '"30 3 * * *"'
SHELL_OPERATORS = (">", ">>", "<", "|", "||", "&&", ";", "2>", "2>&1")
LONGEST_TIMEOUT_S = 7 * 86_400


def read_timers(
    app: Table, parts: Mapping[str, ServiceSpec], system_zone: str, stopped: Collection[str]
) -> tuple[TimedCommand, ...]:
    """Read an app's scheduled commands. `parts` has the app's services by their names in the Compose file.

    The commands of `stopped` services are left out.
    """
    all_sections = app.named_sections("timers", "cron").items()
    sections = {name: one for name, one in all_sections if not stopped or one.read_string("service", '"web"') not in stopped}
    timers = tuple(
        TimedCommand(
            app.path[-1],
            name,
            _read_service(section, parts),
            _read_schedule(section),
            section.read_strings("command", '["php", "cron.php"]', is_argument),
            section.read_string("user", '"www-data"') or "",
            _read_workdir(section),
            tuple(map("=".join, section.read_string_table("environment", '{ VERBOSE = "1" }').items())),
            _read_time_zone(section),
            section.read_integer("timeout_s", 1, LONGEST_TIMEOUT_S, TIMEOUT_S),
        )
        for name, section in sections.items()
    )
    for timer, section in zip(timers, sections.values(), strict=True):
        _warn_of_shell_syntax(section, timer.command)
        _warn_of_skipped_time(section, timer.schedule, timer.time_zone or system_zone)
    return timers


def _warn_of_shell_syntax(section: Table, command: Sequence[str]) -> None:
    if len(command) == 1 and " " in command[0].strip():
        problem = f"there is no program named {quote_value(command[0])}"
    elif (operators := [word for word in command if word in SHELL_OPERATORS]) and command[0] != "find":
        problem = f"it is not run in a shell, so the program gets {operators[0]} as an argument"
    else:
        return
    section.warn("command", problem, f'Write ["sh", "-c", {quote_value(" ".join(command))}]')


def _warn_of_skipped_time(section: Table, schedule: str, zone: str) -> None:
    with suppress(ValueError, OSError, zoneinfo.ZoneInfoNotFoundError):  # these are mistakes of their own keys
        if zone and (moment := parse_schedule(schedule).find_skipped_run(zoneinfo.ZoneInfo(zone))):
            problem = f"daylight saving time skips {moment:%H:%M} in {zone}, so one run a year is missed"
            section.warn("schedule", problem, "Choose another hour")


def _read_service(section: Table, parts: Mapping[str, ServiceSpec]) -> str:
    """Return the name of the service in whose container the command runs, by default the app's only one.

    For an unknown service, a mistake is recorded and the name is empty. `parts` has the app's services by their names in the
    Compose file; the result is the name in the cluster. Naming a oneshot container is a mistake too.
    """
    first_part = next(iter(parts), "")
    part = section.read_string("service", quote_value(first_part), required=len(parts) > 1) or first_part
    if part not in parts:
        section.add("service", f"the Compose file has no service {quote_value(part)}", suggest_option(part, tuple(parts)))
        return ""
    container = parts[part].container
    if container and container.oneshot and "service" in section:
        section.add("service", f"{part} is one-shot, so commands cannot run in it", "Use a service that keeps running")
    return parts[part].name


def _read_schedule(section: Table) -> str:
    """Return the text of the key `schedule`, and record a mistake if it is missing or no valid cron schedule."""
    text = section.read_string("schedule", SCHEDULE_EXAMPLE, required=True)
    if text is None:
        return ""
    try:
        parse_schedule(text)
    except ValueError as error:
        section.add("schedule", str(error), f"Use crontab syntax, such as {SCHEDULE_EXAMPLE} for 03:30 each day")
    return text


def _read_workdir(section: Table) -> str:
    """Return the key `workdir` or an empty string, and record a mistake if it is no absolute path."""
    folder = section.read_string("workdir", '"/var/www/html"') or ""
    if folder and not folder.startswith("/"):
        section.add("workdir", f"{quote_value(folder)} is not an absolute path", 'Use a path such as "/var/www/html"')
    return folder


def _read_time_zone(section: Table) -> str:
    """Return the key `time_zone` or an empty string, and record a mistake if it names no time zone."""
    zone = section.read_string("time_zone", '"Europe/Berlin"') or ""
    if zone and not (TIME_ZONE.fullmatch(zone) and _may_be_time_zone(zone)):
        section.add("time_zone", f"{quote_value(zone)} is not a time zone", 'Use a name such as "Europe/Berlin"')
    return zone


def _may_be_time_zone(zone: str) -> bool:
    """Tell whether the time zone exists. A computer without the database of time zones accepts any."""
    try:
        zoneinfo.ZoneInfo(zone)
    except (zoneinfo.ZoneInfoNotFoundError, OSError, ValueError):
        return not zoneinfo.available_timezones()
    return True
