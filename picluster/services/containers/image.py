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
from dataclasses import dataclass
from typing import Any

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
RELEASE_LINE = "# The digest of its tag was "
"""Ends the unit of an app's container, which every user of a node may read."""
OLD_BOARDS = re.compile(r"Raspberry Pi (Zero(?! 2)|Model|Compute Module Rev)")
"""Pis with an ARMv6 processor, whose distribution is called armhf as well."""
PAGE_SIZE_CURE = "On each Pi 5, add kernel=kernel8.img to /boot/firmware/config.txt, and reboot it"


@dataclass(frozen=True, slots=True)
class Reference:
    """`registry/name:tag@sha256:…`; without a tag, `latest`."""

    registry: str
    name: str
    tag: str
    digest: str = ""

    @classmethod
    def read(cls, text: str) -> Reference:
        whole, _, digest = text.partition("@")
        registry, _, path = whole.partition("/")
        name, _, tag = path.partition(":")
        return cls(registry, name, tag or "latest", digest)


@dataclass(frozen=True, slots=True)
class Layer:
    """A part of an image in its registry."""

    digest: str
    """SHA-256, hexadecimal."""
    size: int


def platforms_of(facts: Facts) -> tuple[tuple[str, str], ...]:
    """The variants that this node can run, the best first. Raises ProvisionError for an unknown architecture."""
    if facts.architecture not in ARCHITECTURES:
        raise ProvisionError(f"no containers are known for the architecture {facts.architecture or '(unknown)'}")
    found = ARCHITECTURES[facts.architecture]
    return tuple(variant for variant in found if variant != ("arm", "v7")) if OLD_BOARDS.match(facts.model) else found


def chosen_manifest(document: bytes, platforms: Sequence[tuple[str, str]]) -> str | None:
    """The digest of the manifest for these platforms; None where the document is a manifest itself. Raises ProvisionError
    where there is none that fits."""
    table = _table(document)
    if "manifests" not in table:
        return None
    offered: dict[tuple[str, str], str] = {}
    for entry in table["manifests"]:
        platform = entry.get("platform", {})
        if platform.get("os") == "linux":
            offered.setdefault((str(platform.get("architecture")), str(platform.get("variant", ""))), _digest(entry))
    found = next((offered[platform] for platform in platforms if platform in offered), None)
    if found is None:
        names = ", ".join(sorted({architecture for architecture, _ in offered})) or "none"
        raise ProvisionError(f"it is not made for this board: {platforms[0][0]} is needed, and there is {names}")
    return found


def read_layers(manifest: bytes) -> tuple[Layer, ...]:
    """The configuration, then the layers, each once. Raises ProvisionError for another kind of document."""
    table = _table(manifest)
    try:
        found = [Layer(_digest(part), int(part["size"])) for part in (table["config"], *table["layers"])]
    except (KeyError, TypeError, ValueError):
        raise ProvisionError("the registry has it in a format that Podman no longer reads") from None
    return tuple(dict.fromkeys(found))


def read_architecture(configuration: bytes) -> str:
    """The architecture for which an image is made, by its configuration."""
    return str(_table(configuration).get("architecture", ""))


def read_volumes(configuration: bytes) -> tuple[str, ...]:
    """The paths that an image declares as VOLUME, as far as Podman could mount anything there."""
    declared = _settings(configuration).get("Volumes")
    paths = {posixpath.normpath(f"/{path.lstrip('/')}") for path in (declared if isinstance(declared, dict) else ())}
    return tuple(sorted(path for path in paths if path != "/" and path.isprintable() and ":" not in path))


def read_exposed_ports(configuration: bytes) -> list[int]:
    """Those for TCP."""
    return exposed_in(_settings(configuration))


def exposed_in(settings: Mapping[str, Any]) -> list[int]:
    """`settings` are those of an image, or of a container of Docker."""
    names = map(str, settings["ExposedPorts"]) if isinstance(settings.get("ExposedPorts"), dict) else ()
    return sorted(int(match[1]) for name in names if (match := re.fullmatch(r"([0-9]{1,5})(?:/tcp)?", name)))


def read_health_check(configuration: bytes) -> tuple[str, ...]:
    """The command of the image's HEALTHCHECK; empty if it has none."""
    check = _settings(configuration).get("Healthcheck")
    test = check.get("Test") if isinstance(check, dict) else None
    if not isinstance(test, list) or not all(isinstance(word, str) and is_argument(word) for word in test):
        return ()
    if test[:1] == ["CMD-SHELL"]:
        return ("/bin/sh", "-c", " ".join(test[1:]))
    return tuple(test[1:]) if test[:1] == ["CMD"] else ()


def read_health_times(configuration: bytes) -> dict[str, str]:
    """Those that its HEALTHCHECK sets, as a Compose file would have them."""
    check = _settings(configuration).get("Healthcheck")
    numbers = (
        {key: value for key, value in check.items() if type(value) is int and value > 0} if isinstance(check, dict) else {}
    )
    times = {"Interval": "interval", "Timeout": "timeout", "StartPeriod": "start_period"}
    found = {name: f"{math.ceil(numbers[key] / 1e9)}s" for key, name in times.items() if key in numbers}
    return found | ({"retries": str(numbers["Retries"])} if "Retries" in numbers else {})


def _settings(configuration: bytes) -> dict[str, Any]:
    found = _table(configuration).get("config")
    return found if isinstance(found, dict) else {}


def _table(document: bytes) -> dict[str, Any]:
    try:
        table = json.loads(document)
    except ValueError:
        table = None
    if not isinstance(table, dict):
        raise ProvisionError("the registry's answer is not a manifest")
    return table


def _digest(described: dict[str, Any]) -> str:
    match = DIGEST.fullmatch(str(described["digest"]))
    if match is None:
        raise ProvisionError("the registry names it by another digest than SHA-256")
    return match[1]


def page_size_advice(lines: Sequence[str]) -> list[str]:
    """For the last lines of a program. One whose jemalloc was built for pages of 4 KiB aborts on the kernel of a Pi 5, which
    has 16 KiB (fluent/fluent-bit issue 9730)."""
    if not any("unsupported system page size" in line.lower() for line in lines):
        return []
    return [f"picluster: this program needs memory pages of 4 KiB. {PAGE_SIZE_CURE}"]
