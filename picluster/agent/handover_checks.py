"""Decides whether a planned handover may begin: the next holder has to be able to run the services of the address."""

from __future__ import annotations

from collections.abc import Callable

from picluster.agent.hosting.service_leases import ServiceLeases
from picluster.core.model.inventory import Inventory
from picluster.core.model.snapshot import ClusterSnapshot
from picluster.core.texts.services import describe_refusal
from picluster.failover.member import Member


class HandoverChecks:
    """Checks the handovers of one agent, and remembers which were forced or cancelled."""

    def __init__(self, member: Member, services: ServiceLeases, take_snapshot: Callable[[], ClusterSnapshot]) -> None:
        self._member = member
        self._services = services
        self._take_snapshot = take_snapshot
        self.cancel_reasons: dict[str, str] = {}
        """The reason why the last handover was cancelled, by address."""
        self._forced_targets: dict[str, str] = {}
        """The node on which a user wants an address although its services may not run there, by address."""
        self._movers: dict[str, tuple[str, str]] = {}
        """The target of the last move, and the identity of the command that has asked for it, by address."""

    def use_inventory(self, inventory: Inventory) -> None:
        for by_address in (self.cancel_reasons, self._forced_targets, self._movers):
            for address in by_address.keys() - {floating.name for floating in inventory.configuration.addresses}:
                del by_address[address]

    def approve_standby(self, now_ns: int, inventory: Inventory) -> None:
        """Raise ValueError if no other node could run a service of this node whose data is copied, or a command uses
        a service's data.

        Also forgets forced moves and cancelled handovers of the held addresses.
        """
        for held in self._member.report_leases(now_ns):
            if refusal := self._services.explain_pinned_address(held.address):
                raise ValueError(refusal)
            floating = inventory.configuration.find_address(held.address)
            moving = self._services.list_services_to_copy(held.address)
            self._forced_targets.pop(held.address, None)
            if (
                floating
                and moving
                and (refusal := self.find_obstacle(inventory, held.address, self._member.choose_successor(now_ns, floating)))
            ):
                raise ValueError(f"{refusal}. To continue without it: picluster services stop {moving[0].name}")
            self.cancel_reasons.pop(held.address, None)

    def approve_move(
        self, now_ns: int, inventory: Inventory, address: str, to: str, *, force: bool, identity: str = ""
    ) -> None:
        """Raise ValueError if the node `to` could not run the services of an address that works here, unless forced.

        Also remembers whether the move is forced, and forgets the address's last cancelled handover. With `force`, later
        checks of this address's handover to `to` find no obstacle either. While a command uses the data of a service, only
        that command's `identity` moves the address.
        """
        if refusal := self._services.explain_pinned_address(address, identity):
            raise ValueError(refusal)
        self._movers[address] = (to, identity)
        self._forced_targets[address] = to if force else ""
        is_well = address not in self._member.fitness.unable  # otherwise nothing can get worse
        floating = inventory.configuration.find_address(address)
        is_held = any(held.address == address for held in self._member.report_leases(now_ns))
        if (
            is_held
            and is_well
            and floating
            and to in floating.candidate_names
            and (refusal := self.find_obstacle(inventory, address, to))
        ):
            raise ValueError(f"{refusal}. To try it anyway, add --force")
        self.cancel_reasons.pop(address, None)

    def find_obstacle(self, inventory: Inventory, address: str, successor: str) -> str:
        """Return why the successor could not run the services of the address: there is no successor, it lacks their data, or
        its reports rule it out. The text is empty if it could, if the address has no services, or if the move is forced."""
        target, identity = self._movers.get(address, ("", ""))
        if refusal := self._services.explain_pinned_address(address, identity if target == successor else ""):
            return refusal
        services = [service for service in inventory.services if service.address == address]
        if not services or (successor and self._forced_targets.get(address) == successor):
            return ""
        if not successor:
            return f"no other node can take over {address}"
        if without_data := next((service for service in services if service.describe_missing_data(successor)), None):
            return f"{successor} cannot run {without_data.name}: {without_data.describe_missing_data(successor)}"
        return describe_refusal(self._take_snapshot(), address, successor)
