"""Upgrade picluster on the nodes, one at a time. Nodes that hold an address go last.

    picluster upgrade               install this machine's version on every node
    picluster upgrade --dry-run     only show the plan

If a node is unhealthy after its upgrade, the others keep their version. No voter is restarted while the
majority depends on it. After an interruption, run it again. See docs/guides/nodes.md.

Exit code 0: all nodes are upgraded and the cluster is healthy; 1: only some are; 2: none.
"""

from __future__ import annotations

import argparse
from collections.abc import Collection
from contextlib import nullcontext
from pathlib import Path

from picluster.agent.clients.cluster import Cluster
from picluster.controller.commands.up import UpRun, add_allow_downgrade, read
from picluster.controller.plan.report import Report
from picluster.controller.plan.up import Survey, Up
from picluster.controller.plan.upgrade import Upgrade
from picluster.inventory.commands.inventory_option import add_inventory, find_inventory
from picluster.provision.commands.console import watcher_for
from picluster.provision.commands.ssh_session import add_yes, alone, open_session

PART = "agent"


def add_arguments(parser: argparse.ArgumentParser) -> None:
    add_inventory(parser)
    parser.add_argument("--dry-run", action="store_true", help="only show what would be done")
    parser.add_argument("--diff", action="store_true", help="show the changes in files")
    add_allow_downgrade(parser)
    parser.add_argument("--wheels", type=Path, metavar="DIR", help="use libraries from there instead of a package index")
    add_yes(parser)
    parser.set_defaults(limit=(), only=(PART,), reboot=False, json=False)


def run(arguments: argparse.Namespace) -> int:
    path = find_inventory(arguments.inventory)
    inventory = read(path)[0]
    with (
        nullcontext() if arguments.dry_run else alone(path, "upgrade"),
        open_session(path, inventory, watcher_for(inventory.nodes)) as opened,
    ):
        return OneByOne(opened, arguments).run()


class OneByOne(UpRun):
    """Like `up`, but one node after the other."""

    def _apply(self, up: Up, survey: Survey, _new: Collection[str]) -> Report:
        inventory = read(self._session.path)[0]
        return Upgrade(inventory, up, Cluster(self._session.pool, inventory)).apply(survey)

    def _hints(self, report: Report) -> list[str]:
        return [line.replace("picluster up", "picluster upgrade") for line in super()._hints(report)]
