"""Looks images up in `known_images.toml`, which explains the fields, and finds programs that hold confirmed changes in
memory for long. `keep` covers only what is in their files.
"""

from __future__ import annotations

import enum
import math
import re
import tomllib
from collections.abc import Callable, Mapping, Sequence
from functools import cache
from pathlib import Path

from picluster.core.frozen import frozen_dataclass
from picluster.core.model.containers import is_within
from picluster.core.model.services import Service

LONGEST_SAVE_INTERVAL_S = 60
"""A program that saves at least this often gets no warning."""
MOSQUITTO_FILE = "/mosquitto/config/mosquitto.conf"
MOSQUITTO_INTERVAL_S = 1_800
MESSAGES = "retained and queued messages"
REDIS_INTERVAL_S = 3_600
KEYS = "changed keys"
FLAG_VARIABLES = ("_ARGS", "_EXTRA_FLAGS")
"""The endings of the variables from which the images of Redis and its forks take options."""
UNIT_FILES = {
    "mosquitto.service": ("mosquitto", "/etc/mosquitto", "persistence true"),
    "redis-server.service": ("redis", "/etc/redis", ""),
    "valkey-server.service": ("valkey", "/etc/valkey", ""),
}
"""The units of Debian's packages, each with its program, the folder of its settings, and what Debian sets there."""


class ImageRole(enum.Enum):
    APP = "app"
    DATABASE = "database"
    STORE = "store"
    """A cache or a broker. Like a database, it has no web pages."""
    PROXY = "proxy"
    WEB_SERVER = "web-server"
    """It may be a proxy, or serve an app's own files."""
    DOCKER_TOOL = "docker-tool"
    SOCKET_PROXY = "socket-proxy"
    COMPANION = "companion"
    """It serves a tool for Docker."""


@frozen_dataclass
class KnownImage:
    """A section of the file. The defaults stand for an image that it does not have."""

    section: str = ""
    source: str = ""
    names: Sequence[str] = ()
    role: ImageRole = ImageRole.APP
    instead: str = ""
    note: str = ""
    port: int = 0
    start_s: int = 0
    watch_s: int = 0
    starting_page: Mapping[str, str] | None = None
    setup_port: int = 0
    free_mb: int = 0
    unsaved: str = ""
    save_s: int = 0
    disposable: Sequence[str] = ()
    two_part_majors_below: float = 1
    one_major_at_a_time: bool = False
    last_for_a_pi_4: Sequence[int] = ()
    needs_same_word_size: bool = False

    @property
    def may_be_proxy(self) -> bool:
        return self.role in (ImageRole.PROXY, ImageRole.WEB_SERVER)


def program_of(image: str) -> str:
    """Return the name of an image without registry, owner and version, such as `postgres`."""
    return image.partition("@")[0].rpartition("/")[2].partition(":")[0]


@cache
def read_known_images() -> Mapping[str, KnownImage]:
    """Return the sections by each of their `names`."""
    known: dict[str, KnownImage] = {}
    for section, keys in tomllib.loads(Path(__file__).with_suffix(".toml").read_text(encoding="utf-8")).items():
        image = KnownImage(section, **{"names": [section], **keys, "role": ImageRole(keys.get("role", "app"))})
        known |= dict.fromkeys(image.names, image)
    return known


def find_known_image(image: str) -> KnownImage:
    """Return the section of an image, which may be named with or without its registry and tag."""
    known = read_known_images()
    owner = image.partition("@")[0].rpartition("/")[0].rpartition("/")[2]
    names = (f"{owner}/{program_of(image)}", program_of(image), f"*-{program_of(image).rpartition('-')[2]}", f"{owner}/")
    return next((known[name] for name in names if name in known), KnownImage())


def find_related_image(image: str) -> KnownImage:
    """Return the section of the image, or else of one that it seems to be built on, as `timescaledb-ha` is.

    This is for questions in which a wrong yes only makes picluster more careful.
    """
    related = (known for name, known in read_known_images().items() if program_of(image).startswith(name))
    exact = find_known_image(image)
    return exact if exact.section else next(related, exact)


@frozen_dataclass
class ProgramSettings:
    """The image and the settings of a container, which tell how often its program saves."""

    image: str
    command: Sequence[str]
    environment: Mapping[str, str]
    read_file: Callable[[str], str | None]
    """A function that returns the text at a path in the container. It is empty if the container has only the image's file,
    and None if it is unknown."""


@frozen_dataclass
class LateSaving:
    """What a program has only in memory, and for how long.

    The defaults are those of mosquitto.conf(5), of redis.conf, which its forks have inherited, and of Dragonfly's
    flags.
    """

    data: str
    """A plural noun, such as "changed keys"."""
    interval_s: float | None
    """The longest time until it saves a change. It is infinite if it may never do so, and None if that is unknown."""
    warning: str = ""
    """How rarely it saves and which setting fixes that, as the rest of a sentence that begins with its name."""


def find_late_saving(program: ProgramSettings) -> LateSaving | None:
    """Return None for a program that is not known to save late, or that is set up as a cache."""
    known = find_known_image(program.image)
    name = known.section or program_of(program.image)
    if name == "mosquitto":
        return _judge_mosquitto(_read_config_file(program, MOSQUITTO_FILE))
    if name == "redis":
        return _judge_redis(program, _read_config_file(program))
    if name == "dragonfly":
        return _judge_dragonfly(program)
    return LateSaving(known.unsaved, known.save_s) if known.unsaved else None


def find_late_saving_of_service(service: Service, read_file: Callable[[str], str | None]) -> LateSaving | None:
    """Judge a section `[services.NAME]`. `read_file` reads a file beside the inventory, and returns None if it cannot."""
    files = dict(service.files)
    if container := service.container:

        def read_mounted_file(path: str) -> str | None:
            if path in files:
                return read_file(files[path])
            return None if any(is_within(path, target) for target in container.mount_targets) else ""

        return find_late_saving(
            ProgramSettings(container.image, container.command, dict(container.environment), read_mounted_file)
        )
    if service.unit not in UNIT_FILES:
        return None
    name, folder, defaults = UNIT_FILES[service.unit]
    paths = sorted(path for path, _ in (*service.files, *service.secrets) if re.fullmatch(rf"{folder}/.*\.conf", path))
    texts = [read_file(files[path]) if path in files else None for path in paths]
    lines = None if None in texts else _split_lines("\n".join([defaults, *filter(None, texts)]))
    return _judge_mosquitto(lines) if name == "mosquitto" else _judge_redis(ProgramSettings(name, (), {}, read_file), lines)


def _judge_mosquitto(lines: Sequence[Sequence[str]] | None) -> LateSaving | None:
    settings = {key: "".join(values[:1]) for key, *values in lines or ()}
    written_interval = settings.get("autosave_interval", "")
    interval = int(written_interval) if written_interval.isdecimal() else MOSQUITTO_INTERVAL_S
    counts_changes = settings.get("autosave_on_changes") == "true"
    is_persistent = settings.get("persistence") == "true"
    missing_settings = [] if is_persistent else ["persistence true", "persistence_location /mosquitto/data/"]
    if not 0 < interval <= (1 if counts_changes else LONGEST_SAVE_INTERVAL_S):
        missing_settings.append(f"autosave_interval {1 if counts_changes else 15}")
    if not missing_settings:
        return None if counts_changes else LateSaving(MESSAGES, interval)
    problem = f"saves {MESSAGES} infrequently (every 30 min by default)"
    if not is_persistent:
        problem = f"by default does not save {MESSAGES}"
    interval_s = interval if is_persistent and interval and not counts_changes else math.inf
    is_known = lines is not None and "include_dir" not in settings
    warning = f"{problem}. Its mosquitto.conf needs: {', '.join(missing_settings)}"
    return LateSaving(MESSAGES, interval_s if is_known else None, warning)


def _judge_redis(program: ProgramSettings, lines: Sequence[Sequence[str]] | None) -> LateSaving | None:
    """Only a save point that one change triggers sets a limit.

    The fix is not `appendonly yes`: a server that is restarted with it ignores the data in its dump.rdb.
    """
    variables = program.environment.items()
    if "bitnami" in program.image:  # those images log each change by default, and have variables of their own
        has_no_log = any(name.endswith("_AOF_ENABLED") and value == "no" for name, value in variables)
        return LateSaving(KEYS, None) if has_no_log else None
    command_line = " ".join(["", *program.command, *(value for name, value in variables if name.endswith(FLAG_VARIABLES))])
    flags = _split_lines("\n".join(command_line.split(" --")[1:]))
    has_append_log = False
    save_points: list[tuple[int, int]] | None = None
    for key, *values in (*(lines or ()), *flags):
        if key == "appendonly":
            has_append_log = values[:1] == ["yes"]
        elif key == "save":
            numbers = [int(value) for value in values if value.isdecimal()]
            save_points = [*(save_points or ()), *zip(numbers[::2], numbers[1::2], strict=False)] if values else []
    if has_append_log or save_points == []:
        return None
    interval_s = min(
        (seconds for seconds, changes in save_points or [(REDIS_INTERVAL_S, 1)] if changes <= 1), default=math.inf
    )
    if interval_s <= LONGEST_SAVE_INTERVAL_S:
        return LateSaving(KEYS, interval_s)
    place = "REDIS_ARGS" if program_of(program.image).startswith("redis-stack") else "its command"
    option = f"--save {LONGEST_SAVE_INTERVAL_S} 1"
    spacing = "by its own save points" if save_points else "up to an hour apart by default"
    warning = f"saves infrequently ({spacing}). Unless it is a cache, add to {place}: {option}"
    is_known = lines is not None and not any(key == "include" for key, *_ in lines)
    return LateSaving(KEYS, interval_s if is_known else None, warning)


def _judge_dragonfly(program: ProgramSettings) -> LateSaving:
    settings = " ".join([*program.command, *(f"{name}={value}" for name, value in program.environment.items())])
    if "snapshot_cron" not in settings:
        warning = 'saves only when it stops. Unless it is a cache, add to its command: --snapshot_cron "* * * * *"'
        return LateSaving(KEYS, math.inf, warning)
    minutes = re.search(r"""snapshot_cron[ ='"]+\*(?:/(\d+))?(?: \*){4}""", settings)
    return LateSaving(KEYS, 60 * int(minutes[1] or 1) if minutes else None)


def _read_config_file(program: ProgramSettings, default_file: str = "") -> list[list[str]] | None:
    """Return the fields of each line of the .conf file that the program's command names, or else of `default_file`. The
    result is None if its text is unknown."""
    paths = re.findall(r"/[^\s'\"]+\.conf\b", " ".join(program.command))
    path = paths[-1] if paths else default_file
    text = program.read_file(path) if path else ""
    return None if text is None else _split_lines(text)


def _split_lines(text: str) -> list[list[str]]:
    """Split each line of settings into lower-case fields, dropping blanks and quotes."""
    return [fields for line in text.lower().splitlines() if (fields := re.findall(r"[^\s'\"]+", line))]
