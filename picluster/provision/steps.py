"""What all steps have in common. Each kind stands beside the code that applies it, in a folder `remote`, and its module
travels to a node with the first step of that kind.

Every step can be repeated without harm, so an interrupted run is simply started again.
"""

from __future__ import annotations

import hashlib
from collections.abc import Callable, Iterator
from dataclasses import field
from typing import TYPE_CHECKING

from picluster.core.frozen import frozen_dataclass
from picluster.core.model.serialization import LOCAL, Variant

if TYPE_CHECKING:
    from picluster.provision.remote.step_context import StepContext

MAX_INLINE_BYTES = 64 * 1024
"""The size of the largest file of a service, and of the pieces of an archive. Only the inventory may be larger."""


@frozen_dataclass
class Blob:
    """Bytes that are sent beside the steps, at most once to a node, which stores them under their digest."""

    data: bytes = field(default=b"", repr=False, metadata=LOCAL)
    name: str = ""
    """The name that messages use, such as `zeroconf-0.149.17-….whl`."""
    digest: str = ""
    """The hexadecimal SHA-256 of the content. Without it, this and `size` are taken from `data`."""
    size: int = 0

    def __post_init__(self) -> None:
        if not self.digest:
            object.__setattr__(self, "digest", hashlib.sha256(self.data).hexdigest())
            object.__setattr__(self, "size", len(self.data))

    def pieces(self) -> Iterator[bytes]:
        yield self.data


@frozen_dataclass
class StoredBlob(Blob):
    """A blob that is too large to keep in memory. Its content may be fetched just before it is sent."""

    read: Callable[[], Iterator[bytes]] = field(default=lambda: iter(()), repr=False, compare=False, metadata=LOCAL)

    def pieces(self) -> Iterator[bytes]:
        return self.read()


class Step(Variant):
    """One action on a node. Each kind is a frozen dataclass that inherits directly from this."""

    __slots__ = ()
    secret = False
    """Whether it contains secrets, which must not be shown."""

    @property
    def blobs(self) -> tuple[Blob, ...]:
        """What the node must receive before it applies this step."""
        return ()

    @property
    def may_touch_folders(self) -> bool:
        """Whether it might write into the folder of a volume. The steps of an everyday edit cannot."""
        return True

    @property
    def emptied_paths(self) -> tuple[str, ...]:
        """The files that it may leave missing or blank, which is then no damage of the card."""
        return ()

    def apply(self, context: StepContext) -> bool:
        """Return whether anything has changed. Raises Failure."""
        raise NotImplementedError

    def clean_up(self, context: StepContext) -> None:
        """Called after the last step of a run has succeeded."""
