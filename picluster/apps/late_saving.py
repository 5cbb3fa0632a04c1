"""Programs that hold confirmed changes in memory for long. `keep` covers only what is in their files.

The defaults are those of mosquitto.conf(5), of redis.conf, which its forks have inherited, and of Dragonfly's flags.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass

from picluster.inventory.survival import program_of

IN_TIME_S = 60
MOSQUITTO_FILE = "/mosquitto/config/mosquitto.conf"
REDIS_IMAGES = ("redis", "redis-stack", "redis-stack-server", "valkey", "redict", "keydb")
FLAG_VARIABLES = ("_ARGS", "_EXTRA_FLAGS")
"""The endings of the variables from which the images of Redis and its forks take options."""


@dataclass(frozen=True, slots=True)
class Program:
    image: str
    command: Sequence[str]
    environment: Mapping[str, str]
    read_file: Callable[[str], str]
    """Returns the text at a path in the container, or nothing if that is unknown."""


def describe_late_saving(program: Program) -> str:
    """Return what the program would lose, and the setting that cures it. It is empty if no such loss is known."""
    name = program_of(program.image)
    if name in ("eclipse-mosquitto", "mosquitto"):
        return _describe_mosquitto(program)
    if name in REDIS_IMAGES and "bitnami" not in program.image:  # those images log each change by default
        return _describe_redis(program)
    if name == "dragonfly" and "snapshot_cron" not in " ".join([*program.command, *program.environment]):
        return 'saves only when it stops. Unless it is a cache, add to its command: --snapshot_cron "* * * * *"'
    return ""


def _describe_mosquitto(program: Program) -> str:
    settings = {key: "".join(values[:1]) for key, *values in _read_settings(program, MOSQUITTO_FILE)}
    interval = settings.get("autosave_interval", "")
    longest = 1 if settings.get("autosave_on_changes") == "true" else IN_TIME_S
    missing = []
    if settings.get("persistence") != "true":
        missing += ["persistence true", "persistence_location /mosquitto/data/"]
    if not (interval.isdecimal() and 0 < int(interval) <= longest):
        missing.append(f"autosave_interval {min(15, longest)}")
    if not missing:
        return ""
    habit = "saves retained and queued messages rarely, by default every 30 min"
    if "persistence true" in missing:
        habit = "by default does not save retained and queued messages"
    return f"{habit}. Its mosquitto.conf needs: {', '.join(missing)}"


def _describe_redis(program: Program) -> str:
    """The cure is not `appendonly yes`: a server that is restarted with it ignores the data in its dump.rdb."""
    variables = program.environment.items()
    line = " ".join(["", *program.command, *(value for name, value in variables if name.endswith(FLAG_VARIABLES))])
    flags = [words for flag in line.split(" --")[1:] if (words := _split(flag))]
    has_log = False
    is_chosen = False
    for key, *values in (*_read_settings(program), *flags):
        if key == "appendonly":
            has_log = values[:1] == ["yes"]
        elif key == "save":
            numbers = [int(value) for value in values if value.isdecimal()]
            points = zip(numbers[::2], numbers[1::2], strict=False)
            is_cache = not values
            is_chosen |= is_cache or any(seconds <= IN_TIME_S and changes <= 1 for seconds, changes in points)
    if has_log or is_chosen:
        return ""
    place = "REDIS_ARGS" if program_of(program.image).startswith("redis-stack") else "its command"
    return f"saves rarely, by default after up to an hour. Unless it is a cache, add to {place}: --save {IN_TIME_S} 1"


def _read_settings(program: Program, usual_file: str = "") -> list[list[str]]:
    """Return the words of each line in the file that the command names."""
    paths = re.findall(r"/[^\s'\"]+\.conf\b", " ".join(program.command))
    path = paths[-1] if paths else usual_file
    lines = program.read_file(path).splitlines() if path else []
    return [words for words in map(_split, lines) if words]


def _split(line: str) -> list[str]:
    return re.findall(r"[^\s'\"]+", line.lower())
