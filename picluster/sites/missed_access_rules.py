"""Decides whether this node's reverse proxy or VPN may serve, although it may have missed new access rules.

After a boot, each starts only when its file of confirmation exists. The companion creates that once a majority has reported
no newer version of the service.
"""

from __future__ import annotations

from picluster.core.conditions.reasons import AFTER_REMOVAL, Code, Reason
from picluster.core.frozen import frozen_dataclass
from picluster.core.model.inventory import Inventory, Node
from picluster.core.model.snapshot import ClusterSnapshot, NodeState
from picluster.sites.settings import ACCESS_RULES_CONFIRMED, DROP_IN, REVERSE_PROXY
from picluster.sites.vpn.service import DEVICES_CONFIRMED, LIMIT_DROP_IN, find_vpn_service

AWAY_S = 5.0
"""A node that had no majority for so long may have missed an `up`. The restart of an agent is shorter."""
REPORTING_S = 60.0
"""A node that has not told its version after so long with a majority is not waited for."""
FRESH_S = 10.0
"""So long after a return, what this node knows of the others' versions may still be from before."""
UNHEARD_STATES = (NodeState.SILENT, NodeState.LEFT)
PATIENCE_S = 60.0
"""A removal or a new list of devices has no trial, so a node that lacks it after so long has missed it."""


@frozen_dataclass
class AccessGuard:
    """Keeps one service from serving with old access rules."""

    service: str
    confirmation: str
    """The file without which the service does not start."""
    drop_in: str
    """The file that makes its unit wait for the confirmation."""
    has_trials: bool = True
    """Whether its updates may take long. Then a node that has not been away stops serving only for a missed removal."""


PROXY_GUARD = AccessGuard(REVERSE_PROXY, ACCESS_RULES_CONFIRMED, DROP_IN)


def list_access_guards(inventory: Inventory, node: Node) -> list[AccessGuard]:
    guards = {service: PROXY_GUARD for service in inventory.services if service.answers_at}
    if vpn := find_vpn_service(inventory):
        guards[vpn] = AccessGuard(vpn.name, DEVICES_CONFIRMED, LIMIT_DROP_IN, has_trials=False)
    return [guard for service, guard in guards.items() if node in inventory.candidates(service)]


def judge_access_rules(snapshot: ClusterSnapshot, node: str, together_s: float, name: str = REVERSE_PROXY) -> bool | None:
    """Return whether the node has the newest version of the service that the cluster knows, or None if that is unknown yet.

    `together_s` is for how long it has had a majority.
    """
    service = next((view for view in snapshot.services if view.name == name), None)
    floating = snapshot.find_address(service.address) if service else None
    if service is None or floating is None or not snapshot.quorum.is_held or not (own := service.report_of(node)):
        return None
    if own.find_reason(Code.OUTDATED, Code.NO_EXECUTOR):
        return False if own.find_reason(Code.OUTDATED) else None
    for view in snapshot.nodes:
        report = service.report_of(view.name)
        is_unknown = report is None or report.find_reason(Code.NO_EXECUTOR)
        is_expected = view.name in floating.candidates and view.state not in UNHEARD_STATES
        if is_unknown and is_expected and together_s < REPORTING_S:
            return None
    return True


def _has_missed_removal(snapshot: ClusterSnapshot, node: str, name: str) -> bool:
    reports = (view.report_of(node) for view in snapshot.services if view.name == name)
    return any(Reason(Code.OUTDATED, (AFTER_REMOVAL,)) in report.reasons for report in reports if report)


class AccessRuleWatch:
    """Follows a node's returns to the cluster. While it is there, a newer version elsewhere is only an `up` under way."""

    def __init__(self, node: str, guard: AccessGuard = PROXY_GUARD) -> None:
        self._node = node
        self._guard = guard
        self._outdated_since_s: float | None = None
        self._alone_since_s: float | None = None
        self._together_since_s: float | None = None
        self.has_been_away = False

    def decide(self, now_s: float, snapshot: ClusterSnapshot, *, is_confirmed: bool) -> bool:
        """Return whether the service may serve from now on. `is_confirmed` is whether it may so far."""
        self.has_been_away |= self._alone_since_s is not None and now_s >= self._alone_since_s + AWAY_S
        self._alone_since_s = None if snapshot.quorum.is_held else self._alone_since_s or now_s
        self._together_since_s = (self._together_since_s or now_s) if snapshot.quorum.is_held else None
        together_s = now_s - (self._together_since_s or now_s)
        verdict = judge_access_rules(snapshot, self._node, together_s, self._guard.service)
        if verdict is not False:
            self._outdated_since_s = None
        elif not self._guard.has_trials or _has_missed_removal(snapshot, self._node, self._guard.service):
            self._outdated_since_s = self._outdated_since_s or now_s
        is_overdue = now_s - (self._outdated_since_s or now_s) >= PATIENCE_S
        if verdict is None or (is_confirmed and not self.has_been_away and not is_overdue):
            return is_confirmed
        self.has_been_away &= verdict and together_s < FRESH_S
        return verdict
