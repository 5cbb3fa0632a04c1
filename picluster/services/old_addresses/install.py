"""The own address of a Pi whose old one floats, in the part `network` of the wanted state."""

from __future__ import annotations

from collections.abc import Iterator

from picluster.core.frozen import frozen_dataclass
from picluster.core.model.inventory import Node
from picluster.errors import ProvisionError
from picluster.provision.facts import Facts, FactsQuery
from picluster.provision.network_settings import PART
from picluster.provision.node_context import NodeContext, file_text_of
from picluster.provision.plan import Change, Plan
from picluster.provision.remote.steps.system import Run
from picluster.provision.resources import Resource
from picluster.services.old_addresses.ports import find_given_up_address
from picluster.services.old_addresses.record import PROGRAM, RECORD, parse_record


def list_own_address_resources(context: NodeContext) -> Iterator[Resource]:
    """These follow the agent's, since that removes or blocks an address for as long as its inventory lets it float."""
    floating = find_given_up_address(context.inventory, context.node.name)
    yield OwnAddress(context.node, str(floating.address) if floating else "")


@frozen_dataclass
class AddressReturn(Change):
    """The controller has to finish this change, by a trial of the old address as the Pi's main one."""


def list_returning_nodes(plan: Plan) -> set[str]:
    return {node.node for node in plan.nodes if any(isinstance(change, AddressReturn) for change in node.changes)}


@frozen_dataclass
class OwnAddress:
    """The last step by which a Pi gives its old address up, or gets it back."""

    node: Node
    floating: str

    @property
    def question(self) -> FactsQuery:
        return FactsQuery(files=(RECORD,))

    def plan_changes(self, facts: Facts) -> Iterator[Change]:
        if RECORD not in facts.files:
            return
        try:
            change = parse_record(file_text_of(facts, RECORD))
        except (ValueError, TypeError) as error:
            fix = "Delete it. To get the old address back later, set it manually"
            raise ProvisionError(f"{RECORD}, which stores its earlier network settings, is damaged. {fix}") from error
        if self.floating == change.old:
            if change.has_old:
                yield Change(PART, change.old, "becomes a floating address", (Run(*PROGRAM, "drop"),))
        elif str(self.node.address) == change.old and self.node.new_address is None:
            steps = () if change.has_old else (Run(*PROGRAM, "share"),)
            yield AddressReturn(PART, change.old, "is its own address again", steps)
