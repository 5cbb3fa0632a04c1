"""Selects the wheel of a library that fits a node: the node's tags by preference, compared with file names.

A wheel's name tells where it runs: `zeroconf-0.154.0-cp311-cp311-manylinux_2_31_armv7l.whl` is for CPython 3.11, its ABI,
and ARMv7 with glibc 2.31 or newer. A node has a list of tags that it supports, best first (PEP 425; PEP 600 for manylinux;
the order is that of pip). The tags are derived from the node's facts, so the controller may be another kind of machine.

    armhf is two things     in Debian it means ARMv7; in Raspberry Pi OS also the ARMv6 of the first Pis and the Zero,
                            for which there are no manylinux wheels. The board's model decides.
    plain form              a library whose compiled parts are only for speed also contains them as Python source.
                            Without the compiled parts it fits every node: ARMv6, and newer versions of Python.
    Debian's packages       are not used: python3-zeroconf is 0.47 in bookworm and 0.147 in trixie, both with bugs that
                            are fixed since; python3-ifaddr is 0.1.7 in bookworm.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from functools import cached_property

from picluster.provision.facts import Facts

OLDEST_PYTHON = (3, 11)
"""The oldest Python that picluster supports on a node."""
PLAIN_TAG = "py3-none-any"
MACHINES = {"amd64": "x86_64", "arm64": "aarch64", "armhf": "armv7l"}
"""The kernel's names of architectures, which wheels use, by the distribution's names."""
ARMV6 = re.compile(r"Raspberry Pi (?:Model [AB]|Zero(?! 2)|Compute Module(?! \d))")
"""Boards with a BCM2835, by /proc/device-tree/model: later ones have a number after `Pi`, `Zero` or `Module`."""
OLDEST_LIBC = {"x86_64": 5, "aarch64": 17, "armv7l": 17}
"""Minor version of glibc 2.x in the first manylinux of each machine (PEP 513, PEP 599); ARMv6 has none."""
LEGACY = {5: "manylinux1", 12: "manylinux2010", 17: "manylinux2014"}
"""Names of manylinux_2_x before PEP 600."""
OLDEST_STABLE_ABI = 2
"""Python 3.2 brought abi3 (PEP 384)."""
FINAL = re.compile(r"(\d+(?:\.\d+)*)(?:\.post(\d+))?")
"""A final version (PEP 440), without pre-releases and local versions: its numbers, and the number of a post-release."""

NUMBERS = re.compile(r"\d+(?:\.\d+)*")


@dataclass(frozen=True, slots=True)
class Library:
    """A library that the agent imports. `at_least` is the version in pyproject.toml."""

    name: str
    at_least: str
    compiled: bool
    """Whether it has compiled parts. It must also run without them, so that it fits every node."""


LIBRARIES = (
    Library("colorzero", "2.0", compiled=False),
    Library("gpiozero", "2.0.1.post2", compiled=False),
    Library("ifaddr", "0.2", compiled=False),
    Library("zeroconf", "0.149.17", compiled=True),
)


@dataclass(frozen=True)
class Platform:
    """The facts of a node that decide which wheels fit. Nodes of one platform get the same bytes."""

    machine: str
    """`aarch64`, `armv7l`, `armv6l`, `x86_64`, or the distribution's name of another machine."""
    python: tuple[int, int]
    libc: tuple[int, int]
    """glibc's version; (0, 0) if it is unknown: then the only compiled wheels that fit are those for exactly this
    machine."""

    def __str__(self) -> str:
        """For messages, and as a directory's name."""
        return f"{self.machine}-python{_dotted(self.python)}-glibc{_dotted(self.libc)}"

    @property
    def interpreter(self) -> str:
        """`cp311`, which is also the name of its ABI."""
        return f"cp{self.python[0]}{self.python[1]}"

    @cached_property
    def machines(self) -> tuple[str, ...]:
        """The last parts of tags, best first. piwheels.org builds for `linux_armv6l`."""
        return tuple(self._machines())

    @cached_property
    def tags(self) -> tuple[str, ...]:
        """Complete tags, best first."""
        return tuple(self._tags())

    def _machines(self) -> Iterator[str]:
        yield f"linux_{self.machine}"
        major, minor = self.libc
        if major != 2 or self.machine not in OLDEST_LIBC:
            return
        for version in range(minor, OLDEST_LIBC[self.machine] - 1, -1):
            yield f"manylinux_2_{version}_{self.machine}"
            if version in LEGACY:
                yield f"{LEGACY[version]}_{self.machine}"

    def _tags(self) -> Iterator[str]:
        own = self.interpreter
        major, minor = self.python
        for abi in (own, "abi3", "none"):
            yield from (f"{own}-{abi}-{machine}" for machine in self.machines)
        for older in range(minor - 1, OLDEST_STABLE_ABI - 1, -1):
            yield from (f"cp{major}{older}-abi3-{machine}" for machine in self.machines)
        pythons = [f"py{major}{minor}", f"py{major}", *(f"py{major}{older}" for older in range(minor - 1, -1, -1))]
        for python in pythons:
            yield from (f"{python}-none-{machine}" for machine in self.machines)
        yield f"{own}-none-any"
        yield from (f"{python}-none-any" for python in pythons)


@dataclass(frozen=True, slots=True)
class WheelName:
    """The parts of a wheel's file name: {library}-{version}(-{build})-{pythons}-{abis}-{machines}.whl, PEP 427."""

    library: str
    """Normalised: lower case, hyphens (PEP 503)."""
    version: str
    tags: frozenset[str]

    @classmethod
    def read(cls, name: str) -> WheelName | None:
        """None where it is not the name of a wheel."""
        parts = name.removesuffix(".whl").split("-")
        if not name.endswith(".whl") or len(parts) not in (5, 6) or not all(parts):
            return None
        library = re.sub(r"[-_.]+", "-", parts[0]).lower()
        return cls(library, parts[1], frozenset(expand("-".join(parts[-3:]))))

    @property
    def compiled(self) -> bool:
        return not all(tag.endswith("-none-any") for tag in self.tags)


def expand(tag: str) -> Iterator[str]:
    """All tags of a compressed one: `py2.py3-none-any` is py2-none-any and py3-none-any."""
    pythons, abis, machines = (part.split(".") for part in tag.split("-"))
    return (f"{python}-{abi}-{machine}" for python in pythons for abi in abis for machine in machines)


def why_not(facts: Facts) -> str:
    """Why picluster cannot run on such a node, as a sentence; empty where it can."""
    if not facts.python:
        return "it has no python3. Install it there: apt install python3"
    version = _pair(facts.python)
    if version < OLDEST_PYTHON:
        oldest = _dotted(OLDEST_PYTHON)
        return f"its Python is {facts.python}, but picluster needs {oldest} or newer: Debian 12 (bookworm) has it"
    return ""


def platform_of(facts: Facts) -> Platform:
    """The platform of a node for which `why_not` is empty."""
    machine = MACHINES.get(facts.architecture, facts.architecture or "unknown")
    if facts.architecture == "armhf" and _is_armv6(facts):
        machine = "armv6l"
    return Platform(machine, _pair(facts.python), _pair(facts.libc))


def best(names: Iterable[str], library: str, version: str, tags: Sequence[str]) -> str | None:
    """The name of the file that fits best, of exactly this version of the library; None where none fits."""
    order = {tag: place for place, tag in enumerate(tags)}
    found: list[tuple[int, str]] = []
    for name in names:
        wheel = WheelName.read(name)
        if wheel and (wheel.library, wheel.version) == (library, version):
            found += [(order[tag], name) for tag in wheel.tags if tag in order]
    return min(found, default=(0, None))[1]


def newest(names: Iterable[str], library: Library) -> str | None:
    """The newest final version among these file names that is new enough; None where there is none."""
    wheels = filter(None, map(WheelName.read, names))
    versions = {wheel.version for wheel in wheels if wheel.library == library.name and FINAL.fullmatch(wheel.version)}
    wanted = release(library.at_least)
    return max((version for version in versions if release(version) >= wanted), key=release, default=None)


def release(version: str) -> tuple[tuple[int, ...], int]:
    """A key to compare final versions: 2.0.1.post3 is ((2, 0, 1), 3), after 2.0.1 and before 2.0.1.1."""
    final = FINAL.fullmatch(version)
    assert final is not None, f"{version} is not a final version"
    numbers = [int(number) for number in final[1].split(".")]
    while numbers and not numbers[-1]:
        numbers.pop()  # 0.2.0 is 0.2 (PEP 440)
    return tuple(numbers), int(final[2] or -1)


def is_older(version: str, other: str) -> bool:
    """Whether the first is an older release. A text that is no version is never older."""
    numbers, others = (_release_numbers(text) for text in (version, other))
    return bool(numbers and others) and numbers < others


def notes(names: Iterable[str]) -> tuple[str, ...]:
    """Hints about a node's wheels, by their file names: a sentence for each that lacks its compiled parts."""
    compiled = {library.name for library in LIBRARIES if library.compiled}
    wheels = [wheel for wheel in map(WheelName.read, names) if wheel and wheel.library in compiled and not wheel.compiled]
    return tuple(f"{wheel.library} {wheel.version} is installed without compiled parts, which is slower" for wheel in wheels)


def _is_armv6(facts: Facts) -> bool:
    """Where Raspberry Pi OS does not report its board, the oldest is assumed: its software runs on all."""
    return bool(ARMV6.match(facts.model)) or (facts.system == "raspbian" and not facts.model)


def _release_numbers(version: str) -> tuple[int, ...]:
    match = NUMBERS.match(version)
    return release(match[0])[0] if match else ()


def _pair(version: str) -> tuple[int, int]:
    """`3.11.2` → (3, 11); (0, 0) where it is not a version."""
    match = re.match(r"(\d+)\.(\d+)", version)
    return (int(match[1]), int(match[2])) if match else (0, 0)


def _dotted(version: tuple[int, int]) -> str:
    return f"{version[0]}.{version[1]}"
