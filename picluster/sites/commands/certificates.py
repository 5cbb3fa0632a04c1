"""List the HTTPS certificates of your sites, or export the root certificate for phones and laptops.

`picluster up` issues and renews the certificates for private domains; the Pis renew public ones themselves.
See docs/guides/certificates.md.

    picluster certificates --json     list the certificates as JSON

Exit code 0: all certificates are valid; 1: a site has no certificate, or one that browsers reject.
"""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import TYPE_CHECKING

from picluster.core.console.command import Command, CommandGroup, Subcommand
from picluster.core.console.dialogue import show_lines
from picluster.core.console.options import JsonOption, option
from picluster.core.system.files import create_file
from picluster.core.texts.layout import format_table
from picluster.errors import PiclusterError
from picluster.inventory.commands.inventory_option import InventoryOption, find_inventory
from picluster.inventory.files import read_inventory
from picluster.sites.acme.rules.notes import CERTIFICATE_LOGS_COMMAND
from picluster.sites.certificates.page import INSTALLATION_GUIDES, name_root_file
from picluster.sites.certificates.renewal import (
    Certificate,
    CertificateSnapshot,
    Origin,
    RootCertificate,
    describe_certificate_defect,
    explain_why_not_issuable,
    format_utc_date,
)

if TYPE_CHECKING:  # imported inside the functions that need it
    from picluster.sites.system.site_certificates import SiteCertificates

PUBLIC_FILE_MODE = 0o644


class CertificatesOptions(InventoryOption, JsonOption):
    pass


class RootOptions(CertificatesOptions):
    to: Path = option(
        "--to",
        parse=Path,
        default=Path(),
        metavar="DIR",
        help="write the root certificate into this directory (default: the current directory)",
    )


def run_root(options: RootOptions) -> int:
    """Write the root certificates to files, and print how to install them. Return the exit code."""
    from picluster.sites.commands.site_certificates import open_site_certificates  # noqa: PLC0415  the help has to be quick

    path = find_inventory(options.inventory)
    certificates = open_site_certificates(path, read_inventory(path))
    store = certificates.read_snapshot(())
    root_files = write_roots(certificates, store.roots, options.to)
    show_lines(
        json.dumps(roots_as_json(store, root_files)) if options.json else "\n".join(describe_roots(store, root_files)),
        verbatim=True,
    )
    return 0


def run_list(options: CertificatesOptions) -> int:
    """Print the state of each site's certificate. Return 1 if a site has no valid certificate, else 0."""
    from picluster.sites.commands.site_certificates import collect_certificates  # noqa: PLC0415  as above

    path = find_inventory(options.inventory)
    store = collect_certificates(path, read_inventory(path))
    show_lines(
        json.dumps(certificates_as_json(store), indent=2) if options.json else "\n".join(describe_certificates(store)),
        verbatim=options.json,
    )
    return 1 if any(describe_site_problem(site, store) for site in (*store.sites, *store.served)) else 0


# ── the list ────────────────────────────────────────────────────────────────────────────────────────────────────────────


def list_shown_sites(store: CertificateSnapshot) -> tuple[str, ...]:
    """Return the names to list: all sites, and former sites whose certificates are still stored."""
    return tuple(dict.fromkeys((*store.sites, *store.served, *store.certificates)))


def certificate_of(site: str, store: CertificateSnapshot) -> Certificate | None:
    """Return the served or else the stored certificate of a site, or None if none is known."""
    certificate = store.served.get(site, store.certificates.get(site))
    return certificate if isinstance(certificate, Certificate) else None


def describe_site_problem(site: str, store: CertificateSnapshot) -> str:
    """Return why browsers refuse a site's HTTPS, or an empty string if its certificate is valid."""
    certificate = certificate_of(site, store)
    if isinstance(lookup_problem := store.served.get(site), str):
        return lookup_problem or f"none yet; after picluster up, see why: {CERTIFICATE_LOGS_COMMAND}"
    return (
        describe_certificate_defect(site, certificate, store.now_s)
        if certificate
        else explain_why_not_issuable(site, store) or "none yet; picluster up creates it"
    )


def describe_certificates(store: CertificateSnapshot) -> Iterator[str]:
    """Yield a line for each site and each root certificate, with its expiry date or its problem."""
    if not list_shown_sites(store):
        yield "there are no certificates: the inventory has no sites"
    rows = []
    for site in list_shown_sites(store):
        certificate = certificate_of(site, store)
        problem = describe_site_problem(site, store)
        if certificate is None or problem:
            rows.append((f"✗ {site}", problem))
        else:
            origin_text = (
                f"your own, issued by {certificate.issuer}"
                if certificate.origin is Origin.OWN
                else f"issued by {certificate.issuer}"
            )
            origin_text += ", renewed by the Pis" if certificate.origin is Origin.PUBLIC else ""
            rows.append((f"✓ {site}", f"until {format_utc_date(certificate.ends_s)}, {origin_text}"))
    yield from format_table(rows)
    for domain, root in store.roots.items():
        expiry_date = format_utc_date(root.ends_s)
        yield f"  root certificate for .{domain}: until {expiry_date}. For phones: picluster certificates root"


def certificates_as_json(store: CertificateSnapshot) -> dict[str, object]:
    """Return the site certificates and root certificates as `picluster certificates --json` prints them."""
    sites = []
    for site in list_shown_sites(store):
        certificate = certificate_of(site, store)
        details: dict[str, object] = {}
        if certificate:
            details = {
                "names": certificate.names,
                "begins": format_utc_date(certificate.begins_s),
                "ends": format_utc_date(certificate.ends_s),
            }
            details |= {"issuer": certificate.issuer, "own": certificate.origin is Origin.OWN}
        sites.append({"site": site, "problem": describe_site_problem(site, store), **details})
    return {"certificates": sites, "roots": roots_as_json(store, {})}


# ── root certificates ───────────────────────────────────────────────────────────────────────────────────────────────────


def write_roots(certificates: SiteCertificates, roots: Mapping[str, RootCertificate], directory: Path) -> dict[str, Path]:
    """Write each root certificate into the directory, and return the files by domain.

    No file is overwritten. Raises PiclusterError if there is no root certificate, or a file differs or cannot be written.
    The keys of `roots` are the domains to export. The content comes from `certificates`.
    """
    if not roots:
        raise PiclusterError(
            "there is no root certificate yet; picluster up creates it with the first site (docs/guides/certificates.md)"
        )
    root_files = {}
    for domain in roots:
        path = directory / name_root_file(domain)
        text = certificates.read_root_pem(domain)
        try:
            if not path.exists():
                create_file(path, text, PUBLIC_FILE_MODE)
            elif path.read_bytes() != text.encode():
                raise PiclusterError(
                    f"{path} already exists with different content; remove it, or choose a folder with --to"
                )
        except OSError as error:
            raise PiclusterError(f"{path} cannot be written: {error.strerror}") from error
        root_files[domain] = path
    return root_files


def describe_roots(store: CertificateSnapshot, root_files: Mapping[str, Path]) -> Iterator[str]:
    """Yield lines about each exported root certificate, and then the installation steps for each system.

    `root_files` has the exported files by domain, and must not be empty. The steps name the first one.
    """
    for domain, path in root_files.items():
        root = store.roots[domain]
        yield f"✓ {path}: {root.name}, until {format_utc_date(root.ends_s)}"
        yield f"  SHA-256 {root.fingerprint}"
    yield "Copy it to each phone and laptop that opens your sites, and install it there:"
    domain, path = next(iter(root_files.items()))
    for system in INSTALLATION_GUIDES:
        yield f"\n{system.name}"
        yield from (
            f"  {number}. {step}" for number, step in enumerate(system.format_steps(path.name, store.roots[domain].name), 1)
        )


def roots_as_json(store: CertificateSnapshot, root_files: Mapping[str, Path]) -> list[dict[str, object]]:
    """Return a JSON object for each root certificate, which includes its file if it was exported.

    `root_files` has the exported files, by domain.
    """
    return [
        {"domain": domain, "name": root.name, "ends": format_utc_date(root.ends_s), "sha256": root.fingerprint}
        | ({"file": str(root_files[domain])} if domain in root_files else {})
        for domain, root in store.roots.items()
    ]


ROOT_DETAILS = """\
    picluster certificates root                   write a file such as home-root.crt here
    picluster certificates root --to Downloads    write it into the directory Downloads

With this certificate, phones and laptops trust your sites under private domains, such as .home.
See docs/guides/certificates.md."""

COMMAND = CommandGroup(
    Subcommand(
        "",
        "show the expiry date and the issuer of each site's certificate",
        Command(CertificatesOptions, run_list),
        details="    picluster certificates     list the certificates of all sites",
    ),
    Subcommand(
        "root", "export the root certificate, with installation steps", Command(RootOptions, run_root), details=ROOT_DETAILS
    ),
)
