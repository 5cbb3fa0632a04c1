"""Installs `picluster.runtime`, which the units of services call.

No restart and no version of a service depends on it.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace

from picluster.core.frozen import frozen_dataclass
from picluster.provision.facts import Facts, FactsQuery
from picluster.provision.node_context import NodeContext
from picluster.provision.plan import Change
from picluster.provision.resources import TextFile
from picluster.provision.software.unit_files import read_runtime_programs


@frozen_dataclass
class RuntimeProgram(TextFile):
    """A file of the runtime. As software, it is compared by its digest, and `picluster upgrade` brings it too."""

    @property
    def question(self) -> FactsQuery:
        """The fact to fetch from the node: only the script's digest, as for a secret."""
        return FactsQuery(secrets=(self.path,))

    def plan_changes(self, facts: Facts) -> Iterator[Change]:
        """Yield the change that writes the script if it differs, without a diff, and marked as needed by the agent."""
        for change in TextFile.plan_changes(self, facts):
            yield replace(change, diff="", needed_by=("agent",))


def list_runtime_resources(context: NodeContext, *, has_services: bool) -> Iterator[RuntimeProgram]:
    """Yield the files of the runtime if the inventory has any service.

    A node whose last service has left still needs them to stop it. `has_services` says whether this node has any. It
    only selects the part of the plan: `services` if so, and otherwise `agent`.
    """
    if context.inventory.services:
        for path, text in read_runtime_programs().items():
            yield RuntimeProgram("services" if has_services else "agent", path, text.encode(), 0o755)
