"""What a Compose file says about an image that is built from source. Only the controller knows it."""

from __future__ import annotations

from dataclasses import field

from picluster.core.frozen import frozen_dataclass
from picluster.errors import Mistake

BUILT_PREFIX = "localhost/"
BUILT_SUFFIX = ":built"


@frozen_dataclass
class BuildSecret:
    """A secret for `RUN --mount=type=secret`, from a file or from a variable."""

    name: str
    """Its `id` in the Dockerfile."""
    file: str = ""
    """An absolute path on this computer. It is read only for a build."""
    variable: str = ""
    value: str = field(default="", repr=False)


@frozen_dataclass
class Build:
    """The key `build` of the services that run one image."""

    image: str
    """The image of these services, such as `localhost/shop-web:built`."""
    app: str
    services: tuple[str, ...]
    context: str
    """An absolute path on this computer."""
    dockerfile: str
    """An absolute path on this computer; empty if `inline` has the text."""
    inline: str = field(default="", repr=False)
    arguments: tuple[tuple[str, str], ...] = field(default=(), repr=False)
    target: str = ""
    secrets: tuple[BuildSecret, ...] = ()
    labels: tuple[tuple[str, str], ...] = field(default=(), repr=False)
    network: str = ""
    """The network of its `RUN` instructions: `host`, `none`, or empty for the default."""
    is_migrated: bool = False
    """Whether its first image is the one that Docker has built."""
    refusals: tuple[Mistake, ...] = ()
    """Why it cannot be built. They are no mistakes of the inventory, which other verbs still have to read."""


def is_built_image(image: str) -> bool:
    """Return whether picluster has chosen this name, for an image that no registry has."""
    return image.startswith(BUILT_PREFIX) and image.endswith(BUILT_SUFFIX)
