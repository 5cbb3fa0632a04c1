"""A cluster's state in a few plain lines, for screens without the dashboard, as on its nodes."""

from __future__ import annotations

from picluster.core.conditions.cluster import list_cluster_problems
from picluster.core.model.snapshot import ClusterSnapshot
from picluster.core.texts.layout import format_table
from picluster.core.texts.services import describe_place
from picluster.dashboard.summary_sentence import describe_cluster_state


def summarize_cluster(snapshot: ClusterSnapshot) -> str:
    """Return plain text with a line for the cluster, then one for each floating address, node, service and further
    problem."""
    rows = [(floating.name, floating.address, f"held by {floating.holder or 'nobody'}") for floating in snapshot.addresses]
    rows += [(node.name, node.endpoint.rpartition(":")[0], node.state.value) for node in snapshot.nodes]
    lines = format_table(rows, indent="  ")
    services = (f"  {service.name}: {describe_place(service)}" for service in snapshot.services)
    headline = describe_cluster_state(snapshot)
    other_problems = (f"! {problem}" for problem in list_cluster_problems(snapshot) if str(problem) != headline)
    return "\n".join([f"{snapshot.cluster}: {headline}", *lines, *services, *other_problems, *snapshot.notices]) + "\n"
