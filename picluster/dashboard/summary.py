"""A cluster's state in a few plain lines, for screens without the dashboard, as on its nodes."""

from __future__ import annotations

from picluster.core.conditions.cluster import list_cluster_problems
from picluster.core.model.snapshot import ClusterSnapshot
from picluster.core.texts.app_rows import list_app_rows
from picluster.core.texts.layout import format_table
from picluster.core.texts.services import describe_place
from picluster.dashboard.summary_sentence import describe_cluster_state


def summarize_cluster(snapshot: ClusterSnapshot, *, verbose: bool = False) -> str:
    """Without `verbose`, an app has one line, which also stands for its containers and its address."""
    apps = () if verbose else {view.app for view in snapshot.services}
    addresses = [floating for floating in snapshot.addresses if floating.name not in apps]
    rows = [(floating.name, floating.address, f"held by {floating.holder or 'no node'}") for floating in addresses]
    rows += [(node.name, node.endpoint.rpartition(":")[0], node.state.value) for node in snapshot.nodes]
    lines = format_table(rows, indent="  ")
    views = [(view.name, view) for view in snapshot.services] if verbose else list_app_rows(snapshot.services)
    services = (f"  {name}: {describe_place(view)}" for name, view in views)
    headline = describe_cluster_state(snapshot)
    other_problems = (f"! {problem}" for problem in list_cluster_problems(snapshot) if str(problem) != headline)
    return "\n".join([f"{snapshot.cluster}: {headline}", *lines, *services, *other_problems, *snapshot.notices]) + "\n"
