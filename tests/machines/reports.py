"""What a cluster reports to programs: the JSON of commands, and the reason codes of its agents."""

import json
import re
import time
from contextlib import suppress

from picluster.agent.system.control import fetch_local_status
from picluster.errors import ControlError

ON_NODE = "/opt/picluster/bin/picluster"


def parse_json(text):
    """Return None if the output has no JSON. Prompts and warnings may come before or after it, even in its first line."""
    for pattern in (r"(?:^|\r)([\[{])", r'(\{\s*"|\[\s*\{)'):
        for start in re.finditer(pattern, text, re.MULTILINE):
            with suppress(json.JSONDecodeError):
                return json.JSONDecoder().raw_decode(text, start.start(1))[0]
    return None


def read_json(stage, *words, code=None):
    return parse_json(stage.picluster(*words, "--json", code=code, most_s=420.0).text)


def read_services(stage, code=None):
    """Return what `services --json` has, by service. It is empty while the cluster does not answer."""
    return {service["service"]: service for service in read_json(stage, "services", code=code) or ()}


def read_takeovers(stage):
    return {service["app"]: service["takeover"] for service in read_services(stage).values()}


def read_events(stage, since="1h", code=0):
    text = stage.picluster("events", "--since", since, "--json", code=code, most_s=120.0).text
    return [json.loads(line) for line in re.findall(r'\{".*\}', text)]


def select_mishaps(events):
    """Return the events of services that were killed, restarted by picluster, failed or unhealthy."""
    kinds, reasons = ("service-killed", "out-of-memory"), ("restart", "failed", "unwell")
    return [event for event in events if event["kind"] in kinds or (event["service"] and event["reason"] in reasons)]


def read_findings(stage, check):
    return [finding for finding in read_json(stage, "doctor")["findings"] if finding["check"] == check]


def find_reasons(stage, node, *codes):
    """Return the reasons with these codes that a Pi reports for its services. There are none while its agent is away."""
    try:
        views = fetch_local_status(stage.world.run_dir(node)).cluster.services
    except ControlError:
        return []
    reports = (report for view in views for report in view.nodes if report.node == node)
    return [reason for report in reports for reason in report.reasons if reason.code in codes]


def read_volumes(pi):
    """Return the state of each volume, by name. There are none while the replicator is away."""
    return parse_json(pi.run(ON_NODE, "volumes", "--json", check=False)) or {}


def until_copied(stage, pi):
    """Wait until the replicas have all that was written so far to the volumes that are open on a Pi."""
    began_s = time.monotonic()

    def are_copies_newer():
        time.sleep(1)  # each look starts a Python
        waited_s = time.monotonic() - began_s
        copies = [volume["copies_s"] for volume in read_volumes(pi).values() if volume["open"]]
        return copies and all(ages_s and max(ages_s.values()) < waited_s for ages_s in copies)

    stage.until(are_copies_newer, "the copies", 60.0)


def read_invocation(pi, service):
    """The ID changes with each start of the container."""
    return pi.run("systemctl", "show", "--value", "--property=InvocationID", f"container-{service}")
