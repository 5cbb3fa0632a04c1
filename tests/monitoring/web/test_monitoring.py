"""Rules and dashboard ask for nothing that no node tells. Whether Prometheus understands them, a scenario asks it."""

from __future__ import annotations

import json
import re

import yaml

from picluster.monitoring.web.files import shipped
from picluster.monitoring.web.grafana import WIDTH
from tests.monitoring.web.queries import queries_of
from tests.monitoring.web.scene import HOT, site_of

SITE = site_of(HOT)
DASHBOARD = json.loads(SITE.page("/grafana.json").text)


def metrics_in(text: str) -> set[str]:
    return set(re.findall(r"\bpicluster_\w+", text))


def test_every_metric_that_is_asked_for_is_told() -> None:
    told = set(re.findall(r"^# TYPE (\w+)", SITE.page("/metrics").text, flags=re.MULTILINE))
    alerts = [rule["expr"] for group in yaml.safe_load(shipped("rules.yml"))["groups"] for rule in group["rules"]]
    asked = metrics_in(" ".join([*alerts, *queries_of(DASHBOARD)]))
    assert len(asked) > 15
    assert asked <= told
    assert "$" not in "".join(queries_of(DASHBOARD)), "a variable of Grafana's that the tests do not know"


def test_the_panels_fill_their_rows() -> None:
    """Grafana's grid has 24 columns; panels that overlap are pushed elsewhere."""
    places = [panel["gridPos"] for panel in DASHBOARD["panels"]]
    cells = [(x, y) for place in places for x in range(place["x"], place["x"] + place["w"]) for y in rows(place)]
    assert len(set(cells)) == len(cells) == WIDTH * (max(y for _, y in cells) + 1)
    assert len({panel["id"] for panel in DASHBOARD["panels"]}) == len(places)


def rows(place: dict[str, int]) -> range:
    return range(place["y"], place["y"] + place["h"])
