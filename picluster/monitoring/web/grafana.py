"""The dashboard for Grafana, from a table of its panels
(grafana.com/docs/grafana/latest/dashboards/build-dashboards/view-dashboard-json-model).
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import field
from typing import Any

from picluster.core.frozen import frozen_dataclass

WIDTH = 24
"""Columns of Grafana's grid."""
SOURCE = {"type": "prometheus", "uid": "${source}"}
ON_OFF = [{"type": "value", "options": {"0": {"text": "no", "color": "red"}, "1": {"text": "yes", "color": "green"}}}]
GOOD_FROM_1 = ((None, "red"), (1, "green"))


@frozen_dataclass
class Panel:
    title: str
    kind: str
    """The panel type in Grafana, such as `timeseries`."""
    width: int
    height: int
    queries: Sequence[tuple[str, str]]
    """PromQL, and the legend of its series. `$cluster` is the cluster that was chosen above."""
    unit: str = "short"
    steps: Sequence[tuple[float | None, str]] = ((None, "green"),)
    """The colours, each with the value from which it applies."""
    more: dict[str, Any] = field(default_factory=dict, hash=False)
    """Further settings below `fieldConfig.defaults`."""


def _max_by(labels: str, metric: str) -> str:
    """Return a PromQL query for the metric's maximum by these labels, which merges the equal reports of all nodes."""
    return f'max by ({labels}) ({metric}{{cluster="$cluster"}})'


NODE = "{{node}}"
ADDRESS = "{{address}}"
PANELS = (
    Panel(
        "Healthy", "stat", 4, 4, [(_max_by("cluster", "picluster_healthy"), "")], "short", GOOD_FROM_1, {"mappings": ON_OFF}
    ),
    Panel(
        "More voters may fail", "stat", 4, 4, [(_max_by("cluster", "picluster_voters_may_fail"), "")], "short", GOOD_FROM_1
    ),
    Panel("Last outage", "stat", 8, 4, [(_max_by("address", "picluster_address_last_outage_seconds"), ADDRESS)], "s"),
    Panel(
        "Availability in this period",
        "stat",
        8,
        4,
        [
            (
                "1 - max by (address) "
                '(increase(picluster_address_outage_seconds_total{cluster="$cluster"}[$__range])) / $__range_s',
                ADDRESS,
            )
        ],
        "percentunit",
        more={"decimals": 4, "max": 1},
    ),
    Panel(
        "Address holders",
        "state-timeline",
        24,
        8,
        [(_max_by("address, node", "picluster_address_holder"), "{{address}} on {{node}}")],
        steps=((None, "transparent"), (1, "green")),
        more={"mappings": ON_OFF},
    ),
    Panel(
        "Where services run",
        "state-timeline",
        24,
        8,
        [(_max_by("service, node", "picluster_service_up"), "{{service}} on {{node}}")],
        steps=((None, "transparent"), (1, "green")),
        more={"mappings": ON_OFF},
    ),
    Panel("Temperature", "timeseries", 12, 8, [(_max_by("node", "picluster_board_temperature_celsius"), NODE)], "celsius"),
    Panel(
        "Board problems (1: warning, 2: bad)",
        "timeseries",
        12,
        8,
        [(f"{_max_by('node, reading', 'picluster_board_verdict')} > 0", "{{node}}: {{reading}}")],
    ),
    Panel("Load per core", "timeseries", 8, 7, [(_max_by("node", "picluster_board_load_ratio"), NODE)], "percentunit"),
    Panel(
        "Memory in use", "timeseries", 8, 7, [(_max_by("node", "picluster_board_memory_used_ratio"), NODE)], "percentunit"
    ),
    Panel("Disk in use", "timeseries", 8, 7, [(_max_by("node", "picluster_board_disk_used_ratio"), NODE)], "percentunit"),
    Panel(
        "Traffic",
        "timeseries",
        6,
        7,
        [
            (_max_by("node", "picluster_board_received_bytes_per_second"), "{{node}} receives"),
            (_max_by("node", "picluster_board_sent_bytes_per_second"), "{{node}} sends"),
        ],
        "Bps",
    ),
    Panel("Round trip", "timeseries", 6, 7, [(_max_by("node", "picluster_node_round_trip_seconds"), NODE)], "s"),
    Panel(
        "Datagrams lost",
        "timeseries",
        6,
        7,
        [(_max_by("node, direction", "picluster_node_loss_ratio"), "{{direction}} {{node}}")],
        "percentunit",
    ),
    Panel(
        "Agent delay and lease",
        "timeseries",
        6,
        7,
        [
            (_max_by("node", "picluster_board_agent_lateness_seconds"), NODE),
            (_max_by("cluster", "picluster_address_lease_seconds"), "lease"),
        ],
        "s",
    ),
)


def build_grafana_dashboard() -> dict[str, Any]:
    """Return the dashboard as JSON data that Grafana imports. The user chooses a data source, and a cluster in it."""
    source = {"name": "source", "label": "Prometheus", "type": "datasource", "query": "prometheus"}
    cluster_query = "label_values(picluster_healthy, cluster)"
    cluster = {
        "name": "cluster",
        "label": "Cluster",
        "type": "query",
        "datasource": SOURCE,
        "query": cluster_query,
        "refresh": 2,
    }
    return {
        "uid": "picluster",
        "title": "picluster",
        "tags": ["picluster"],
        "schemaVersion": 36,
        "editable": True,
        "refresh": "10s",
        "time": {"from": "now-6h", "to": "now"},
        "templating": {"list": [source, cluster]},
        "panels": _lay_out_panels(PANELS),
    }


def _lay_out_panels(panels: Sequence[Panel]) -> list[dict[str, Any]]:
    """Return the panels as Grafana's JSON, placed left to right and row by row. The panels of a row have the same
    height."""
    placed = []
    left = 0
    top = 0
    for number, panel in enumerate(panels, start=1):
        placed.append(_build_panel_json(panel, number, {"x": left, "y": top, "w": panel.width, "h": panel.height}))
        left += panel.width
        if left == WIDTH:
            left = 0
            top = top + panel.height
    return placed


def _build_panel_json(panel: Panel, number: int, grid_position: dict[str, int]) -> dict[str, Any]:
    steps = [{"value": value, "color": colour} for value, colour in panel.steps]
    defaults = {"unit": panel.unit, "thresholds": {"mode": "absolute", "steps": steps}, **panel.more}
    targets = [
        {"refId": chr(ord("A") + index), "datasource": SOURCE, "expr": query, "legendFormat": legend}
        for index, (query, legend) in enumerate(panel.queries)
    ]
    return {
        "id": number,
        "title": panel.title,
        "type": panel.kind,
        "datasource": SOURCE,
        "gridPos": grid_position,
        "fieldConfig": {"defaults": defaults, "overrides": []},
        "targets": targets,
    }
