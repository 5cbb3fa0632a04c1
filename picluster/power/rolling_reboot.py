"""Reboots and shuts down nodes in an order that keeps the addresses available."""

from __future__ import annotations

import math
from collections.abc import Iterable, Sequence
from functools import partial

from picluster.agent.clients.cluster import ANSWER_S, Cluster
from picluster.agent.clients.health import explain_majority_loss
from picluster.agent.clients.restart_order import sort_for_restart
from picluster.core.model.inventory import Inventory, Node
from picluster.errors import AccessError, LoginError, OfflineError, ProvisionError, TrustError
from picluster.power.last_copies import stop_and_copy_before_shutdown
from picluster.power.outlets import list_nodes_on_same_outlets
from picluster.power.reboots import RECONNECT_PAUSE_S, GetBootId, reboot, request_reboot
from picluster.provision.nodes.calls import send_quietly
from picluster.provision.nodes.pool import NodePool, Outcome
from picluster.provision.nodes.shell import Shell

DOWN_S = 120.0
"""How long a node may take to shut down: systemd gives a service that does not end 90 s."""


def reboot_all(cluster: Cluster, nodes: Sequence[Node]) -> dict[str, Outcome[None]]:
    """Reboot the nodes all at once, wait until each is back, and return the outcomes by node.

    Their services first move to nodes that stay. If no majority stays, services with copied data are stopped and copied
    first, and started again afterwards.
    """
    leaving_nodes = [node.name for node in nodes]

    def drain_and_reboot(node: Node, shell: Shell) -> None:
        with cluster.drain_node(node.name, leaving_nodes):
            reboot(cluster.pool, node, shell, cluster.pause)

    with stop_and_copy_before_shutdown(cluster, leaving_nodes, "reboot"):
        return cluster.pool.run_on_each(nodes, drain_and_reboot, math.inf)


def reboot_rolling(cluster: Cluster, nodes: Iterable[Node]) -> dict[str, Outcome[None]]:
    """Reboot one after the other; each has to be back, with its agent and its services, before the next one."""
    return cluster.run_one_by_one(nodes, partial(reboot, cluster.pool, pause=cluster.pause), math.inf, "rebooting")


def shut_down(cluster: Cluster, nodes: Sequence[Node]) -> dict[str, Outcome[None]]:
    """Shut the nodes down, wait until none answers, and return the outcome for each.

    Nodes that do not vote go first, then voters, then holders; the nodes of each group go at once. Their services first move
    to nodes that stay. If no majority stays, services with copied data are stopped and copied first.
    """
    voters = cluster.inventory.configuration.voters
    holders = frozenset(cluster.fetch_health().holders.values())
    ordered = sort_for_restart(cluster.inventory, nodes, holders)
    leaving_nodes = [node.name for node in nodes]
    groups = [
        [node for node in ordered if node.name not in voters and node.name not in holders],
        [node for node in ordered if node.name in voters and node.name not in holders],
        [node for node in ordered if node.name in holders],
    ]
    outcomes: dict[str, Outcome[None]] = {}

    def drain_and_power_off(node: Node, shell: Shell) -> None:
        with cluster.drain_node(node.name, leaving_nodes):
            _power_off_and_wait(cluster, node, shell)

    with stop_and_copy_before_shutdown(cluster, leaving_nodes, "shutdown") as nodes_staying_off:
        for group in filter(None, groups):
            outcomes |= cluster.pool.run_on_each(group, drain_and_power_off, math.inf)
        nodes_staying_off |= {name for name, outcome in outcomes.items() if outcome.ok}
    return {node.name: outcomes[node.name] for node in nodes}


def _power_off_and_wait(cluster: Cluster, node: Node, shell: Shell) -> None:
    """Shut one node down, and wait until it does not answer. Call this in the node's thread. Raises ProvisionError."""
    pool = cluster.pool
    request_reboot(shell, "poweroff")
    pool.disconnect(node.name)
    cluster.make_stage_reporter(node.name)("shutting down")
    for _ in cluster.make_wait(DOWN_S):
        cluster.pause(RECONNECT_PAUSE_S)
        try:
            pool.get_shell(node)
        except TrustError:
            raise
        except OfflineError as error:
            raise ProvisionError(f"it is shutting down, but {error}; check it before you pull its plug") from error
        except LoginError:
            continue  # a system that is going down refuses logins
        except AccessError:
            return
        pool.disconnect(node.name)
    raise ProvisionError(f"still responding {DOWN_S:.0f} s after the shutdown command; check it before you pull its plug")


def find_objection_to_power_cut(pool: NodePool, inventory: Inventory, nodes: Sequence[Node], own_boot_id: str = "") -> str:
    """Return why these nodes should not lose their power now, or an empty string if they may.

    The cluster has to keep a majority. This machine, known by `own_boot_id`, must not be among them, since it could not
    switch its own power on again.
    """
    accounts = Cluster(pool, inventory).fetch_agent_reports()
    affected_nodes = list_nodes_on_same_outlets(inventory, nodes)
    if objection := explain_majority_loss(inventory, accounts, [node.name for node in affected_nodes]):
        return f"{objection}; no floating address would answer"
    answering_nodes = [node for node in affected_nodes if node.name in accounts]
    boot_ids = send_quietly(pool, answering_nodes, GetBootId(), ANSWER_S)
    local_node = next((name for name, boot in boot_ids.items() if own_boot_id and boot.value == own_boot_id), None)
    return f"this machine is {local_node}, and would not be able to turn itself back on" if local_node else ""
