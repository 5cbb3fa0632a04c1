"""Which certificates are made, renewed, left alone or refused.

There is one authority for each private domain, and its root certificate is valid in that domain only. So a site in a new
domain brings another root certificate, and those that devices have stay valid. A certificate that no authority of the house
issued is the user's own: it is checked, and never replaced.
"""

from __future__ import annotations

import shlex
from collections.abc import Mapping, Sequence
from dataclasses import field
from datetime import UTC, datetime
from enum import Enum

from picluster.core.frozen import frozen_dataclass
from picluster.errors import PiclusterError
from picluster.sites.settings import PRIVATE_DOMAINS, private_domain_of

RENEWED_AT = 1 / 3
"""Share of a certificate's time that is left when it is renewed."""
WARNED_AT = 1 / 4
"""Share that is left when the owner is warned: lifetimes range from years to days."""
SOON_S = 60 * 86_400
"""No warning comes earlier than this."""


class Origin(Enum):
    """Who issued a certificate."""

    HOUSE = "house"
    FORMER = "former"
    """An authority of this house whose key is not here any more."""
    OWN = "own"
    """Another authority: the user put the certificate into the secrets."""
    PUBLIC = "public"
    """A public authority, which the nodes have asked."""


@frozen_dataclass
class RootCertificate:
    """The root certificate of one domain."""

    name: str
    """The name under which devices list the certificate."""
    ends_s: float
    """The expiry in seconds since 1970, like all times in this module."""
    fingerprint: str
    """SHA-256, hexadecimal with colons."""


@frozen_dataclass
class Certificate:
    """The certificate of one site."""

    names: tuple[str, ...]
    begins_s: float
    ends_s: float
    issuer: str
    origin: Origin
    fits_key: bool = True
    """Whether the private key in the same file belongs to this certificate."""


@frozen_dataclass
class CertificateSnapshot:
    """The certificates in the cluster's secrets, and those that the reverse proxy serves, at one moment."""

    now_s: float
    directory: str
    roots: Mapping[str, RootCertificate]
    """The root certificate of each private domain."""
    certificates: Mapping[str, Certificate]
    """The stored certificate of each site."""
    sites: tuple[str, ...] = ()
    """The sites that need a certificate in the secrets."""
    served: Mapping[str, Certificate | str] = field(default_factory=dict)
    """What the reverse proxy shows for each site with a public certificate: the certificate, the reason why it is unknown,
    or an empty string if there is none."""

    def certificate_path(self, site: str) -> str:
        return f"{self.directory}/sites/{site}.pem"

    def format_reset_command(self, domain: str) -> str:
        """Return the shell command that deletes a domain's authority and its certificates, so that `up` makes new ones."""
        issued_sites = [site for site, certificate in self.certificates.items() if certificate.origin is not Origin.OWN]
        certificate_files = [self.certificate_path(site) for site in issued_sites if private_domain_of(site) == domain]
        return shlex.join(["rm", "-f", f"{self.directory}/authority/{domain}.pem", *certificate_files])

    def list_orphaned_sites(self, domain: str) -> tuple[str, ...]:
        """Return the sites of a domain whose issuing authority is missing; there are none if the domain has an
        authority."""
        sites_of_former_authority = [
            site for site, certificate in self.certificates.items() if certificate.origin is Origin.FORMER
        ]
        return (
            ()
            if domain in self.roots
            else tuple(site for site in sites_of_former_authority if private_domain_of(site) == domain)
        )


@frozen_dataclass
class Renewal:
    """The authorities and certificates that have to be created."""

    domains: tuple[str, ...] = ()
    """The domains that get a new authority."""
    sites: tuple[str, ...] = ()
    """The sites that get a new certificate."""
    warnings: tuple[str, ...] = ()


def plan_certificate_renewal(store: CertificateSnapshot) -> Renewal:
    """Decide which authorities and site certificates have to be created.

    The owner's own certificates are never replaced. An invalid one of those, or a renewal that is impossible, gives a
    warning. Raises PiclusterError, before anything is created, with all sites that have no certificate and cannot get one,
    or whose own certificate does not fit its key.
    """
    sites_to_certify: list[str] = []
    warnings: list[str] = []
    refusals: list[str] = []
    for site in store.sites:
        certificate = store.certificates.get(site)
        if certificate is None or (certificate.origin is not Origin.OWN and _needs_renewal(site, certificate, store)):
            obstacle = explain_why_not_issuable(site, store)
            if not obstacle:
                sites_to_certify.append(site)
            else:
                (refusals if certificate is None else warnings).append(f"{site}: {obstacle}")
        elif not certificate.fits_key:
            refusals.append(f"{site}: {describe_certificate_defect(site, certificate, store.now_s)}")
        elif defect := describe_certificate_defect(site, certificate, store.now_s):
            warnings.append(f"{site}: {defect}")
    if refusals:
        raise PiclusterError("\n".join(refusals))
    domains = dict.fromkeys(
        domain for site in sites_to_certify if (domain := private_domain_of(site)) and domain not in store.roots
    )
    return Renewal(tuple(domains), tuple(sites_to_certify), tuple(warnings))


def _needs_renewal(site: str, certificate: Certificate, store: CertificateSnapshot) -> bool:
    """Return whether a certificate is invalid, in the last third of its lifetime, or from a replaced authority."""
    has_new_authority = certificate.origin is Origin.FORMER and private_domain_of(site) in store.roots
    remaining_s = certificate.ends_s - store.now_s
    lifetime_s = certificate.ends_s - certificate.begins_s
    return (
        has_new_authority
        or remaining_s <= lifetime_s * RENEWED_AT
        or bool(describe_certificate_defect(site, certificate, store.now_s))
    )


def ends_soon(begins_s: float, ends_s: float, now_s: float) -> bool:
    """Return whether a certificate expires so soon that the owner should be warned.

    It is valid from `begins_s` to `ends_s`. Soon is within 60 days or a quarter of that lifetime, whichever is shorter.
    """
    return ends_s - now_s < min(SOON_S, (ends_s - begins_s) * WARNED_AT)


def explain_why_not_issuable(site: str, store: CertificateSnapshot) -> str:
    """Return why picluster cannot issue a certificate for the site and what to do, or an empty string if it can."""
    domain = private_domain_of(site)
    if domain is None:
        return (
            f"it is not in one of the private domains {', '.join(PRIVATE_DOMAINS)}. picluster does not issue public "
            "certificates, because anyone who stole the key could impersonate internet sites to your devices. Add a section "
            "[certificates] to get one from Let's Encrypt (picluster docs certificates), rename the site, or "
            f"put your own certificate and key in {store.certificate_path(site)}"
        )
    authority_file = f"{store.directory}/authority/{domain}.pem"
    if domain in store.roots:
        has_expired = store.roots[domain].ends_s <= store.now_s
        return (
            f"the authority in {authority_file} has expired. Create a new one: {store.format_reset_command(domain)}"
            if has_expired
            else ""
        )
    if orphaned_sites := store.list_orphaned_sites(domain):
        return (
            f"the authority that issued the certificate for {' and '.join(orphaned_sites)} is missing. "
            f"Restore {authority_file} from a backup. "
            f"Without one, all devices need a new root certificate: {store.format_reset_command(domain)}, then picluster up"
        )
    return ""


def describe_certificate_defect(site: str, certificate: Certificate, now_s: float) -> str:
    """Return why browsers or HAProxy would refuse a site's certificate, or an empty string if nothing is wrong."""
    if not certificate.fits_key:
        return "the private key in its file belongs to another certificate"
    if not _is_covered_by(site, certificate.names):
        return f"its certificate is for {' and '.join(certificate.names) or 'no name'}"
    if certificate.ends_s <= now_s:
        return f"its certificate expired on {format_utc_date(certificate.ends_s)}"
    if certificate.begins_s > now_s:
        return f"its certificate is not valid until {format_utc_date(certificate.begins_s)}"
    return ""


def _is_covered_by(site: str, names: Sequence[str]) -> bool:
    """Return whether one of a certificate's names is the site, or has `*` for its first label (RFC 9525, section 6.3)."""
    _, _, parent_domain = site.lower().partition(".")
    return any(name.lower() in (site.lower(), f"*.{parent_domain}") for name in names)


def format_utc_date(time_s: float) -> str:
    """Return seconds since 1970 as a date in UTC, such as `2030-01-31`."""
    return datetime.fromtimestamp(time_s, UTC).date().isoformat()
