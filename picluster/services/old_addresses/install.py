"""What old addresses need on a node, in the part `network` of the wanted state."""

from __future__ import annotations

from collections.abc import Iterator

from picluster.agent.install.companion import UNITS
from picluster.core.frozen import frozen_dataclass
from picluster.core.model.inventory import Node, Role
from picluster.errors import ProvisionError
from picluster.provision.facts import Facts, FactsQuery
from picluster.provision.network_settings import PART
from picluster.provision.node_context import NodeContext, file_text_of
from picluster.provision.plan import Change, Plan
from picluster.provision.resources import AbsentFile, Resource, TextFile
from picluster.provision.restarts import Effect, RetiredUnit, Service
from picluster.provision.steps import Run
from picluster.services.links.install import LinkFile
from picluster.services.old_addresses.packet_rules import format_rules_file
from picluster.services.old_addresses.ports import find_given_up_address
from picluster.services.old_addresses.record import PROGRAM, RECORD, parse_record
from picluster.services.old_addresses.requests import DELETE_RULES

NAME = "picluster-old-addresses"
SCRIPT = f"/usr/local/libexec/{NAME}"
RULES = "/var/lib/picluster/old-addresses"
UNIT = f"{NAME}.service"
TRIGGER = f"{NAME}.path"
SUBJECT = "ports of old addresses"
STAMP = "old-addresses"


def _format_rules(context: NodeContext) -> str:
    node = context.node
    gets_packets = node.role is Role.MEMBER or find_given_up_address(context.inventory, node.name)
    return format_rules_file(context.inventory, node.name) if gets_packets else ""


def list_packages(context: NodeContext) -> tuple[str, ...]:
    return ("nftables",) if _format_rules(context) else ()


def list_rule_resources(context: NodeContext) -> Iterator[Resource]:
    if not (text := _format_rules(context)):
        yield from (RetiredUnit(PART, name, f"{UNITS}/{name}") for name in (TRIGGER, UNIT))
        removed = AbsentFile(PART, RULES, secret=True)
        yield from (AbsentFile(PART, SCRIPT, secret=True), removed)
        yield Effect(PART, SUBJECT, "are no longer passed on", STAMP, (removed,), (Run("sh", "-c", DELETE_RULES),))
        return
    script = LinkFile(PART, SCRIPT, context.material.units[NAME].encode(), 0o755)
    rules = LinkFile(PART, RULES, text.encode())
    unit, trigger = (TextFile(PART, f"{UNITS}/{name}", context.material.units[name].encode()) for name in (UNIT, TRIGGER))
    yield from (script, rules, unit, trigger, Service(PART, TRIGGER, (trigger,)))
    yield Effect(PART, SUBJECT, "have changed", STAMP, (script, rules), (Run("systemctl", "restart", UNIT),))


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
            fix = "Delete it. To get the old address back later, set that by hand"
            raise ProvisionError(f"{RECORD}, which has its earlier network settings, is damaged. {fix}") from error
        if self.floating == change.old:
            if change.has_old:
                yield Change(PART, change.old, "floats from now on", (Run(*PROGRAM, "drop"),))
        elif str(self.node.address) == change.old and self.node.new_address is None:
            steps = () if change.has_old else (Run(*PROGRAM, "share"),)
            yield AddressReturn(PART, change.old, "is its own address again", steps)
