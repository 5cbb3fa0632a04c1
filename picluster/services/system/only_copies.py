"""Reports what failed updates and rollbacks have set aside of volumes without snapshots. The replicator reports the rest,
but runs only in clusters with replicas."""

from __future__ import annotations

import time
from collections.abc import Collection
from contextlib import suppress
from functools import partial
from pathlib import Path

from picluster.agent.companion.agent_client import AgentClient
from picluster.agent.requests import OnlyCopiesKept
from picluster.errors import ControlError
from picluster.volumes.system.kept_data import UPDATE_COPIES, OnlyCopyWatch

PERIOD_S = 5.0


def report_only_copies(volumes: Collection[str], watch: AgentClient, place: Path = UPDATE_COPIES) -> None:
    """Tell the agent which of these volumes have such data, until the companion stops."""

    def report(volume: str, folder: str, kinds: tuple[str, ...]) -> None:
        with suppress(ControlError):
            watch.ask(OnlyCopiesKept(volume, folder, kinds))

    folders = [OnlyCopyWatch(place / volume, partial(report, volume), time.monotonic) for volume in volumes]
    while not watch.ended:
        for folder in folders:
            folder.poll()
        watch.rest(PERIOD_S)
