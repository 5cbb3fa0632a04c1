"""What the booted Pis of a lab are made of: their release of Debian, their speed and their memory."""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import field

from picluster.core.frozen import frozen_dataclass
from picluster.errors import LabError
from picluster.lab.booted import software
from picluster.lab.booted.control_groups import DiskSpeed
from picluster.lab.booted.root_system import DEBIAN, System, ensure_root_system, lab_system

SLOW_BYTES_PER_S = 10_000_000
"""The write rate that an SD card of class 10 must reach, which is also about what the 100 Mbit/s of a Pi 3 carry."""
SLOW_CARD = DiskSpeed(SLOW_BYTES_PER_S, SLOW_BYTES_PER_S)
A1_CARD = DiskSpeed(read_bytes=22_000_000, written_bytes=SLOW_BYTES_PER_S, reads=1_500, writes=500)
"""The least that a card of class A1 does, in the slot of a Pi 3."""


@frozen_dataclass
class Profile:
    """The speed and memory of a real board."""

    core: float
    """The speed of one core as a fraction of one core of a Xeon with 2 GHz, by the benchmark of 7-Zip."""
    memory_mb: int
    """The memory that firmware and kernel leave to programs."""
    has_slow_link: bool


PROFILES = {"pi3": Profile(0.4, 900, has_slow_link=True), "pi4": Profile(0.8, 1_800, has_slow_link=False)}


@frozen_dataclass
class Hardware:
    """The releases of Debian that the Pis of a lab boot, and the limits of their speed and memory."""

    debian: int = DEBIAN
    releases: Mapping[str, int] = field(default_factory=dict)
    """The Pis that boot another release than `debian`, by name."""
    slow: bool = False
    """Whether cards and links are limited to `SLOW_BYTES_PER_S` from the start."""
    like: str = ""
    """One of `PROFILES`. Without one, the Pis have this machine's processor and memory."""

    @property
    def profile(self) -> Profile | None:
        """The real board that the Pis imitate, or None if they imitate none."""
        return PROFILES[self.like] if self.like else None

    @property
    def card_speed(self) -> DiskSpeed:
        """The speed limit of each card while the lab is slowed down."""
        return A1_CARD if self.like else SLOW_CARD

    @property
    def has_slow_links(self) -> bool:
        """Whether network links are limited too while the lab is slowed down."""
        return self.slow or self.profile is None or self.profile.has_slow_link

    def system_of(self, name: str) -> System:
        """Return the recipe of the root system that the named Pi boots."""
        return lab_system(self.releases.get(name, self.debian))

    @property
    def systems(self) -> tuple[System, ...]:
        """All root systems that are needed. Raises LabError for a release that a Pi cannot boot."""
        return tuple(map(lab_system, sorted({self.debian, *self.releases.values()})))

    def prepare(self, emit: Callable[[str], None]) -> None:
        """Build the root systems and download the wheels that are not cached yet, since a running lab has no network. Raises
        LabError."""
        for system in self.systems:
            ensure_root_system(emit, system)
            software.fetch_wheels(system, emit)


DEFAULT_HARDWARE = Hardware()


def read_releases(choices: Sequence[str], names: Collection[str]) -> tuple[int, dict[str, int]]:
    """Parse values of --debian such as `12` and `pi2=12`. Raises LabError. `choices` are these values, of which later ones
    win; `names` are the Pis that they may name.

    Return the lab's release of Debian, and the releases of single Pis by name.
    """
    debian = DEBIAN
    releases = {}
    for choice in choices:
        name, equals, number = choice.rpartition("=")
        if not number.isdecimal():
            raise LabError(f"--debian {choice}: not a release number. Use --debian 12, or --debian pi2=12")
        if equals and name not in names:
            raise LabError(f"--debian {choice}: there is no {name!r} in this lab. Available Pis: {', '.join(names)}")
        if name:
            releases[name] = int(number)
        else:
            debian = int(number)
    return debian, releases
