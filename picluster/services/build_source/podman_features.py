"""The features of Dockerfiles that older releases of Podman lack, by the changelog of Buildah, which Podman contains."""

from __future__ import annotations

import re
from collections.abc import Callable

from picluster.core.frozen import frozen_dataclass
from picluster.services.build_source.ignore_rules import WILDCARD
from picluster.services.build_source.instructions import Instruction

GIT_SOURCE = re.compile(r"git@|(?:git|ssh)://|https?://\S+\.git(?:#\S*)?$")


@frozen_dataclass
class Feature:
    name: str
    since: tuple[int, int] | None
    """The first release of Podman that has it, if there is one."""
    is_used: Callable[[Instruction], object]
    fix: str


def _has_flag(name: str) -> Callable[[Instruction], object]:
    return lambda instruction: instruction.read_flags(name)


def _is_writable(mount: dict[str, str]) -> bool:
    return any(mount.get(key) in ("", "true") for key in ("rw", "readwrite")) or "false" in map(
        mount.get, ("ro", "readonly")
    )


def _excludes_unlike_docker(instruction: Instruction) -> bool:
    """Other uses are translated."""
    patterns = instruction.read_flags("exclude")
    has_wildcard = any(map(WILDCARD.search, instruction.list_words()[:-1]))
    return any(has_wildcard or pattern.startswith("!") for pattern in patterns)


FEATURES = (
    Feature("here-documents", (4, 8), lambda one: one.here_documents, "Join commands with &&, or COPY a file"),
    Feature("RUN --network", (4, 5), _has_flag("network"), "Delete it, or set network under build"),
    Feature(
        "writable bind mounts",
        (5, 4),  # before that, the writes stay, and later steps see them
        lambda one: any(mount["type"] == "bind" and _is_writable(mount) for mount in one.list_mounts()),
        "Delete rw, or COPY these files",
    ),
    Feature("RUN --security", None, _has_flag("security"), "Delete it"),
    Feature("RUN --device", None, _has_flag("device"), "Delete it"),
    Feature("HEALTHCHECK --start-interval", (5, 2), _has_flag("start-interval"), "Delete it"),
    Feature("--exclude", (5, 3), _has_flag("exclude"), "List these files in .dockerignore"),
    Feature(
        "--exclude with ! or with a pattern as the source",
        None,
        _excludes_unlike_docker,
        "Name a folder as the source, or list these files in .dockerignore",
    ),
    Feature("COPY --parents", (5, 5), _has_flag("parents"), "Use one COPY for each folder"),
    Feature("ADD --checksum", (4, 8), _has_flag("checksum"), "Check the file with RUN and sha256sum"),
    Feature("ADD --keep-git-dir", None, _has_flag("keep-git-dir"), "Use RUN git clone"),
    Feature("ADD --unpack", None, _has_flag("unpack"), "Unpack the file with RUN"),
    Feature(
        "ADD from Git",
        None,  # Podman needs git, which Raspberry Pi OS Lite lacks, and copies the Pi's own files if the clone fails
        lambda one: one.keyword == "ADD" and any(map(GIT_SOURCE.match, one.list_words())),
        "Use RUN git clone",
    ),
    Feature(
        "--chmod with letters",
        None,
        lambda one: any(re.match(r"[ugoa]*[-+=]", mode) for mode in one.read_flags("chmod")),
        "Use a number, such as --chmod=755",
    ),
    Feature(
        "secrets with env=",
        (6, 0),
        lambda one: any(mount["type"] == "secret" and "env" in mount for mount in one.list_mounts()),
        "Delete env=, and use NAME=$(cat /run/secrets/ID) in the command",
    ),
)


def list_lacking_features(podman_version: str) -> list[Feature]:
    """A version that cannot be read lacks them all."""
    release = tuple(map(int, re.findall(r"\d+", podman_version)[:2]))
    return [feature for feature in FEATURES if feature.since is None or release < feature.since]
