"""Has the replicator open and close a service's volumes. Each function returns an exit code."""

from __future__ import annotations

import os
from contextlib import suppress

from picluster.core.model.volume_notes import NOTES_DIR, RESTARTING_S, SOCKET, STARTING_S
from picluster.core.system.request_client import RequestClient
from picluster.runtime.places import PYTHON
from picluster.runtime.system.notes import complain
from picluster.runtime.system.opening_note import note_answer, note_request

ANSWER_S = 3_600.0
OPEN_ATTEMPTS = 3


class _ReplicatorError(Exception):
    def __str__(self) -> str:
        return super().__str__().encode(errors="replace").decode()

    @property
    def is_restart(self) -> bool:
        """Whether the replicator has ended before its answer, and so has refused nothing."""
        return isinstance(self.__cause__, ConnectionResetError | BrokenPipeError)


def _ask_replicator(start_s: float, **request: str) -> str:
    client = RequestClient(f"{NOTES_DIR}/{SOCKET}", "replicator", "picluster-volumes", _ReplicatorError, confirms=False)
    return str(client.ask(request, ANSWER_S, start_s).get("data", ""))


def open_volume(volume: str, service: str) -> int:
    """Have the current data mounted. A note tells the executor that the start waits, or was refused."""
    note_request(volume)
    attempts = 0
    while True:
        try:
            answer = _ask_replicator(STARTING_S, do="open", volume=volume, service=service)
        except _ReplicatorError as error:
            if error.is_restart and (attempts := attempts + 1) < OPEN_ATTEMPTS:
                continue
            note_answer(volume, str(error) or "no reason was given")
            complain(f"{volume} cannot be used here: {error}")
            return 1
        note_answer(volume, "")
        complain(f"{volume}: {answer}")
        return 0


def close_volume(volume: str, service: str) -> int:
    try:
        _ask_replicator(RESTARTING_S, do="close", volume=volume, service=service)
    except _ReplicatorError as error:
        complain(f"{volume} cannot be closed: {error}")
        return 1
    return 0


def release_volumes(service: str, *volumes: str) -> int:
    return int(any(close_volume(volume, service) for volume in volumes))


def check_folders(service: str, *folders: str) -> int:
    """Refuse unless these folders, which are not copied, have the data on which the service may start.

    Each is VOLUME=PATH. A program applies the same rule if the node has no replicator, and reports a refusal.
    """
    with suppress(_ReplicatorError):
        _ask_replicator(0.0, do="admit-folders", service=service, folders="\n".join(folders))
        return 0
    command = [PYTHON, "-m", "picluster.volumes.system.folder_gate", service, *folders]
    code = os.spawnv(os.P_WAIT, PYTHON, command)  # noqa: S606  it needs no shell
    return 0 if code in (0, 1) else 1  # 1: the node still has a release without that module
