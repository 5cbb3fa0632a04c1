"""The checks for `picluster doctor`: names that do not lead to the reverse proxy, and programs that have its ports."""

from __future__ import annotations

from collections.abc import Iterator

from picluster.core.texts.links import describe_taken_name
from picluster.monitoring.doctor.checks import Check, Checks
from picluster.monitoring.doctor.evidence import Evidence, ExaminedNode
from picluster.monitoring.doctor.findings import Finding, choose_best_snapshot, for_each_node, good, hint, warning
from picluster.provision.node_context import list_planned_services
from picluster.sites.dns_records import ResolvedSiteNames
from picluster.sites.taken_ports import STAMP, advise_on_rivals, describe_rivals, find_rivals

OWN_DNS_ADVICE = "In your router, set your own DNS service as the only DNS server; devices use it after they reconnect"


def check_site_names(evidence: Evidence) -> Iterator[Finding]:
    """Yield findings on the names in `.local`, and on whether each site's own resolves to the reverse proxy's address.

    The latter were looked up on the controller, which usually asks the same DNS server as other devices.
    """
    yield from _check_local_names(evidence)
    lookups = evidence.find_gathered(ResolvedSiteNames)
    if lookups is None:
        return
    right_addresses = (lookups.address, *lookups.old_addresses)
    for right in right_addresses:
        if correct_names := [name for name, addresses in lookups.addresses.items() if set(addresses) == {right}]:
            yield good(f"{' and '.join(correct_names)} → {right}")
    if unresolved_names := [name for name, addresses in lookups.addresses.items() if not addresses]:
        fix = OWN_DNS_ADVICE if lookups.own_dns else f"Add a DNS record in your router or DNS server: → {lookups.address}"
        yield warning(f"this machine cannot resolve {' and '.join(unresolved_names)}", fix)
    for name, addresses in lookups.addresses.items():
        if wrong_addresses := sorted({*addresses} - {*right_addresses}):
            fix = f"Correct the record in your router or DNS server: → {lookups.address}"
            yield warning(f"{name} resolves to {' and '.join(wrong_addresses)}", fix)


def _check_local_names(evidence: Evidence) -> Iterator[Finding]:
    """Yield the names in `.local`, and those that other devices have. These are no fault: links do without them."""
    snapshot = choose_best_snapshot(evidence)
    names = snapshot.local_names if snapshot else ()
    if announced := [local.name for local in names if not local.taken_by]:
        yield good(", ".join(announced))
    for local in (local for local in names if local.taken_by):
        yield hint(describe_taken_name(local), "To use a name in .local, rename one of the two")


def check_ports(examined_node: ExaminedNode, evidence: Evidence) -> Iterator[Finding]:
    """Yield a finding on whether another program on a node uses a port that the reverse proxy needs."""
    inventory = evidence.inventory
    node = inventory.node(examined_node.node) if inventory else None
    if not inventory or not node or not any(service.answers_at for service in list_planned_services(inventory, node)):
        if evidence.find_gathered(ResolvedSiteNames):
            yield good("the reverse proxy is not running here")
        return
    rivals = find_rivals(examined_node.facts.listeners, inventory)
    is_left_out = examined_node.facts.stamps.get(STAMP)
    if rivals and is_left_out:
        yield warning(f"{describe_rivals(rivals)}, so the reverse proxy skips this Pi", advise_on_rivals(rivals))
    elif rivals:
        yield warning(
            f"{describe_rivals(rivals)}, which the reverse proxy needs", "To skip this Pi", evidence.build_up_command()
        )
    elif is_left_out:
        yield warning("the reverse proxy still skips this Pi, though its ports are free", "", evidence.build_up_command())
    elif examined_node.facts.listeners:
        yield good("no other program uses the reverse proxy's ports")


PART = Checks(
    (
        Check("site names", "services", "devices open apps and sites by name", check_site_names),
        Check("site ports", "services", "the reverse proxy needs ports 80 and 443", for_each_node(check_ports)),
    )
)
