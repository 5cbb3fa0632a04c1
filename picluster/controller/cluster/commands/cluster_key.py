"""Replaces the cluster key, for `picluster key rotate` and after a node was removed that still has it."""

from __future__ import annotations

from functools import partial
from pathlib import Path

from picluster.agent.configuration import read_keyring
from picluster.controller.cluster import config_push
from picluster.controller.cluster.commands import final_plan
from picluster.controller.cluster.commands.key_step import rotate_key_file
from picluster.controller.cluster.key_rotation import KeyFile, KeyRotation
from picluster.controller.plan.commands.local_copy import guard_push
from picluster.controller.plan.commands.up_settings import UpSettings
from picluster.core.console.dialogue import show_message
from picluster.inventory.files import read_for_nodes
from picluster.provision.commands.console import choose_watcher
from picluster.provision.commands.ssh_session import identify_controller, open_session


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
