"""What `picluster up` would still do."""

import json


def list_planned_changes(stage, *words):
    """Return a line for each change and each problem in the plan of `up`."""
    with stage.begun("up", "--dry-run", "--json", *words) as planning:
        said = planning.communicate(timeout=120)[0]
    nodes = json.JSONDecoder().raw_decode(said, said.index('{\n  "plan"'))[0]["plan"]["nodes"]
    changes = [f"{node['node']} {change['what']}" for node in nodes for change in node["changes"] if change["steps"]]
    return [*changes, *(f"{node['node']}: {node['problem']}" for node in nodes if node["problem"])]
