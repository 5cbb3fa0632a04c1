"""The certificates of sites and the authorities that issue them, in the cluster's secrets:

authority/home.pem        the private key and root certificate for sites in .home
sites/photos.home.pem     the private key, certificate and chain of one site, as HAProxy reads it
root-certificates/        what the reverse proxy hands out, so that devices get the root certificates

`refresh` makes and renews them. It is called before the secrets are read.

`fetch_served_certificates` tells which of them the reverse proxy shows to visitors.
"""

from __future__ import annotations

import socket
import ssl
import time
from collections.abc import Callable, Sequence
from pathlib import Path

from picluster.core.portable.permissions import require_private
from picluster.core.system.files import create_file, replace_file_without_backup
from picluster.errors import PiclusterError
from picluster.sites.certificates.page import PAGE, SERVED, list_served_files, name_root_file, render_install_page
from picluster.sites.certificates.renewal import Certificate, CertificateSnapshot, RootCertificate, plan_certificate_renewal
from picluster.sites.settings import HTTP_PORTS, PRIVATE_DOMAINS, private_domain_of
from picluster.sites.system.certificate_authority import (
    extract_root_certificate,
    issue_site_certificate,
    make_authority,
    parse_served_certificate,
    read_certificate,
    read_root,
)

ANSWER_S = 5.0


PRIVATE = 0o600
PRIVATE_DIRECTORY = 0o700


class SiteCertificates:
    """The certificate files of one cluster. All methods raise PiclusterError if a file cannot be used."""

    def __init__(self, secrets: Path, cluster: str) -> None:
        """Use the certificates in `secrets`, the directory of the cluster's secrets."""
        self._secrets = secrets
        self._cluster = cluster

    def refresh(self, sites: Sequence[str], say: Callable[[str], None], now_s: float | None = None) -> None:
        """Create or renew the certificate of each site in `sites/NAME.pem` if that is due, and any authority that is
        missing.

        The installation page and the root certificates for download are written too. What devices need is said before
        anything is written. The user's own certificates are only checked. Nothing happens without sites. Raises
        PiclusterError if a site cannot get a certificate, or a file cannot be used.

        `say` gets the warnings, and the notice that devices need a new root certificate.
        """
        if not sites:
            return
        store = self.read_snapshot(sites, now_s)
        plan = plan_certificate_renewal(store)
        for warning in plan.warnings:
            say(warning)
        if plan.domains:
            new_domains = " and ".join(f".{domain}" for domain in plan.domains)
            say(
                f"sites in {new_domains} need a new root certificate on each phone and laptop that opens them. "
                "`picluster certificates root` exports it afterwards and explains how to install it"
            )
        try:
            for domain in plan.domains:
                self._write_private_file(self._authority_path(domain), make_authority(self._cluster, domain, store.now_s))
            for site in plan.sites:
                authority = self._authority_path(private_domain_of(site) or "").read_bytes()
                self._write_private_file(self._certificate_path(site), issue_site_certificate(authority, site, store.now_s))
            self._write_downloads(sites)
        except OSError as error:
            raise PiclusterError(f"{error.filename or self._secrets} cannot be written: {error.strerror}") from error

    def read_snapshot(self, sites: Sequence[str], now_s: float | None = None) -> CertificateSnapshot:
        """Read all stored authorities and certificates; `sites` are recorded as those that need one."""
        stored_sites = sorted(file.name.removesuffix(".pem") for file in (self._secrets / "sites").glob("[!.]*.pem"))
        certificates = {
            site: certificate
            for site in dict.fromkeys((*sites, *stored_sites))
            if (certificate := self._read_site_certificate(site))
        }
        now_s = time.time() if now_s is None else now_s
        return CertificateSnapshot(now_s, str(self._secrets), self.read_roots(), certificates, tuple(dict.fromkeys(sites)))

    def read_roots(self) -> dict[str, RootCertificate]:
        """Return the root certificate of each private domain that has an authority. Raises PiclusterError if an authority's
        file is damaged, unreadable or not private."""
        roots = {}
        for domain in PRIVATE_DOMAINS:
            path = self._authority_path(domain)
            if (content := _read_private_file(path)) is not None:
                try:
                    roots[domain] = read_root(content)
                except ValueError as error:
                    raise PiclusterError(f"{path} is not a valid CA: {error}. Restore it from a backup") from error
        return roots

    def read_root_pem(self, domain: str) -> str:
        """Return the root certificate of a domain that has an authority, as PEM."""
        return extract_root_certificate(_read_private_file(self._authority_path(domain)) or b"")

    def _write_downloads(self, sites: Sequence[str]) -> None:
        """Write the installation page and the root certificates that the reverse proxy offers to devices.

        A domain whose sites need no authority gets a placeholder. Raises OSError.
        """
        roots = self.read_roots()
        for name in list_served_files(sites):
            text = render_install_page(roots) if name == PAGE else ""
            text = text or next(
                (self.read_root_pem(domain) for domain in roots if name_root_file(domain) == name), "none is needed\n"
            )
            path = self._secrets / SERVED / name
            if _read_private_file(path) != text.encode():
                self._write_private_file(path, text)

    def _read_site_certificate(self, site: str) -> Certificate | None:
        """Return the stored certificate of a site, or None if it has no file. Raises PiclusterError if the file is damaged,
        unreadable or not private."""
        path = self._certificate_path(site)
        domain = private_domain_of(site)
        if (content := _read_private_file(path)) is None:
            return None
        try:
            return read_certificate(
                content, self._cluster, domain, _read_private_file(self._authority_path(domain)) if domain else None
            )
        except ValueError as error:
            expected_content = "the private key, the certificate and its chain, one after the other"
            raise PiclusterError(
                f"{path} cannot be used: {error}. It should contain {expected_content} (PEM, without a password)"
            ) from error

    def _authority_path(self, domain: str) -> Path:
        return self._secrets / "authority" / f"{domain}.pem"

    def _certificate_path(self, site: str) -> Path:
        return self._secrets / "sites" / f"{site}.pem"

    def _write_private_file(self, path: Path, text: str) -> None:
        """Create or replace a file that only its owner may read. Raises OSError."""
        path.parent.mkdir(mode=PRIVATE_DIRECTORY, exist_ok=True)
        if path.exists():
            replace_file_without_backup(path, text.encode())
        else:
            create_file(path, text, PRIVATE)


def _read_private_file(path: Path) -> bytes | None:
    """Return a file's content, or None if it is missing. Raises PiclusterError if it is unreadable or not private."""
    try:
        require_private(path)
        return path.read_bytes()
    except FileNotFoundError:
        return None
    except OSError as error:
        raise PiclusterError(f"{path} cannot be read: {error.strerror}") from error


def fetch_served_certificates(address: str, sites: Sequence[str], port: int = HTTP_PORTS[1]) -> dict[str, Certificate | str]:
    """Connect to the reverse proxy by TLS, and return the certificate that it shows for each site.

    A site without one has an empty string, and the reason if the proxy does not answer. Nothing is verified, so that an
    expired certificate can be shown. `sites` are host names, each of which is asked for in a connection of its own. Once the
    proxy does not answer, the rest are not tried.
    """
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    served: dict[str, Certificate | str] = {}
    for site in sites:
        try:
            with (
                socket.create_connection((address, port), ANSWER_S) as connection,
                context.wrap_socket(connection, server_hostname=site) as tls_connection,
            ):
                served[site] = parse_served_certificate(tls_connection.getpeercert(binary_form=True) or b"")
        except (ssl.SSLError, ValueError):
            served[site] = ""
        except OSError:
            return {name: served.get(name, f"the reverse proxy is not responding at {address}") for name in sites}
    return served
