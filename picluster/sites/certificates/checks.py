"""The check for `picluster doctor`: certificates that devices refuse, or soon will."""

from __future__ import annotations

from collections.abc import Iterator

from picluster.monitoring.doctor.checks import Check, Checks
from picluster.monitoring.doctor.evidence import Evidence
from picluster.monitoring.doctor.findings import Finding, bad, good, unknown, warning
from picluster.sites.acme.rules.notes import ADVICE, notes_in
from picluster.sites.certificates.domains import domain_of
from picluster.sites.certificates.renewal import Certificate, Origin, Store, date, ends_soon, refusal, shortcoming

ROOT_SOON_S = 365 * 86_400
"""A new root certificate has to get to every device."""


def look(evidence: Evidence) -> Iterator[Finding]:
    snapshot = next((node.snapshot for node in evidence.patients if node.snapshot), None)
    for note in (notes_in(snapshot) if snapshot else None) or ():
        yield warning(str(note), "See what lego said", ADVICE)
    store = evidence.found(Store)
    if store is None:
        return
    up = f"picluster up {evidence.place}"
    for site in store.sites:
        found = store.certificates.get(site)
        if found is None:
            why_not = refusal(site, store)
            yield bad(f"{site} has no certificate" + (f": {why_not}" if why_not else ""), "", "" if why_not else up)
        else:
            yield _judged(site, found, store, up)
    yield from (_judged_public(site, served, store.now_s) for site, served in store.served.items())
    for domain, root in store.roots.items():
        if root.ends_s - store.now_s < ROOT_SOON_S and domain in map(domain_of, store.sites):
            seen = f"the root certificate for .{domain} ends on {date(root.ends_s)}"
            yield warning(seen, "Make another, and install it on all devices", f"{store.restart(domain)}; {up}")


def _judged(site: str, found: Certificate, store: Store, up: str) -> Finding:
    is_own = found.origin is Origin.OWN
    fix = f"Put a new one with its key into {store.place(site)}, then" if is_own else refusal(site, store)
    if wrong := shortcoming(site, found, store.now_s):
        return bad(f"{site}: {wrong}", fix, up)
    if ends_soon(found.begins_s, found.ends_s, store.now_s):
        return warning(f"the certificate of {site} ends on {date(found.ends_s)}", fix, up)
    if not is_own and fix:
        return warning(f"the certificate of {site} cannot be renewed: {fix}")
    return good(f"{site}: until {date(found.ends_s)}, issued by {found.issuer}")


def _judged_public(site: str, served: Certificate | str, now_s: float) -> Finding:
    if isinstance(served, str):
        return unknown(f"{site}: {served}") if served else bad(f"{site} has no certificate", "See why", ADVICE)
    if wrong := shortcoming(site, served, now_s):
        return bad(f"{site}: {wrong}", "See why it is not renewed", ADVICE)
    if ends_soon(served.begins_s, served.ends_s, now_s):
        return warning(f"the certificate of {site} ends on {date(served.ends_s)}", "See why it is not renewed", ADVICE)
    return good(f"{site}: until {date(served.ends_s)}, issued by {served.issuer}")


PART = Checks((Check("certificates", "services", "browsers warn of a site whose certificate is not valid", look),))
