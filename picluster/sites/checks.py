"""The checks for `picluster doctor`: names that do not lead to the front door, and programs that have its ports."""

from __future__ import annotations

from collections.abc import Iterator

from picluster.monitoring.doctor.checks import Check, Checks
from picluster.monitoring.doctor.evidence import Evidence, ExaminedNode
from picluster.monitoring.doctor.findings import Finding, each, good, warning
from picluster.provision.node_context import services_of
from picluster.sites.names import NamesSeen
from picluster.sites.taken_ports import STAMP, advise_on_rivals, describe_rivals, find_rivals

OWN_DNS = "In your router, set your own DNS service as the only DNS server; devices use it after they reconnect"


def look(evidence: Evidence) -> Iterator[Finding]:
    """As the controller finds them, which mostly asks the same DNS server as other devices."""
    seen = evidence.found(NamesSeen)
    if seen is None:
        return
    if right := [name for name, addresses in seen.addresses.items() if set(addresses) == {seen.address}]:
        yield good(f"{' and '.join(right)} → {seen.address}")
    if unknown := [name for name, addresses in seen.addresses.items() if not addresses]:
        fix = OWN_DNS if seen.own_dns else f"Enter in your router, or wherever your home's DNS is: → {seen.address}"
        yield warning(f"this machine finds no address for {' and '.join(unknown)}", fix)
    for name, addresses in seen.addresses.items():
        if elsewhere := sorted({*addresses} - {seen.address}):
            fix = f"Correct it in your router, or wherever your home's DNS is: → {seen.address}"
            yield warning(f"{name} leads to {' and '.join(elsewhere)}", fix)


def check_ports(patient: ExaminedNode, evidence: Evidence) -> Iterator[Finding]:
    inventory = evidence.inventory
    node = inventory.node(patient.node) if inventory else None
    if not inventory or not node or not any(service.answers_at for service in services_of(inventory, node)):
        if evidence.found(NamesSeen):
            yield good("the front door does not run here")
        return
    rivals = find_rivals(patient.facts.listeners, inventory)
    is_left_out = patient.facts.stamps.get(STAMP)
    if rivals and is_left_out:
        yield warning(f"{describe_rivals(rivals)}, so the front door leaves this Pi out", advise_on_rivals(rivals))
    elif rivals:
        yield warning(f"{describe_rivals(rivals)}, which the front door needs", "To leave this Pi out", evidence.up())
    elif is_left_out:
        yield warning("the front door still leaves this Pi out, though its ports are free", "", evidence.up())
    elif patient.facts.listeners:
        yield good("no other program has a port of the front door")


PART = Checks(
    (
        Check("site names", "services", "devices open a site by its name", look),
        Check("site ports", "services", "the front door needs ports 80 and 443", each(check_ports)),
    )
)
