"""Reads plans, events, reasons and successors for the tests of a whole cluster."""

import json

from picluster.agent.system.control import fetch_local_status
from picluster.core.conditions.successors import predict_service_succession
from picluster.errors import ControlError
from tests.machines.reports import parse_json


def ask_json(stage, *words, **options):
    return parse_json(stage.picluster(*words, "--json", **options).text)


def check_nothing_to_do(stage, *words, **options):
    """`up` succeeds, and changes no node."""
    nodes = ask_json(stage, "up", "--yes", *words, **options)["report"]["nodes"]
    assert {node["state"] for node in nodes} == {"nothing to do"}, nodes


def list_events(stage, kind):
    lines = stage.picluster("events", "--json", code=None).text.splitlines()
    events = (json.loads(line) for line in lines if line.startswith("{"))
    return [event for event in events if event["kind"] == kind]


def list_reasons(stage, service):
    """Return the code and the first value of each reason that a node reports for the service."""
    said = stage.picluster("services", "--json", code=None)
    views = parse_json(said.text) if said.code in (0, 1) else []
    reports = (report for view in views if view["service"] == service for report in view["nodes"])
    return {(reason["code"], *reason["values"][:1]) for report in reports for reason in report["reasons"]}


def find_successor(stage, service):
    """Return the Pi that would take the service over without doubt, if all Pis with power agree on one. Otherwise ""."""
    try:
        clusters = [fetch_local_status(stage.world.run_dir(name)).cluster for name in stage.world.powered]
    except ControlError:
        return ""
    views = [(cluster, view) for cluster in clusters for view in cluster.services if view.name == service]
    successions = [predict_service_succession(cluster, view) for cluster, view in views]
    first, *others = {"" if succession.doubts else succession.successor for succession in successions} or {""}
    return "" if others else first
