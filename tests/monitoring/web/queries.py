"""The queries of a Grafana dashboard, as Grafana sends them."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

CHOSEN = {"$cluster": "lab", "$__range_s": "60", "$__range": "1m"}


def queries_of(dashboard: Mapping[str, Any]) -> list[str]:
    queries = [target["expr"] for panel in dashboard["panels"] for target in panel["targets"]]
    for name, value in CHOSEN.items():
        queries = [query.replace(name, value) for query in queries]
    return queries
