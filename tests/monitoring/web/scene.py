"""A cluster whose boards have been measured, and a site that tells of it."""

from __future__ import annotations

from dataclasses import fields, replace
from typing import Any

from picluster.core.model.snapshot import ClusterSnapshot, NodeState
from picluster.core.model.vitals import Vitals
from picluster.monitoring.web.routes import Routes
from tests.dashboard.example import SCENES

ALL: dict[str, Any] = {field.name: True if "bool" in str(field.type) else 1 for field in fields(Vitals)}
MEASURED = Vitals(**{**ALL, "temperature_c": 81.5, "throttled": 0x50005, "load_percent": 55})
"""Every sensor answers; the board is hot, and has too little voltage."""
HOT = replace(
    SCENES["silent"],
    nodes=tuple(
        replace(node, vitals=None if node.state is NodeState.SILENT else MEASURED) for node in SCENES["silent"].nodes
    ),
    services=SCENES["services"].services,
)
"""pi1 is silent, and was not measured."""


def site_of(snapshot: ClusterSnapshot, reporter: str = "pi3") -> Routes:
    return Routes(reporter, lambda: snapshot, lambda: 0.0)
