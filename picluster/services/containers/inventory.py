"""The keys of `[services.NAME]` that describe a container, its ports and its data."""

from __future__ import annotations

import posixpath
import re
import zlib
from collections.abc import Iterator, Mapping, Sequence

from picluster.core.model.containers import SEEDS, Container, Mount, Network, NetworkMode, Port, Seed, Volume, place_of
from picluster.inventory.value_reader import Table, quoted, suggestion
from picluster.services.containers.option_reader import read_options
from picluster.volumes.inventory import is_path

CONTAINER_KEYS = (
    "command",
    "network",
    "environment",
    "options",
    "ready",
    "oneshot",
    "ports_at",
    "shares",
    "seeds",
    "door_ports",
)
"""Keys that need an `image`."""
IMAGE = re.compile(
    r"(?:[A-Za-z0-9-]+(?:\.[A-Za-z0-9-]+)*(?::\d{1,5})?/)?"
    r"[a-z0-9]+(?:(?:[._/]|__|-+)[a-z0-9]+)*"
    r"(?::\w[\w.-]{0,127})?(?:@sha256:[0-9a-f]{64})?"
)
"""A registry, a name, a tag and a digest (distribution/reference, the grammar of references)."""
HUB = "docker.io"
"""The registry of images whose name begins with none."""
PORT = re.compile(r"(?:(\d{1,5}):)?(\d{1,5})(?:/(tcp|udp))?")
VARIABLE = re.compile(r"[A-Za-z_][A-Za-z0-9_.:\[\]-]*")
RESTART = re.compile(r"always|no|on-failure(?::[0-9]{1,6})?")
IMAGE_CHECK = ("HEALTHCHECK",)
"""As `ready`, it stands for the health check of the image."""
JOINED = "container:"
"""As `network`, it is followed by the name of a service."""
EXAMPLE = '"eclipse-mosquitto:2"'

Data = tuple[tuple[Volume, ...], tuple[Mount, ...]]
"""Volumes of a service, and what its container sees."""


def read_container(section: Table, mounts: tuple[Mount, ...], files: tuple[str, ...], service: str) -> Container | None:
    """None where the service has no image. `files` are paths in the container of files that the inventory adds."""
    image = section.text("image", EXAMPLE)
    if image is None:
        for key in CONTAINER_KEYS:
            if key in section and "image" not in section:
                section.add(key, "only containers have this", f"Add image = {EXAMPLE}, or delete it")
        return None
    if "unit" in section:
        section.add("unit", "a container gets its own unit", "Delete unit, or image")
    oneshot = section.flag("oneshot", default=False)
    for key in ("ready", "check", "ports", "dump"):
        if oneshot and key in section:
            section.add(key, "the container has exited by then", f"Delete {key}, or oneshot")
    network = section.text("network", '"host"') or "bridge"
    if not network.startswith(JOINED):
        network = section.choice("network", ("bridge", "host"), "bridge")
    elif "ports" in section:
        section.add("ports", "it has no network of its own", f"Move them to [services.{network.removeprefix(JOINED)}]")
    added = tuple(Mount(place_of(service, path), path, read_only=True) for path in files)
    mode, _, owner = network.partition(":")
    options = section.words("options", '["--cap-add=NET_ADMIN"]') if "options" in section else ()
    container = Container(
        _checked_image(section, image),
        section.words("command", '["--verbose"]', is_argument) if "command" in section else (),
        network=Network(NetworkMode(mode), owner),
        environment=_read_environment(section),
        mounts=(*mounts, *added),
        ready=section.words("ready", '["pg_isready", "-h", "localhost"]', is_argument) if "ready" in section else (),
        oneshot=oneshot,
        shares=section.words("shares", '["/mnt/nas"]', is_path) if "shares" in section else (),
        like_docker=bool(section.text("app", '"immich"')),
        options=options,
    )
    return read_options(container, options)


def is_argument(word: str) -> bool:
    """Whether a container's command may have this word: also an empty one, or a script of several lines."""
    return word.replace("\n", "").replace("\t", "").isprintable()


def _checked_image(section: Table, image: str) -> str:
    """With its registry."""
    if not IMAGE.fullmatch(image):
        section.add("image", f"{quoted(image)} is not an image", f"Write its name and tag, image = {EXAMPLE}")
    return full_reference(image)


def full_reference(image: str) -> str:
    first, slash, rest = image.partition("/")
    if first == HUB and rest and "/" not in rest:
        return f"{HUB}/library/{rest}"
    if slash and (set(first) & set(".:") or first == "localhost"):
        return image
    return f"{HUB}/{image}" if slash else f"{HUB}/library/{image}"


def _read_environment(section: Table) -> tuple[tuple[str, str], ...]:
    found = section.settings("environment", '{ TZ = "Europe/Berlin" }')
    for name, value in found.items():
        if not VARIABLE.fullmatch(name):
            section.add("environment", f"{quoted(name)} is not a variable name", "Use letters, digits and underscores")
        if set(value) & set("\r\0"):
            section.add(
                "environment", f"the value of {name} has control characters", "Put it into a file, with the key files"
            )
    return tuple(found.items())


def read_ports(section: Table, *, mapped: bool, address: str = "") -> tuple[Port, ...]:
    """`mapped`: whether the port in the container may differ. `address` is the IP address that the service holds."""
    wants_address = section.choice("ports_at", ("node", "address"), "node") == "address"
    if wants_address and not (mapped and address):
        problem = "only a container that runs once, with a network of its own and an IPv4 address, can choose this"
        section.add("ports_at", problem, "Delete the line")
    ports = []
    for text in section.names("ports", '["8080:80"]') or ():
        match = PORT.fullmatch(text)
        numbers = (int(match[1] or match[2]), int(match[2])) if match else (0, 0)
        if match is None or not all(0 < number < 65_536 for number in numbers):
            fix = 'Write the port on the node and the one in the container, "8080:80", or one for both, "53/udp"'
            section.add("ports", f"{quoted(text)} is not a port", fix)
        elif numbers[0] != numbers[1] and not mapped:
            problem = f"{quoted(text)} names two ports, but the service uses the node's network"
            section.add("ports", problem, f'Write "{numbers[1]}"')
        else:
            ports.append(Port(*numbers, match[3] or "tcp", address if wants_address else ""))
    return tuple(ports)


def read_door_ports(section: Table, service: str, address: str) -> tuple[Port, ...]:
    """Each gets a number on the node that follows from the service's name, below those of outgoing connections."""
    texts = section.names("door_ports", '["3000"]') or ()
    if texts and not (address and all(re.fullmatch(r"[1-9][0-9]{0,4}", text) and int(text) < 65_536 for text in texts)):
        problem = "these have to be numbers of a container that runs once, with a network of its own and an IPv4 address"
        section.add("door_ports", problem, 'Write ["3000"], or delete the line')
        return ()
    return tuple(Port(20_000 + zlib.crc32(f"{service} {text}".encode()) % 12_000, int(text), at=address) for text in texts)


def read_seeds(section: Table, service: str, volumes: Sequence[Volume]) -> Iterator[Seed]:
    for place, source in section.settings("seeds", '{ "home/config" = "config:ro" }').items():
        volume, _, path = place.partition("/")
        if volume not in (own.name for own in volumes) or not path or not is_path(f"/{path}") or not source:
            section.add("seeds", f"{quoted(place)} is not a folder in one of its volumes", 'Write one such as "home/config"')
        else:
            archive = f"{SEEDS}/{service}/{zlib.crc32(place.encode()):08x}"
            yield Seed(volume, posixpath.normpath(path), source.removesuffix(":ro"), source.endswith(":ro"), archive)


def read_data(section: Table, volumes: Mapping[str, Volume]) -> Data:
    """The key `volumes`: names of volumes, folders in them such as `media/new`, and paths of the node."""
    used: list[Volume] = []
    mounts: list[Mount] = []
    for text in section.names("volumes", '["home:/config"]') or ():
        source, _, rest = text.partition(":")
        target, _, how = rest.partition(":")
        name, _, folder = source.partition("/")
        volume = volumes.get(name)
        if source.startswith("/"):
            if not is_path(source):
                section.add("volumes", f"{quoted(source)} is not a path", "Write it without .. and special characters")
            target = target or source
        elif volume is None:
            fix = suggestion(name, tuple(volumes)) if volumes else f"Add a section [volumes.{name or 'data'}]"
            section.add("volumes", f"{quoted(name)} names no volume", fix)
            continue
        else:
            used.append(volume)
            if not is_path(f"/{folder}"):
                section.add("volumes", f"{quoted(folder)} is not a folder", "Write it without .. and special characters")
            source = posixpath.normpath(f"{volume.path}/{folder}") if folder else volume.path
            target = target or source
        if not is_path(target) or how not in ("", "ro", "rw"):
            fix = 'Write the volume and the path in the container, "home:/config", and :ro after it for reading only'
            section.add("volumes", f"{quoted(text)} is not a volume of a container", fix)
            continue
        mounts.append(Mount(source, target, read_only=how == "ro"))
    return tuple(dict.fromkeys(used)), tuple(mounts)
