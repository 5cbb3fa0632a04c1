"""What the booted Pis of a lab are made of: their release of Debian, and the speed of their cards and links."""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, field

from picluster.errors import LabError
from picluster.lab.booted import software
from picluster.lab.booted.root_system import DEBIAN, System, lab_system, root_system

SLOW_BYTES_PER_S = 10_000_000
"""What an SD card of class 10 has to write, and about what the 100 Mbit/s of a Pi 3 carry."""


@dataclass(frozen=True, slots=True)
class Hardware:
    debian: int = DEBIAN
    releases: Mapping[str, int] = field(default_factory=dict)
    """The Pis that boot another release than `debian`, by name."""
    slow: bool = False
    """Whether cards and links are limited to `SLOW_BYTES_PER_S` from the start."""

    def system(self, name: str) -> System:
        """The root system of this Pi."""
        return lab_system(self.releases.get(name, self.debian))

    @property
    def systems(self) -> tuple[System, ...]:
        """All root systems that are needed. Raises LabError for a release that a Pi cannot boot."""
        return tuple(map(lab_system, sorted({self.debian, *self.releases.values()})))

    def prepare(self, emit: Callable[[str], None]) -> None:
        """Build and download what is not in the cache yet; a running lab has no network for that. Raises LabError."""
        for system in self.systems:
            root_system(emit, system)
            software.fetch_wheels(system, emit)


USUAL = Hardware()


def read_releases(choices: Sequence[str], names: Collection[str]) -> tuple[int, dict[str, int]]:
    """The release of the lab and those of single Pis, from words such as `12` and `pi2=12`. Raises LabError."""
    debian, releases = DEBIAN, {}
    for choice in choices:
        name, equals, number = choice.rpartition("=")
        if not number.isdecimal():
            raise LabError(f"--debian {choice}: that is not a number of a release. Write --debian 12, or --debian pi2=12")
        if equals and name not in names:
            raise LabError(f"--debian {choice}: there is no {name!r} in this lab. There are: {', '.join(names)}")
        if name:
            releases[name] = int(number)
        else:
            debian = int(number)
    return debian, releases
