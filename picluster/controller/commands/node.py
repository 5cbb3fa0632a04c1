"""Add, remove or replace nodes of a running cluster.

    picluster node add pi4 --address 192.168.1.24      add it to the inventory and set it up
    picluster node add pi4 --voter                     make it a voter, even if it is already in the inventory
    picluster node remove pi3 --reset                  move its apps, data and vote away, and uninstall picluster
    picluster node replace pi2                         stop it, write a new card, and set up the new pi2

It edits the inventory, keeps its comments, and updates all nodes. Your other edits wait for `picluster up`.
After an interruption, run it again. See docs/guides/nodes.md.

Exit code 0: done; 1: done, but a node is not up to date or the new one is unhealthy; 2: not done.
"""

from __future__ import annotations

from picluster.core.console.command import CommandGroup, Subcommand

COMMAND = CommandGroup(
    Subcommand(
        "add",
        "add a node to the inventory of a running cluster and set it up",
        "picluster.controller.cluster.commands.node_add",
        "    picluster node add pi4 --address 192.168.1.24    add the Pi at this address\n"
        "    picluster node add pi4 --voter                   also give it a vote, even if it was added before\n\n"
        "After an interruption, run the command again. See docs/guides/nodes.md.",
    ),
    Subcommand(
        "remove",
        "move a node's apps, replicas, backups and vote to the other nodes, and remove it",
        "picluster.controller.cluster.commands.node_remove",
        "    picluster node remove pi3 --reset    remove pi3 and uninstall picluster from it\n"
        "    picluster node remove pi3 --gone     remove a Pi that is permanently off, and rebuild its replicas\n\n"
        "After an interruption, run the command again. See docs/guides/nodes.md.",
    ),
    Subcommand(
        "replace",
        "replace a node's board or card, keeping its name",
        "picluster.controller.cluster.commands.node_replace",
        "    picluster node replace pi2               stop pi2, write a new card and set it up\n"
        "    picluster node replace pi2 --wait 10m    stop pi2 and wait for a card that you write yourself\n\n"
        "See docs/guides/nodes.md.",
    ),
)
