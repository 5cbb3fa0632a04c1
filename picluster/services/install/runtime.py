"""Installs `picluster.runtime`, which the units of services call, and the files that it reads for layers.

No restart and no version of a service depends on it.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace

from picluster.core.frozen import frozen_dataclass
from picluster.core.model.services import Service
from picluster.inventory.apps import list_disposable_paths
from picluster.provision.facts import Facts, FactsQuery
from picluster.provision.node_context import NodeContext
from picluster.provision.plan import Change
from picluster.provision.resources import TextFile
from picluster.provision.software.unit_files import read_runtime_programs
from picluster.runtime.layer_places import DISPOSABLE
from picluster.services.install.node_services import PART
from picluster.services.install.service_resources import ServiceFile


def list_disposable_files(context: NodeContext, service: Service) -> Iterator[ServiceFile]:
    """Yield the file that names the directories which are left out of the container's layer, if there are any.

    It is no part of the app's version, so a change restarts the container with the same layer.
    """
    if service.kept_layer and (paths := list_disposable_paths(context.inventory, service)):
        text = "".join(f"{path}\n" for path in paths)
        yield ServiceFile(PART, f"{DISPOSABLE}/{service.name}", text.encode(), unit=service.unit)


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
