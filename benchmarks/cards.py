"""What ten cards from one image cost, beside ten plain decompressing copies of it: `make bench-cards`.

    plain       xz --decompress --stdout image.img.xz > pi1.img, and so on, one after the other, each forced to the disk
    at once     ten image files prepared by one run of picluster: decompressed once
    one by one  ten runs, each of which decompresses for itself

Plain copies are not customised, and hold their zeros as blocks of the disk. The goal of `at once` is at most 1.3 times the
time and the disk of `plain`. The image is made up: a boot partition as on Raspberry Pi OS, and a root file system of which
two fifths are zeros and the rest compresses to about a half, as in the real ones.

    make bench-cards ARGS="--cards 10 --megabytes 1000"

It needs xz, mtools, dosfstools, e2fsprogs, and room for the cards where temporary files go (TMPDIR).
"""

from __future__ import annotations

import argparse
import os
import random
import resource
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from picluster.cards.card import Card, KeyPair
from picluster.cards.first_boot_kind import detect_mechanism
from picluster.cards.flashing.card_writer import CardJob
from picluster.cards.flashing.flash import flash_image
from picluster.cards.flashing.stream import Image
from picluster.cards.system.decompression import examine_image_file
from picluster.cards.system.fat import BootFat
from picluster.cards.system.image_file import ImageFile
from tests.images_made import TRIXIE, make_image

GOAL = 1.3
MB = 1_000_000
MIB = 1 << 20
ZEROS_OF_TEN = 4
PUBLIC = f"ssh-ed25519 {'A' * 68}"
PRIVATE = "-----BEGIN OPENSSH PRIVATE KEY-----\nAAAA\n-----END OPENSSH PRIVATE KEY-----\n"


@dataclass(frozen=True, slots=True)
class Cost:
    """Of all cards."""

    took_s: float
    cpu_s: float
    """Of this process and those that it started."""
    disk: int
    """Bytes, as the file system counts blocks."""


def main() -> int:
    parser = argparse.ArgumentParser(
        prog="make bench-cards", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--cards", type=int, default=10, metavar="N", help="how many (default: 10)")
    parser.add_argument("--megabytes", type=int, default=1000, metavar="MB", help="of the image's content (default: 1000)")
    arguments = parser.parse_args()
    names = [f"pi{number}" for number in range(1, arguments.cards + 1)]
    with tempfile.TemporaryDirectory(prefix="picluster-cards-") as directory:
        place = Path(directory)
        image = compressed_image(place, arguments.megabytes * MB)
        print(
            f"{arguments.cards} cards of {arguments.megabytes} MB, {image.stat().st_size // MB} MB as {image.name}",
            file=sys.stderr,
        )
        ways: dict[str, Callable[[], None]] = {
            "plain": lambda: plain(image, place, names),
            "at once": lambda: prepared(image, place, names),
            "one by one": lambda: each(prepared, image, place, names),
        }
        costs = {way: cost(do, place, names) for way, do in ways.items()}
    print("\n".join(table(costs)))
    at_once = costs["at once"]
    base = costs["plain"]
    return 0 if max(at_once.took_s / base.took_s, at_once.disk / base.disk) <= GOAL else 1


def compressed_image(place: Path, size: int) -> Path:
    """Always the same: of a seed."""
    boot = 512 * MIB if size > 2 * 512 * MIB else 64 * MIB
    image = make_image(place / "image.img", TRIXIE, boot_size=boot, root_size=size - boot - 8 * MIB & -MIB)
    chance = random.Random(1)
    with image.open("r+b") as file:
        # Over the root file system, which nobody mounts here.
        for offset in range(8 * MIB + boot, size - MIB, MIB):
            if chance.randrange(10) >= ZEROS_OF_TEN:
                file.seek(offset)
                file.write(chance.randbytes(MIB // 2) + bytes(range(256)) * (MIB // 512))
    subprocess.run(["xz", "-T0", "-1", str(image)], check=True)
    return image.with_name(f"{image.name}.xz")


def plain(image: Path, place: Path, names: Sequence[str]) -> None:
    for name in names:
        with (place / f"{name}.img").open("wb") as file:
            subprocess.run(["xz", "--decompress", "--stdout", str(image)], stdout=file, check=True)
            os.fsync(file.fileno())


def prepared(image: Path, place: Path, names: Sequence[str]) -> None:
    jobs = [CardJob(card_of(name), partial(ImageFile, place / f"{name}.img"), check=False) for name in names]
    for outcome in flash_image(Image(examine_image_file(image)), jobs, BootFat, detect_mechanism, lambda _: None):
        if outcome.failure is not None:
            raise outcome.failure


def each(do: Callable[[Path, Path, Sequence[str]], None], image: Path, place: Path, names: Sequence[str]) -> None:
    for name in names:
        do(image, place, [name])


def card_of(name: str) -> Card:
    return Card("bench", name, "pi", PUBLIC, KeyPair(PRIVATE, PUBLIC), f"bench-{name}")


def cost(do: Callable[[], None], place: Path, names: Sequence[str]) -> Cost:
    """Of doing it, and nothing is left."""
    os.sync()
    began_s = time.monotonic()
    began_cpu_s = cpu_s()
    do()
    took_s = time.monotonic() - began_s
    used_s = cpu_s() - began_cpu_s
    made = [place / f"{name}.img" for name in names]
    disk = sum(path.stat().st_blocks * 512 for path in made)
    for path in made:
        path.unlink()
    return Cost(took_s, used_s, disk)


def cpu_s() -> float:
    both = [resource.getrusage(who) for who in (resource.RUSAGE_SELF, resource.RUSAGE_CHILDREN)]
    return sum(used.ru_utime + used.ru_stime for used in both)


def table(costs: dict[str, Cost]) -> list[str]:
    base = costs["plain"]
    lines = [f"{'':<12}{'time':>9}{'×':>7}{'processor':>12}{'disk':>11}{'×':>7}"]
    for way, one in costs.items():
        took = one.took_s / base.took_s
        disk = one.disk / base.disk
        lines.append(f"{way:<12}{one.took_s:>7.1f} s{took:>7.2f}{one.cpu_s:>10.1f} s{one.disk // MB:>8} MB{disk:>7.2f}")
    return [*lines, f"goal: at once at most × {GOAL}, of time and of disk"]


if __name__ == "__main__":
    sys.exit(main())
