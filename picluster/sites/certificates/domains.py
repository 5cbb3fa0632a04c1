"""Which domains a house may certify by itself: those that exist in no public DNS."""

from __future__ import annotations

from picluster.core import home_network

PRIVATE_DOMAINS = home_network.PRIVATE_DOMAINS
"""Names in .local are resolved by mDNS, and no site has one."""


def private_domain_of(site: str) -> str | None:
    """Return the private domain of a site, such as `home` for `photos.home`, or None if it is in no private domain."""
    return next((domain for domain in PRIVATE_DOMAINS if site.endswith(f".{domain}")), None)
