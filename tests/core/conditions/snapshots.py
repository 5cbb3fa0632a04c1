"""Snapshots of three Pis and one address, for tables of cases. By default, pi1 holds it and all is well."""

from picluster.core.conditions.reasons import Code, Reason
from picluster.core.frozen import replace
from picluster.core.model.inventory import Role
from picluster.core.model.services import RunMode, ServiceState
from picluster.core.model.snapshot import (
    ClusterSnapshot,
    FloatingView,
    NodeState,
    NodeView,
    QuorumView,
    ServiceNodeView,
    ServiceView,
)

NAMES = ("pi1", "pi2", "pi3")
RUNNING, STOPPED, STARTING = ServiceState.RUNNING, ServiceState.STOPPED, ServiceState.STARTING
FAILED, UNHEALTHY, MISSING = ServiceState.FAILED, ServiceState.UNHEALTHY, ServiceState.MISSING
SILENT = {"state": NodeState.SILENT}


def once(pi1=RUNNING, pi2=STOPPED, pi3=STOPPED, **fields):
    """Each Pi reports a state, a tuple of a state and its reasons or codes, or nothing."""
    reports = []
    for node, report in zip(NAMES, (pi1, pi2, pi3), strict=True):
        if report is not None:
            state, *causes = report if isinstance(report, tuple) else (report,)
            reasons = tuple(Reason(cause) if isinstance(cause, Code) else cause for cause in causes)
            reports.append(ServiceNodeView(node, state, reasons=reasons))
    return replace(ServiceView("wiki", "wiki.service", RunMode.ONCE, "web", tuple(reports)), **fields)


def everywhere(pi1=RUNNING, pi2=RUNNING, pi3=RUNNING, **fields):
    return once(pi1, pi2, pi3, run=RunMode.EVERYWHERE, **fields)


def cluster(*services, holder="pi1", successors=NAMES[1:], candidates=NAMES, quorum=None, **nodes):
    """`nodes` have fields of `NodeView`."""
    views = tuple(replace(NodeView(name, Role.MEMBER, True, NodeState.READY), **nodes.get(name, {})) for name in NAMES)
    alive = tuple(view.name for view in views if view.state not in (NodeState.SILENT, NodeState.LEFT))
    web = FloatingView("web", "192.0.2.50", candidates, holder, successors=successors)
    return ClusterSnapshot("home", "12:00", views, (web,), quorum or QuorumView(NAMES, alive, 2), services=services)
