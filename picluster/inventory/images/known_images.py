"""Looks images up in `known_images.toml`, which explains the fields."""

from __future__ import annotations

import enum
import tomllib
from collections.abc import Mapping, Sequence
from functools import cache
from pathlib import Path

from picluster.core.frozen import frozen_dataclass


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
