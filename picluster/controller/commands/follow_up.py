"""For verbs that go on with other verbs."""

from __future__ import annotations

import argparse
from collections.abc import Callable, Sequence
from contextlib import suppress

from picluster.backup.commands.over_ssh import cluster
from picluster.controller.commands.up import UpRun, add_arguments, read
from picluster.core.console.dialogue import show_message
from picluster.core.texts.amounts import listed
from picluster.errors import BackupError
from picluster.provision.commands.ssh_session import Session
from picluster.provision.steps import MakeEnvironment


def arguments_of(add: Callable[[argparse.ArgumentParser], None], *words: str, **values: object) -> argparse.Namespace:
    """What the verb with this `add_arguments` gets for these words."""
    parser = argparse.ArgumentParser()
    add(parser)
    return argparse.Namespace(**vars(parser.parse_args(words)) | values)


def renew_daemons(there: Session, names: Sequence[str]) -> list[str]:
    """After a change of nodes, voters or keys: replicators go to new voters, and backups get the new host keys and the new
    archive of this controller's files. Other software is left to `up`. Returns what went wrong."""
    if not names or not any(service.volumes for service in read(there.path)[0].services):
        return []
    words = ("--yes", "--json", "--only", "agent")
    plans = UpRun(there, arguments_of(add_arguments, *words, "--dry-run")).once(names).plan.nodes
    if other := [
        plan.node for plan in plans if plan.problem or any(isinstance(step, MakeEnvironment) for step in plan.steps)
    ]:
        there.watcher.leave()
        show_message(f"! copies and backups on {listed(other)} learn of this with the next picluster up")
    own = [name for name in names if name not in other]
    report = UpRun(there, arguments_of(add_arguments, *words)).once(own).report if own else None
    relist_backups(there, own)
    return [f"{node.node} needs picluster up: {node.text}" for node in (report.failed if report else ())]


def relist_backups(there: Session, names: Sequence[str]) -> None:
    """A node with a new card knows of no backup, and the others may know of some that are gone. A listing corrects both."""
    there.watcher.leave()
    with suppress(BackupError), cluster(argparse.Namespace(inventory=there.path), ()) as backups:  # if there are none
        if backups.inventory.backup and backups.inventory.backup.node in ("", *names) and backups.named(names):
            backups.run(["backup", "--list"], backups.named(names))
