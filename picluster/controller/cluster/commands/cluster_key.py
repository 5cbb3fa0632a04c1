"""Replaces the cluster key, for `picluster key rotate` and after a node was removed that still has it.

There is no gap: all nodes accept the new key before any node seals with it, and no node seals with the old key any more when
it is removed. Before each step (`picluster.controller.cluster.key_file` has them) all agents have to confirm the one before.
So every node has to be reached: a node that missed a step could not read the others' datagrams afterwards. If one is not
reached, the rotation stops in a working state, and the next run continues it.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from pathlib import Path

from picluster.agent.configuration import read_keyring
from picluster.controller.cluster import config_push
from picluster.controller.cluster.commands import final_plan
from picluster.controller.cluster.commands.key_step import rotate_key_file
from picluster.controller.cluster.config_push import ConfigPusher, PushedFiles, PushResult
from picluster.controller.cluster.key_file import RotationStage, read_rotation_stage
from picluster.controller.plan.commands.local_copy import guard_push
from picluster.controller.plan.commands.up_settings import UpSettings
from picluster.core.console.dialogue import show_message
from picluster.core.frozen import frozen_dataclass
from picluster.core.model.inventory import Inventory
from picluster.core.texts.node_failures import describe_failures_by_reason
from picluster.errors import ProvisionError
from picluster.inventory.files import read_for_nodes
from picluster.provision.commands.console import choose_watcher
from picluster.provision.commands.ssh_session import identify_controller, open_session


@frozen_dataclass
class KeyFile:
    """The controller's key file. `take` takes one step and writes the file."""

    read: Callable[[], bytes]
    take: Callable[[str], object]


class KeyRotation:
    """One rotation of the cluster key, from its present stage to its end."""

    def __init__(self, inventory: Inventory, text: bytes, file: KeyFile, pusher: ConfigPusher) -> None:
        self._inventory = inventory
        self._text = text
        self._file = file
        self._pusher = pusher

    def run(self, emit: Callable[[str], object]) -> bool:
        """Take the remaining steps of the rotation, and push the key file to all nodes after each.

        Returns False if it has only delivered the new key of an earlier run to nodes that lacked it. `emit` gets a sentence
        for each step. Raises ProvisionError if an agent does not run with the pushed key file.
        """
        has_begun = self._stage is not RotationStage.ONE
        push_results = self._push_key()
        if not has_begun and any(push_result.other_key for push_result in push_results):
            emit("an earlier key rotation is now complete on all nodes. Run this again to rotate the key once more")
            return False
        while True:
            step = self._stage.value
            self._file.take(step)
            self._push_key()
            emit(MESSAGE_BY_STEP[step])
            if self._stage is RotationStage.ONE:
                return True

    @property
    def _stage(self) -> RotationStage:
        """The stage of the rotation, read anew from the controller's key file."""
        return read_rotation_stage(self._file.read().decode("ascii", errors="replace"))

    def _push_key(self) -> list[PushResult]:
        """Push the key file to every node, and return their results. Raises ProvisionError unless all agents run with
        it."""
        files = PushedFiles(self._inventory, self._text, self._file.read())
        outcomes = self._pusher.push_files(files, self._inventory.nodes, "sending the key")
        failures = {name: str(outcome.failure) for name, outcome in outcomes.items() if not outcome.ok}
        push_results = {name: outcome.value for name, outcome in outcomes.items() if outcome.value is not None}
        failures |= {name: "no agent is installed" for name, push_result in push_results.items() if not push_result.set_up}
        if failures:
            reasons = "\n".join(f"  {line}" for line in describe_failures_by_reason(failures))
            raise ProvisionError(
                f"every node must be reachable to change the key, or some would be cut off:\n{reasons}\n"
                "Bring these nodes back online or remove them (picluster node remove), then run this again to "
                "resume. The cluster keeps running in the meantime"
            )
        return list(push_results.values())


MESSAGE_BY_STEP = {
    "add": "all nodes accept the new key",
    "swap": "all nodes use the new key",
    "drop": "no node accepts the old key any more",
}


def rotate_cluster_key(path: Path, *, yes: bool, wheels: Path | None) -> bool:
    """Replace the key on all nodes in three steps, and return whether `up` has nothing left to do. Lock the cluster first.

    The key file in the secrets is rewritten, and the final plan gives backups the new one. An interrupted rotation is
    continued. A node that misses a step raises ProvisionError.
    """
    inventory = read_for_nodes(path)[0]
    with open_session(path, inventory, choose_watcher(inventory.nodes)) as session:
        file = session.secrets.cluster_key_path

        def show_below_progress(sentence: str) -> None:
            session.watcher.clear_display()
            show_message(sentence)

        key_file = KeyFile(session.secrets.read_cluster_key, partial(rotate_key_file, file))
        pusher = config_push.ConfigPusher(session.pool, identify_controller(), guard=partial(guard_push, session))
        installed = final_plan.find_applied_settings(session, final_plan.fetch_set_up_nodes(session))
        KeyRotation(*installed.merge_into(*read_for_nodes(path)), key_file, pusher).run(show_below_progress)
        report = final_plan.apply_final_plan(session, UpSettings(yes=yes, wheels=wheels, installed=installed), is_quiet=True)
    [key_id] = read_keyring(file).ids
    print(f"{file}: key {key_id.hex()} is in use, and no other is accepted")
    return final_plan.is_complete(report)
