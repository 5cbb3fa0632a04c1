"""Answers a running trial, and waits for one that an earlier command has left to the nodes."""

from __future__ import annotations

import enum
import time

from picluster.core.portable.atomic import write_atomically
from picluster.provision.remote.node import Node
from picluster.services.updates.node_paths import ANSWER, FOLLOWS, RUN, TRIAL_UNIT, run_path

POLL_S = 0.25
FOLLOWING_S = 8.0
"""How long a node may take to notice that the holder has kept an update."""


class Answer(enum.Enum):
    YES = "yes"
    NO = "no"
    NOT_YET = "not-yet"


def answer_trial(node: Node, group: str, answer: Answer) -> None:
    write_atomically(node.locate(run_path(group, ANSWER)), answer.value.encode())


def await_trial(node: Node, group: str) -> None:
    show_state = ("systemctl", "show", "--property=ActiveState", "--value", "--", TRIAL_UNIT.format(group))
    while node.commands.run(*show_state)[0] not in ("inactive", "failed") and not node.controller.is_disconnected():
        node.controller.report_wait(f"waiting for the earlier update of {group} to end")
        time.sleep(POLL_S)


def end_following(node: Node, group: str, most_s: float = FOLLOWING_S) -> None:
    """Give the node time to conclude the update by itself. Afterwards it no longer does, so that its facts stay true."""
    import fcntl  # noqa: PLC0415  Windows lacks it

    deadline_s = time.monotonic() + most_s
    while (files := list(node.locate(RUN).glob(f"{group}.{FOLLOWS.format('*')}"))) and time.monotonic() < deadline_s:
        time.sleep(POLL_S)
    for file in files:
        with node.locate(run_path(group, "lock")).open("w") as lock:
            fcntl.flock(lock, fcntl.LOCK_EX)
            file.unlink(missing_ok=True)
