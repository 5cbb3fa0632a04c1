"""Which domains a house may certify by itself: those that exist in no public DNS."""

from __future__ import annotations

PRIVATE_DOMAINS = ("home.arpa", "home", "lan", "internal", "intranet", "private", "corp")
"""RFC 8375, and RFC 6762, appendix G. Names in .local are asked by mDNS, and no site has one."""


def domain_of(site: str) -> str | None:
    """The private domain of a site, `home` for `photos.home`; None for all other names."""
    return next((domain for domain in PRIVATE_DOMAINS if site.endswith(f".{domain}")), None)
