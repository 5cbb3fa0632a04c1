"""The requests by which a container gets a fresh layer (`picluster.provision.remote.edits.fresh_layer`)."""

from __future__ import annotations

import posixpath
from collections.abc import Iterable, Mapping
from typing import ClassVar, TypeVar

from picluster.core.frozen import frozen_dataclass
from picluster.core.model.services import Service
from picluster.provision.nodes.requests import RemoteRequest, last_answer
from picluster.provision.nodes.shell import Answer
from picluster.runtime.layer_places import BY_OWNER, FRESH_REQUESTS
from picluster.services.layers.usage import locate_layer
from picluster.services.updates.node_paths import RECORDS

LARGE_BYTES = 100_000_000
NOTICEABLE_BYTES = 1_000_000
ROOM_TO_START_BYTES = 10_000_000
Value = TypeVar("Value")


@frozen_dataclass
class LayerSize:
    bytes: int
    free_bytes: int
    """The room that is left in its volume."""

    @property
    def is_large(self) -> bool:
        """Whether it is worth asking if the owner wants to keep it."""
        return self.bytes >= min(LARGE_BYTES, max(NOTICEABLE_BYTES, self.free_bytes))

    @property
    def fills_volume(self) -> bool:
        return self.free_bytes < ROOM_TO_START_BYTES <= self.bytes


class _LayerRequest(RemoteRequest[Value]):
    do = "fresh_layer"
    step: ClassVar[str]
    service: Service

    def message(self) -> Mapping[str, object]:
        top, files = locate_layer(self.service)
        return {
            "step": self.step,
            "request": f"{FRESH_REQUESTS}/{self.service.name}",
            "volume": top,
            "is_copied": bool(self.service.layer) and self.service.locate_layer_files()[0].is_copied,
            "layer": posixpath.dirname(files),
        }


class MeasureLayer(_LayerRequest[LayerSize | None]):
    """The answer is None while the volume is closed."""

    step = "measure"

    def read(self, answers: Iterable[Answer]) -> LayerSize | None:
        answer = last_answer(answers, "layer")
        return None if answer["bytes"] is None else LayerSize(answer["bytes"], answer["free_bytes"])


class RequestFreshLayer(_LayerRequest[None]):
    """The container has to be stopped. With `deletes`, its volume has to be open."""

    step = "request"
    deletes: bool

    def message(self) -> Mapping[str, object]:
        update = f"{RECORDS}/{self.service.unit}.open"
        return {**super().message(), "reason": BY_OWNER, "deletes": self.deletes, "update": update}


class WithdrawFreshLayer(_LayerRequest[bool]):
    """The answer tells whether no start has carried the request out."""

    step = "withdraw"

    def read(self, answers: Iterable[Answer]) -> bool:
        return bool(last_answer(answers, "layer")["was_pending"])
