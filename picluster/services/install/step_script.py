"""Installs the script that carries out the steps in the units of services (`picluster.core.unit_steps`).

No restart and no version of a service depends on it. Units of 0.5.0, which a rollback brings back, call
/usr/local/libexec/picluster-start-container instead, so that file stays on the nodes that have it.
"""

from __future__ import annotations

import json
from collections.abc import Iterator
from dataclasses import replace

from picluster.core.frozen import frozen_dataclass
from picluster.core.unit_steps import SCRIPT, SCRIPT_NAME, UnitStep
from picluster.provision.facts import Facts, FactsQuery
from picluster.provision.node_context import NodeContext
from picluster.provision.plan import Change
from picluster.provision.resources import TextFile


@frozen_dataclass
class StepScript(TextFile):
    """The script `picluster-step`. As software, it is compared by its digest, and `picluster upgrade` brings it too."""

    @property
    def question(self) -> FactsQuery:
        """The fact to fetch from the node: only the script's digest, as for a secret."""
        return FactsQuery(secrets=(self.path,))

    def plan_changes(self, facts: Facts) -> Iterator[Change]:
        """Yield the change that writes the script if it differs, without a diff, and marked as needed by the agent."""
        for change in TextFile.plan_changes(self, facts):
            yield replace(change, diff="", needed_by=("agent",))


def list_script_resources(context: NodeContext, *, has_services: bool) -> Iterator[StepScript]:
    """Yield the resource for the step script if the inventory has any service.

    A node whose last service has left still needs the script to stop it. `has_services` says whether this node has any. It
    only selects the part of the plan: `services` if so, and otherwise `agent`.
    """
    if context.inventory.services:
        part = "services" if has_services else "agent"
        yield StepScript(part, SCRIPT, context.material.units[SCRIPT_NAME].encode(), 0o755)


def format_network_hook(script: str = SCRIPT) -> str:
    """Return Podman's hook for apps. Hooks of later stages are children of conmon, which would wait for the name server.

    The result is JSON that has Podman run the step script at the path `script` before it creates a container.
    """
    search_path = "PATH=/usr/sbin:/usr/bin:/sbin:/bin"
    hook = {"path": script, "args": [script, UnitStep.NETWORK_HOOK], "env": [search_path], "timeout": 60}
    return json.dumps({"version": "1.0.0", "hook": hook, "when": {"always": True}, "stages": ["precreate"]}) + "\n"
