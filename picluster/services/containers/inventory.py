"""The forms that an inventory allows for a container's image, variables and commands."""

from __future__ import annotations

import re

IMAGE = re.compile(
    r"(?:[A-Za-z0-9-]+(?:\.[A-Za-z0-9-]+)*(?::\d{1,5})?/)?"
    r"[a-z0-9]+(?:(?:[._/]|__|-+)[a-z0-9]+)*"
    r"(?::\w[\w.-]{0,127})?(?:@sha256:[0-9a-f]{64})?"
)
"""A registry, a name, a tag and a digest (distribution/reference, the grammar of references)."""
HUB = "docker.io"
"""The registry of images whose name begins with none."""
VARIABLE = re.compile(r"[A-Za-z_][A-Za-z0-9_.:\[\]-]*")
RESTART = re.compile(r"always|no|on-failure(?::[0-9]{1,6})?")
IMAGE_CHECK = ("HEALTHCHECK",)
"""As `ready`, it stands for the health check of the image."""


def is_argument(word: str) -> bool:
    """Whether a container's command may have this word: also an empty one, or a script of several lines."""
    return word.replace("\n", "").replace("\t", "").isprintable()


def full_reference(image: str) -> str:
    first, slash, rest = image.partition("/")
    if first == HUB and rest and "/" not in rest:
        return f"{HUB}/library/{rest}"
    if slash and (set(first) & set(".:") or first == "localhost"):
        return image
    return f"{HUB}/{image}" if slash else f"{HUB}/library/{image}"
