"""Decides whether this node's reverse proxy may serve, although it may have missed new access rules while it was away.

After a boot, the proxy starts only when `ACCESS_RULES_CONFIRMED` exists. The companion creates it once a majority has
reported no newer version of the proxy.
"""

from __future__ import annotations

from picluster.core.conditions.reasons import Code
from picluster.core.model.snapshot import ClusterSnapshot, NodeState
from picluster.sites.settings import REVERSE_PROXY

AWAY_S = 5.0
"""A node that had no majority for so long may have missed an `up`. The restart of an agent is shorter."""
REPORTING_S = 60.0
"""A node that has not told its version after so long with a majority is not waited for."""
FRESH_S = 10.0
"""So long after a return, what this node knows of the others' versions may still be from before."""
UNHEARD_STATES = (NodeState.SILENT, NodeState.LEFT)


def judge_access_rules(snapshot: ClusterSnapshot, node: str, together_s: float) -> bool | None:
    """Return whether the node has the newest proxy that the cluster knows, or None if that cannot be told yet.

    `together_s` is for how long it has had a majority.
    """
    reverse_proxy = next((view for view in snapshot.services if view.name == REVERSE_PROXY), None)
    floating = snapshot.find_address(reverse_proxy.address) if reverse_proxy else None
    if (
        reverse_proxy is None
        or floating is None
        or not snapshot.quorum.is_held
        or not (own := reverse_proxy.report_of(node))
    ):
        return None
    if own.find_reason(Code.OUTDATED, Code.NO_EXECUTOR):
        return False if own.find_reason(Code.OUTDATED) else None
    for view in snapshot.nodes:
        report = reverse_proxy.report_of(view.name)
        is_unknown = report is None or report.find_reason(Code.NO_EXECUTOR)
        is_expected = view.name in floating.candidates and view.state not in UNHEARD_STATES
        if is_unknown and is_expected and together_s < REPORTING_S:
            return None
    return True


class AccessRuleWatch:
    """Follows a node's returns to the cluster. While it is there, a newer proxy elsewhere is only an `up` under way."""

    def __init__(self, node: str) -> None:
        self._node = node
        self._alone_since_s: float | None = None
        self._together_since_s: float | None = None
        self.has_been_away = False

    def decide(self, now_s: float, snapshot: ClusterSnapshot, *, is_confirmed: bool) -> bool:
        """Return whether the proxy may serve from now on. `is_confirmed` is whether it may so far."""
        self.has_been_away |= self._alone_since_s is not None and now_s >= self._alone_since_s + AWAY_S
        self._alone_since_s = None if snapshot.quorum.is_held else self._alone_since_s or now_s
        self._together_since_s = (self._together_since_s or now_s) if snapshot.quorum.is_held else None
        together_s = now_s - (self._together_since_s or now_s)
        verdict = judge_access_rules(snapshot, self._node, together_s)
        if verdict is None or (is_confirmed and not self.has_been_away):
            return is_confirmed
        self.has_been_away &= verdict and together_s < FRESH_S
        return verdict
