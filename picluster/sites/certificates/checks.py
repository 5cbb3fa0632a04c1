"""The check for `picluster doctor`: certificates that devices refuse, or soon will."""

from __future__ import annotations

from collections.abc import Iterator

from picluster.monitoring.doctor.checks import Check, Checks
from picluster.monitoring.doctor.evidence import Evidence
from picluster.monitoring.doctor.findings import Finding, bad, good, unknown, warning
from picluster.sites.acme.rules.notes import CERTIFICATE_LOGS_COMMAND, get_certificate_notes
from picluster.sites.certificates.renewal import (
    Certificate,
    CertificateSnapshot,
    Origin,
    describe_certificate_defect,
    ends_soon,
    explain_why_not_issuable,
    format_utc_date,
)
from picluster.sites.settings import private_domain_of

ROOT_WARNING_S = 365 * 86_400
"""The owner is warned this long before a root certificate expires, since a new one has to get to every device."""


def check_certificates(evidence: Evidence) -> Iterator[Finding]:
    """Yield findings about failed renewals, the certificate of each site, and root certificates that expire soon."""
    snapshot = next((node.snapshot for node in evidence.patients if node.snapshot), None)
    for note in (get_certificate_notes(snapshot) if snapshot else None) or ():
        yield warning(str(note), "See lego's output", CERTIFICATE_LOGS_COMMAND)
    store = evidence.find_gathered(CertificateSnapshot)
    if store is None:
        return
    up_command = f"picluster up {evidence.place}"
    for site in store.sites:
        certificate = store.certificates.get(site)
        if certificate is None:
            obstacle = explain_why_not_issuable(site, store)
            yield bad(
                f"{site} has no certificate" + (f": {obstacle}" if obstacle else ""), "", "" if obstacle else up_command
            )
        else:
            yield _check_stored_certificate(site, certificate, store, up_command)
    yield from (_check_public_certificate(site, served, store.now_s) for site, served in store.served.items())
    for domain, root in store.roots.items():
        if root.ends_s - store.now_s < ROOT_WARNING_S and domain in map(private_domain_of, store.sites):
            problem = f"the root certificate for .{domain} expires on {format_utc_date(root.ends_s)}"
            yield warning(
                problem,
                "Create a new one, and install it on all devices",
                f"{store.format_reset_command(domain)}; {up_command}",
            )


def _check_stored_certificate(site: str, certificate: Certificate, store: CertificateSnapshot, up_command: str) -> Finding:
    """Return the finding for a site's certificate in the secrets: invalid, expiring soon, not renewable, or good.

    `up_command` is the command that the finding suggests for an invalid or expiring certificate.
    """
    is_own = certificate.origin is Origin.OWN
    fix = (
        f"Put a new certificate and its key in {store.certificate_path(site)}, then"
        if is_own
        else explain_why_not_issuable(site, store)
    )
    if defect := describe_certificate_defect(site, certificate, store.now_s):
        return bad(f"{site}: {defect}", fix, up_command)
    if ends_soon(certificate.begins_s, certificate.ends_s, store.now_s):
        return warning(f"the certificate for {site} expires on {format_utc_date(certificate.ends_s)}", fix, up_command)
    if not is_own and fix:
        return warning(f"the certificate for {site} cannot be renewed: {fix}")
    return good(f"{site}: until {format_utc_date(certificate.ends_s)}, issued by {certificate.issuer}")


def _check_public_certificate(site: str, served: Certificate | str, now_s: float) -> Finding:
    """Return the finding for the public certificate that the reverse proxy serves for a site.

    If `served` is a string, it says why the certificate is unknown; an empty string means that the site has none.
    """
    if isinstance(served, str):
        return (
            unknown(f"{site}: {served}")
            if served
            else bad(f"{site} has no certificate", "See why", CERTIFICATE_LOGS_COMMAND)
        )
    if defect := describe_certificate_defect(site, served, now_s):
        return bad(f"{site}: {defect}", "See why it is not renewed", CERTIFICATE_LOGS_COMMAND)
    if ends_soon(served.begins_s, served.ends_s, now_s):
        return warning(
            f"the certificate for {site} expires on {format_utc_date(served.ends_s)}",
            "See why it is not renewed",
            CERTIFICATE_LOGS_COMMAND,
        )
    return good(f"{site}: until {format_utc_date(served.ends_s)}, issued by {served.issuer}")


PART = Checks(
    (Check("certificates", "services", "browsers warn about a site whose certificate is not valid", check_certificates),)
)
