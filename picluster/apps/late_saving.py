"""Programs that hold confirmed changes in memory for long. `keep` covers only what is in their files.

The defaults are those of mosquitto.conf(5), of redis.conf, which its forks have inherited, and of Dragonfly's flags.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping, Sequence

from picluster.core.frozen import frozen_dataclass
from picluster.inventory.images.known_images import find_known_image, program_of

LONGEST_SAVE_INTERVAL_S = 60
"""A program that saves at least this often gets no warning."""
MOSQUITTO_FILE = "/mosquitto/config/mosquitto.conf"
FLAG_VARIABLES = ("_ARGS", "_EXTRA_FLAGS")
"""The endings of the variables from which the images of Redis and its forks take options."""


@frozen_dataclass
class ProgramSettings:
    """The image and the settings of a container, which tell how often its program saves."""

    image: str
    command: Sequence[str]
    environment: Mapping[str, str]
    read_file: Callable[[str], str]
    """A function that returns the text at a path in the container, or an empty string if the text is unknown."""


def describe_late_saving(program: ProgramSettings) -> str:
    """Describe how rarely the program saves its data and which setting fixes that; or return "" if no such risk is
    known."""
    name = find_known_image(program.image).section or program_of(program.image)
    if name == "mosquitto":
        return _describe_mosquitto_saving(program)
    if name == "redis" and "bitnami" not in program.image:  # those images log each change by default
        return _describe_redis_saving(program)
    if name == "dragonfly" and "snapshot_cron" not in " ".join([*program.command, *program.environment]):
        return 'saves only when it stops. Unless it is a cache, add to its command: --snapshot_cron "* * * * *"'
    return ""


def _describe_mosquitto_saving(program: ProgramSettings) -> str:
    """Return a warning with the settings that Mosquitto needs to save its messages in time, or "" if it has them."""
    settings = {key: "".join(values[:1]) for key, *values in _read_config_file(program, MOSQUITTO_FILE)}
    interval = settings.get("autosave_interval", "")
    longest_interval = 1 if settings.get("autosave_on_changes") == "true" else LONGEST_SAVE_INTERVAL_S
    missing_settings = []
    if settings.get("persistence") != "true":
        missing_settings += ["persistence true", "persistence_location /mosquitto/data/"]
    if not (interval.isdecimal() and 0 < int(interval) <= longest_interval):
        missing_settings.append(f"autosave_interval {min(15, longest_interval)}")
    if not missing_settings:
        return ""
    problem = "saves retained and queued messages infrequently (every 30 min by default)"
    if "persistence true" in missing_settings:
        problem = "by default does not save retained and queued messages"
    return f"{problem}. Its mosquitto.conf needs: {', '.join(missing_settings)}"


def _describe_redis_saving(program: ProgramSettings) -> str:
    """Return a warning if Redis or a fork saves too rarely, or "" if it saves in time or is set up as a cache.

    The fix is not `appendonly yes`: a server that is restarted with it ignores the data in its dump.rdb.
    """
    variables = program.environment.items()
    command_line = " ".join(["", *program.command, *(value for name, value in variables if name.endswith(FLAG_VARIABLES))])
    flags = [fields for flag in command_line.split(" --")[1:] if (fields := _split_fields(flag))]
    has_append_log = False
    has_suitable_save_option = False
    for key, *values in (*_read_config_file(program), *flags):
        if key == "appendonly":
            has_append_log = values[:1] == ["yes"]
        elif key == "save":
            numbers = [int(value) for value in values if value.isdecimal()]
            save_points = zip(numbers[::2], numbers[1::2], strict=False)
            is_cache = not values
            has_suitable_save_option |= is_cache or any(
                seconds <= LONGEST_SAVE_INTERVAL_S and changes <= 1 for seconds, changes in save_points
            )
    if has_append_log or has_suitable_save_option:
        return ""
    place = "REDIS_ARGS" if program_of(program.image).startswith("redis-stack") else "its command"
    option = f"--save {LONGEST_SAVE_INTERVAL_S} 1"
    return f"saves infrequently (up to an hour apart by default). Unless it is a cache, add to {place}: {option}"


def _read_config_file(program: ProgramSettings, default_file: str = "") -> list[list[str]]:
    """Return the fields of each line of the .conf file that the program's command names, or else of `default_file`."""
    paths = re.findall(r"/[^\s'\"]+\.conf\b", " ".join(program.command))
    path = paths[-1] if paths else default_file
    lines = program.read_file(path).splitlines() if path else []
    return [fields for fields in map(_split_fields, lines) if fields]


def _split_fields(line: str) -> list[str]:
    """Split a line of settings into lower-case fields, dropping blanks and quotes."""
    return re.findall(r"[^\s'\"]+", line.lower())
