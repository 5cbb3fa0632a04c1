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

from picluster.core.frozen import frozen_dataclass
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
FINAL = re.compile(r"(\d+(?:\.\d+)*)(?:\.post(\d+))?")
"""A final version (PEP 440), without pre-releases and local versions: its numbers, and the number of a post-release."""

NUMBERS = re.compile(r"\d+(?:\.\d+)*")


@frozen_dataclass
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
    Library("rich", "13.7", compiled=False),  # without its dependencies, which only Markdown and source code need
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
        """Return a name such as `aarch64-python3.11-glibc2.36`, for messages and for the cache's directory."""
        return f"{self.machine}-python{_format_major_minor(self.python)}-glibc{_format_major_minor(self.libc)}"

    @property
    def interpreter(self) -> str:
        """The interpreter's tag, such as `cp311`, which is also the name of its ABI."""
        return f"cp{self.python[0]}{self.python[1]}"

    @cached_property
    def machines(self) -> tuple[str, ...]:
        """The platform tags that the node supports, best first, such as `manylinux_2_36_aarch64`. piwheels.org builds for
        `linux_armv6l`."""
        return tuple(self._generate_platform_tags())

    @cached_property
    def tags(self) -> tuple[str, ...]:
        """The complete wheel tags, `PYTHON-ABI-PLATFORM`, that the node supports, best first."""
        from packaging.tags import compatible_tags, cpython_tags  # noqa: PLC0415  nodes lack it, and only compare versions

        compiled = cpython_tags(self.python, [self.interpreter], self.machines)
        return tuple(map(str, (*compiled, *compatible_tags(self.python, self.interpreter, self.machines))))

    def _generate_platform_tags(self) -> Iterator[str]:
        """Yield `linux_MACHINE`, and then each manylinux tag that the node's glibc supports, the newest first."""
        yield f"linux_{self.machine}"
        major, minor = self.libc
        if major != 2 or self.machine not in OLDEST_LIBC:
            return
        for version in range(minor, OLDEST_LIBC[self.machine] - 1, -1):
            yield f"manylinux_2_{version}_{self.machine}"
            if version in LEGACY:
                yield f"{LEGACY[version]}_{self.machine}"


@frozen_dataclass
class WheelName:
    """The parts of a wheel's file name: {library}-{version}(-{build})-{pythons}-{abis}-{machines}.whl, PEP 427."""

    library: str
    """Normalised: lower case, hyphens (PEP 503)."""
    version: str
    tags: frozenset[str]

    @classmethod
    def parse(cls, name: str) -> WheelName | None:
        """Parse a wheel's file name, or return None if it is not one."""
        parts = name.removesuffix(".whl").split("-")
        if not name.endswith(".whl") or len(parts) not in (5, 6) or not all(parts):
            return None
        library = re.sub(r"[-_.]+", "-", parts[0]).lower()
        return cls(library, parts[1], frozenset(expand_tag("-".join(parts[-3:]))))

    @property
    def is_compiled(self) -> bool:
        """Whether the wheel has compiled parts, judged by its tags."""
        return not all(tag.endswith("-none-any") for tag in self.tags)


def expand_tag(tag: str) -> Iterator[str]:
    """Yield the tags that a compressed tag stands for: `py2.py3-none-any` gives py2-none-any and py3-none-any."""
    pythons, abis, machines = (part.split(".") for part in tag.split("-"))
    return (f"{python}-{abi}-{machine}" for python in pythons for abi in abis for machine in machines)


def platform_of(facts: Facts) -> Platform:
    """Return the node's processor type and its versions of Python and glibc. The node must have a supported Python."""
    machine = MACHINES.get(facts.architecture, facts.architecture or "unknown")
    if facts.architecture == "armhf" and _is_armv6(facts):
        machine = "armv6l"
    return Platform(machine, _parse_major_minor(facts.python), _parse_major_minor(facts.libc))


def choose_best_wheel(names: Iterable[str], library: str, version: str, tags: Sequence[str]) -> str | None:
    """Return the file name of the wheel of exactly this library and version that matches the earliest of `tags`, or None if
    none matches."""
    rank_by_tag = {tag: rank for rank, tag in enumerate(tags)}
    ranked_names: list[tuple[int, str]] = []
    for name in names:
        wheel = WheelName.parse(name)
        if wheel and (wheel.library, wheel.version) == (library, version):
            ranked_names += [(rank_by_tag[tag], name) for tag in wheel.tags if tag in rank_by_tag]
    return min(ranked_names, default=(0, None))[1]


def find_newest_version(names: Iterable[str], library: Library) -> str | None:
    """Return the library's newest final version among these wheel file names, or None if none is new enough."""
    wheels = filter(None, map(WheelName.parse, names))
    versions = {wheel.version for wheel in wheels if wheel.library == library.name and FINAL.fullmatch(wheel.version)}
    minimum = parse_final_version(library.at_least)
    return max(
        (version for version in versions if parse_final_version(version) >= minimum), key=parse_final_version, default=None
    )


def parse_final_version(version: str) -> tuple[tuple[int, ...], int]:
    """Return a key by which final versions sort: 2.0.1.post3 gives ((2, 0, 1), 3), which is after 2.0.1 and before
    2.0.1.1."""
    final = FINAL.fullmatch(version)
    assert final is not None, f"{version} is not a final version"
    numbers = [int(number) for number in final[1].split(".")]
    while numbers and not numbers[-1]:
        numbers.pop()  # 1.2.0 is 1.2 (PEP 440)
    return tuple(numbers), int(final[2] or -1)


def is_older(version: str, other: str) -> bool:
    """Return whether `version` is an older release than `other`. This is False if either text is not a version."""
    numbers = parse_release_numbers(version)
    other_numbers = parse_release_numbers(other)
    return bool(numbers and other_numbers) and numbers < other_numbers


def describe_uncompiled_wheels(names: Iterable[str]) -> tuple[str, ...]:
    """Return a note for the user about each of these wheel files that lacks its library's compiled parts, and so is
    slower."""
    compiled = {library.name for library in LIBRARIES if library.compiled}
    wheels = [
        wheel for wheel in map(WheelName.parse, names) if wheel and wheel.library in compiled and not wheel.is_compiled
    ]
    return tuple(f"{wheel.library} {wheel.version} is installed without C extensions, which is slower" for wheel in wheels)


def _is_armv6(facts: Facts) -> bool:
    """Return whether the node's board has an ARMv6 processor. That is assumed if Raspberry Pi OS reports no model, since
    ARMv6 software runs on all boards."""
    return bool(ARMV6.match(facts.model)) or (facts.system == "raspbian" and not facts.model)


def parse_release_numbers(version: str) -> tuple[int, ...]:
    """Return the numbers at the start of a version without trailing zeros, or an empty tuple if there are none."""
    match = NUMBERS.match(version)
    return parse_final_version(match[0])[0] if match else ()


def _parse_major_minor(version: str) -> tuple[int, int]:
    """Return (3, 11) for `3.11.2`, or (0, 0) if the text is not a version."""
    match = re.match(r"(\d+)\.(\d+)", version)
    return (int(match[1]), int(match[2])) if match else (0, 0)


def _format_major_minor(version: tuple[int, int]) -> str:
    return f"{version[0]}.{version[1]}"
