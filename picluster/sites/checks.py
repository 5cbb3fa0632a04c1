"""The check for `picluster doctor`: names of sites that do not lead to the front door."""

from __future__ import annotations

from collections.abc import Iterator

from picluster.monitoring.doctor.checks import Check, Checks
from picluster.monitoring.doctor.evidence import Evidence
from picluster.monitoring.doctor.findings import Finding, good, warning
from picluster.sites.names import NamesSeen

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


PART = Checks((Check("site names", "services", "devices open a site by its name", look),))
