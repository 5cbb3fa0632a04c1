"""Finds the shares of running services whose server does not answer, and marks them for the executor's reports.

A process that waits for an NFS server counts towards the load average. So an idle node probes nothing, and a NAS may sleep.
"""

from __future__ import annotations

import errno
import os
import threading
from collections.abc import Callable, Collection, Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path

from picluster.agent.companion.agent_client import AgentClient
from picluster.core.model.service_notes import silent_share_name
from picluster.core.model.services import Service, ServiceState
from picluster.errors import ControlError

PERIOD_S = 30.0
"""The time between probes, and how long a server may take to answer. Its disks may have to spin up."""
LEAST_LOAD = 0.5
NO_ANSWER = (errno.EHOSTDOWN, errno.EHOSTUNREACH, errno.ENOTCONN, errno.ETIMEDOUT)
"""The errors of mounts that give up instead of waiting, such as SMB. Others say nothing about the server."""


class ShareProbes:
    """Each probe has a thread of its own, since it blocks for as long as the server is off."""

    def __init__(self, run_dir: Path, probe: Callable[[str], object]) -> None:
        self._run_dir = run_dir
        self._probe = probe
        self._unanswered: dict[str, threading.Thread] = {}

    @property
    def is_waiting(self) -> bool:
        return bool(self._unanswered)

    def probe(self, shares: Collection[str]) -> None:
        """Probe the shares. One is marked if its last probe still waits, or if two in a row fail."""
        for share, thread in self._unanswered.copy().items():
            if share not in shares and not thread.is_alive():
                self.clear(share)
        for share in shares:
            earlier = self._unanswered.get(share)
            if earlier and earlier.is_alive():
                self._mark(share)
                continue
            ask = partial(self._ask_server, share, has_failed=share in self._unanswered)
            thread = threading.Thread(target=ask, daemon=True)
            self._unanswered[share] = thread
            thread.start()

    def clear(self, share: str) -> None:
        self._unanswered.pop(share, None)
        (self._run_dir / silent_share_name(share)).unlink(missing_ok=True)

    def _mark(self, share: str) -> None:
        (self._run_dir / silent_share_name(share)).touch()
        if share not in self._unanswered:  # the answer has just come
            self.clear(share)

    def _ask_server(self, share: str, *, has_failed: bool) -> None:
        try:
            self._probe(share)
        except OSError as error:
            if error.errno in NO_ANSWER:
                if has_failed:
                    self._mark(share)
                return
        self.clear(share)


def watch_shares(
    services: Sequence[Service],
    run_dir: Path,
    watch: AgentClient,
    read_load: Callable[[], float] = lambda: os.getloadavg()[0],
    probe: Callable[[str], object] = os.statvfs,
) -> None:
    """Probe the shares of the services that run here while the node is busy or a share is silent, until the companion
    stops."""
    shares_by_service = {service.name: service.container.shares for service in services if service.container}
    probes = ShareProbes(run_dir, probe)
    for shares in shares_by_service.values():
        for share in shares:
            probes.clear(share)  # an earlier companion may have marked it
    while not watch.ended:
        if probes.is_waiting or read_load() >= LEAST_LOAD:
            with suppress(ControlError):
                running = (name for name, report in watch.get_own_services().items() if report.state is ServiceState.RUNNING)
                probes.probe({share for name in running for share in shares_by_service.get(name, ())})
        watch.rest(PERIOD_S)
