"""What cards are made of in tests: an image, a node, and cards of cardboard, which are files and can be made to fail."""

from __future__ import annotations

import errno
import hashlib
import io
import os
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import BinaryIO

from picluster.cards.card import Card, KeyPair
from picluster.cards.first_boot_kind import detect_mechanism
from picluster.cards.flashing.boot_partition import FILES_TO_READ, build_boot_files
from picluster.cards.flashing.card_progress import CardState
from picluster.cards.flashing.card_writer import CardJob
from picluster.cards.flashing.flash import OnProgress, Outcome, flash_image
from picluster.cards.flashing.stream import Source
from picluster.cards.system.fat import BootFat
from picluster.errors import ImageError

OFFSET = 8 << 20
"""Where the boot partition of an image of `tests.images_made` begins."""
PUBLIC = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIGZha2VrZXlmYWtla2V5ZmFrZWtleWZha2VrZXlmYWs="
PRIVATE = "-----BEGIN OPENSSH PRIVATE KEY-----\nb3BlbnNzaC1rZXktdjEAAAAABG5vbmU=\n-----END OPENSSH PRIVATE KEY-----\n"


def card_of(node: str, instance: str = "one") -> Card:
    return Card("home", node, "pi", f"{PUBLIC} controller", KeyPair(PRIVATE, f"{PUBLIC} {node}"), f"picluster-{instance}")


@dataclass
class FileSource:
    """An image that is a plain file. It may say more of itself than is true, and be slow or broken."""

    path: Path
    size: int | None = None
    sha256: str | None = None
    opened: int = 0
    before_read: Callable[[int], None] = lambda _: None

    @property
    def name(self) -> str:
        return self.path.name

    def open(self) -> BinaryIO:
        self.opened += 1
        return _Told(self.path.read_bytes(), self.before_read)


class _Told(io.BytesIO):
    def __init__(self, content: bytes, before_read: Callable[[int], None]) -> None:
        super().__init__(content)
        self._before_read = before_read

    def read(self, size: int | None = -1) -> bytes:
        self._before_read(self.tell())
        return super().read(size)


@dataclass
class CardboardCard:
    """A file in the place of a device."""

    path: Path
    size: int | None = 4_000_000_000
    sector: int = 512
    flips_at: int | None = None
    """Where it gives another byte than it was given."""
    breaks_at: int | None = None
    """From where on it takes nothing."""
    loses: bytes = b""
    """Content that becomes zeros where it is synchronised: a card that says yes to everything."""
    changes_at_sync: int | None = None
    """After how many calls of `sync` somebody puts another card into the reader."""
    written: list[tuple[int, int]] = field(default_factory=list)
    """Offset and length, in their order."""
    called: list[str] = field(default_factory=list)
    """The methods, in their order; of equal ones that follow each other one."""
    finished: bool = False
    closed: bool = False

    def __post_init__(self) -> None:
        self.path.touch()

    def write(self, offset: int, data: memoryview) -> None:
        self._call("write")
        assert offset % self.sector == len(data) % self.sector == 0
        if self.breaks_at is not None and offset + len(data) > self.breaks_at:
            raise ImageError(f"{self.path} does not take what is written: {os.strerror(errno.EIO)}")
        with self.path.open("r+b") as file:
            file.seek(offset)
            file.write(data)
        self.written.append((offset, len(data)))

    def read(self, offset: int, into: memoryview) -> None:
        self._call("read")
        with self.path.open("rb") as file:
            file.seek(offset)
            into[:] = file.read(len(into))
        if self.flips_at is not None and offset <= self.flips_at < offset + len(into):
            into[self.flips_at - offset] ^= 1

    def sync(self) -> None:
        self._call("sync")
        if self.loses:
            content = self.path.read_bytes()
            self.path.write_bytes(content.replace(self.loses, bytes(len(self.loses))))

    def require_same_card(self) -> None:
        if self.changes_at_sync is not None and self.called.count("sync") >= self.changes_at_sync:
            raise ImageError(f"the card in {self.path} was changed while it was written")

    def finish(self) -> None:
        self.finished = True

    def close(self) -> None:
        self.closed = True

    def _call(self, method):
        if self.called[-1:] != [method]:
            self.called.append(method)


def make(source: Source, cards: Sequence[tuple[Card, CardboardCard]], watch: OnProgress | None = None) -> list[Outcome]:
    """All of them."""
    jobs = [CardJob(card, lambda cardboard=cardboard: cardboard) for card, cardboard in cards]  # type: ignore[misc]
    return flash_image(source, jobs, BootFat, detect_mechanism, watch or (lambda _: None))


def watched() -> tuple[list[CardState], OnProgress]:
    """What was told, in its order."""
    told: list[CardState] = []
    return told, told.extend


def files_of(card: Card, image: Path) -> dict[str, bytes]:
    """What has to be on the boot partition of a card that is made from this image."""
    boot = BootFat(image, OFFSET)
    existing = {path: content for path in FILES_TO_READ if (content := boot.read(path)) is not None}
    return {file.path: file.content for file in build_boot_files(detect_mechanism(existing), card, existing)}


def sha256(path: Path) -> str:
    return hashlib.sha256(path.read_bytes()).hexdigest()
