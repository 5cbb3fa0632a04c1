"""Container images as values: their references, and which of their variants a node can run.

A registry has a *manifest* for each image: the digests of its configuration and of its layers. An image for several kinds of
processors has an *index* of manifests (opencontainers/image-spec: image-index.md, manifest.md; Docker's own formats have the
same members). All are named by the SHA-256 of their content.
"""

from __future__ import annotations

import json
import math
import posixpath
import re
from collections.abc import Mapping, Sequence
from typing import Any

from picluster.core.frozen import frozen_dataclass
from picluster.errors import ProvisionError
from picluster.provision.facts import Facts
from picluster.services.containers.inventory import is_argument

INDEX_TYPES = (
    "application/vnd.oci.image.index.v1+json",
    "application/vnd.docker.distribution.manifest.list.v2+json",
)
MANIFEST_TYPES = ("application/vnd.oci.image.manifest.v1+json", "application/vnd.docker.distribution.manifest.v2+json")
DIGEST = re.compile(r"sha256:([0-9a-f]{64})")
ARCHITECTURES = {
    "amd64": (("amd64", ""),),
    "arm64": (("arm64", "v8"), ("arm64", "")),
    "armhf": (("arm", "v7"), ("arm", "v6"), ("arm", "v5"), ("arm", "")),
}
"""The variants that a distribution's architecture can run, the best first, by their names in an index."""
OLD_BOARDS = re.compile(r"Raspberry Pi (Zero(?! 2)|Model|Compute Module Rev)")
"""Pis with an ARMv6 processor, whose distribution is called armhf as well."""
WRONG_BOARD = "it is not built for this board"
PAGE_SIZE_FIX = "On each Pi 5, add kernel=kernel8.img to /boot/firmware/config.txt and reboot"


@frozen_dataclass
class Reference:
    """The name of an image, `registry/name:tag@sha256:…`. The default tag is `latest`."""

    registry: str
    name: str
    tag: str
    digest: str = ""

    @classmethod
    def read(cls, text: str) -> Reference:
        """Parse a full image reference, `registry/name[:tag][@digest]`."""
        tagged_name, _, digest = text.partition("@")
        registry, _, path = tagged_name.partition("/")
        name, _, tag = path.partition(":")
        return cls(registry, name, tag or "latest", digest)

    @property
    def tagged_name(self) -> str:
        return f"{self.registry}/{self.name}:{self.tag}"


@frozen_dataclass
class Layer:
    """A part of an image in its registry."""

    digest: str
    """SHA-256, hexadecimal."""
    size: int


def list_node_platforms(facts: Facts) -> tuple[tuple[str, str], ...]:
    """Return the pairs of architecture and variant whose images this node can run, the best first.

    Raises ProvisionError for an unknown architecture.
    """
    if facts.architecture not in ARCHITECTURES:
        raise ProvisionError(f"containers are not supported on the architecture {facts.architecture or '(unknown)'}")
    variants = ARCHITECTURES[facts.architecture]
    return tuple(variant for variant in variants if variant != ("arm", "v7")) if OLD_BOARDS.match(facts.model) else variants


def choose_manifest(document: bytes, platforms: Sequence[tuple[str, str]]) -> str | None:
    """Return the digest of the manifest in this index for the first platform that it offers.

    Returns None if the document is a manifest itself. Raises ProvisionError if no platform fits. `platforms` are pairs of
    architecture and variant, the preferred one first. Only Linux images count.
    """
    table = _parse_json_object(document)
    if "manifests" not in table:
        return None
    digests_by_platform: dict[tuple[str, str], str] = {}
    for entry in table["manifests"]:
        platform = entry.get("platform", {})
        if platform.get("os") == "linux":
            digests_by_platform.setdefault(
                (str(platform.get("architecture")), str(platform.get("variant", ""))), _read_digest(entry)
            )
    digest = next((digests_by_platform[platform] for platform in platforms if platform in digests_by_platform), None)
    if digest is None:
        names = ", ".join(sorted({architecture for architecture, _ in digests_by_platform})) or "none"
        raise ProvisionError(f"{WRONG_BOARD}: {platforms[0][0]} is needed, but the image offers {names}")
    return digest


def read_layers(manifest: bytes) -> tuple[Layer, ...]:
    """Return the blobs that a manifest lists: the configuration, then the layers, each once.

    Raises ProvisionError for another kind of document.
    """
    table = _parse_json_object(manifest)
    try:
        layers = [Layer(_read_digest(part), int(part["size"])) for part in (table["config"], *table["layers"])]
    except (KeyError, TypeError, ValueError):
        raise ProvisionError("the registry serves it in a format that Podman no longer supports") from None
    return tuple(dict.fromkeys(layers))


def read_architecture(configuration: bytes) -> str:
    return str(_parse_json_object(configuration).get("architecture", ""))


def read_volumes(configuration: bytes) -> tuple[str, ...]:
    """Return the paths that an image declares as VOLUME, without those at which Podman could not mount anything."""
    declared = _read_runtime_settings(configuration).get("Volumes")
    paths = {posixpath.normpath(f"/{path.lstrip('/')}") for path in (declared if isinstance(declared, dict) else ())}
    return tuple(sorted(path for path in paths if path != "/" and path.isprintable() and ":" not in path))


def read_exposed_ports(configuration: bytes) -> list[int]:
    return list_exposed_tcp_ports(_read_runtime_settings(configuration))


def list_exposed_tcp_ports(settings: Mapping[str, Any]) -> list[int]:
    names = map(str, settings["ExposedPorts"]) if isinstance(settings.get("ExposedPorts"), dict) else ()
    return sorted(int(match[1]) for name in names if (match := re.fullmatch(r"([0-9]{1,5})(?:/tcp)?", name)))


def read_health_check(configuration: bytes) -> tuple[str, ...]:
    """Return the command of the image's HEALTHCHECK, or an empty tuple if it has none.

    A check in shell form is wrapped in `/bin/sh -c`.
    """
    check = _read_runtime_settings(configuration).get("Healthcheck")
    test = check.get("Test") if isinstance(check, dict) else None
    if not isinstance(test, list) or not all(isinstance(argument, str) and is_argument(argument) for argument in test):
        return ()
    if test[:1] == ["CMD-SHELL"]:
        return ("/bin/sh", "-c", " ".join(test[1:]))
    return tuple(test[1:]) if test[:1] == ["CMD"] else ()


def read_health_times(configuration: bytes) -> dict[str, str]:
    """Return the interval, timeout, start period and retries that the image's HEALTHCHECK sets, as a Compose file has them.

    Durations are rounded up to seconds, and unset values are left out.
    """
    check = _read_runtime_settings(configuration).get("Healthcheck")
    numbers = (
        {key: value for key, value in check.items() if type(value) is int and value > 0} if isinstance(check, dict) else {}
    )
    compose_keys = {"Interval": "interval", "Timeout": "timeout", "StartPeriod": "start_period"}
    durations = {name: f"{math.ceil(numbers[key] / 1e9)}s" for key, name in compose_keys.items() if key in numbers}
    return durations | ({"retries": str(numbers["Retries"])} if "Retries" in numbers else {})


def _read_runtime_settings(configuration: bytes) -> dict[str, Any]:
    settings = _parse_json_object(configuration).get("config")
    return settings if isinstance(settings, dict) else {}


def _parse_json_object(document: bytes) -> dict[str, Any]:
    """Parse a registry's document. Raises ProvisionError unless it is a JSON object."""
    try:
        table = json.loads(document)
    except ValueError:
        table = None
    if not isinstance(table, dict):
        raise ProvisionError("the registry's response is not a manifest")
    return table


def _read_digest(descriptor: dict[str, Any]) -> str:
    """Return the hexadecimal digest in an entry of an index or manifest. Raises ProvisionError unless it is a SHA-256."""
    match = DIGEST.fullmatch(str(descriptor["digest"]))
    if match is None:
        raise ProvisionError("the registry uses a digest other than SHA-256 for it")
    return match[1]


def advise_on_page_size(lines: Sequence[str]) -> list[str]:
    """Return a line of advice if a program's last lines complain about the size of memory pages; otherwise none.

    A program whose jemalloc was built for pages of 4 KiB aborts on the kernel of a Pi 5, which has 16 KiB (fluent/fluent-bit
    issue 9730).
    """
    if not any("unsupported system page size" in line.lower() for line in lines):
        return []
    return [f"picluster: this program needs memory pages of 4 KiB. {PAGE_SIZE_FIX}"]
