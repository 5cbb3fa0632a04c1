"""The sites of an inventory and their certificates, for the verbs that need both."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING

from picluster.core.model.inventory import Inventory
from picluster.core.portable.permissions import make_private_directory, suggest_write_secret_command
from picluster.core.system.files import create_file
from picluster.errors import PiclusterError
from picluster.provision.secrets import locate_secrets, open_secrets
from picluster.sites.acme.settings import PEER_KEY_SECRET, Domain, is_within_domain, name_credentials_file, read_credentials
from picluster.sites.certificates.renewal import CertificateSnapshot
from picluster.sites.commands.site_users import prepare_relay_key, prepare_userlists
from picluster.sites.settings import Sites

if TYPE_CHECKING:  # its library takes a moment to load
    from picluster.sites.system.site_certificates import SiteCertificates


PRIVATE = 0o600


def list_https_sites(inventory: Inventory) -> tuple[str, ...]:
    """Return the names of the sites that answer by HTTPS: those with a dot in the name and no port of their own."""
    sites = inventory.setting(Sites)
    return tuple(name for name in sites.http_names if "." in name) if sites else ()


def open_site_certificates(path: Path, inventory: Inventory) -> SiteCertificates:
    """Open the certificates in the secrets of the inventory at `path`. Raises PiclusterError if these are unusable."""
    from picluster.sites.system.site_certificates import SiteCertificates  # noqa: PLC0415  as above

    return SiteCertificates(open_secrets(path).directory, inventory.cluster)


def collect_certificates(inventory_path: Path, inventory: Inventory) -> CertificateSnapshot:
    """Read the certificates in the cluster's secrets, and fetch the public ones from the reverse proxy.

    Raises PiclusterError.
    """
    from picluster.sites.system.site_certificates import fetch_served_certificates  # noqa: PLC0415  as above

    stored_sites = _list_sites_with_stored_certificate(inventory_path, inventory)
    store = open_site_certificates(inventory_path, inventory).read_snapshot(stored_sites)
    public_sites = [site for site in list_https_sites(inventory) if site not in stored_sites]
    proxy_address = next((service.answers_at for service in inventory.services if service.answers_at), "")
    return replace(store, served=fetch_served_certificates(proxy_address, public_sites))


def prepare_certificates(inventory_path: Path, inventory: Inventory, say: Callable[[str], None]) -> None:
    """Put into the cluster's secrets what the nodes need for HTTPS and for logins.

    This writes the lists of users, and creates or renews site certificates, their authorities, the relay's key and the key
    of the certificate daemons as needed. Warnings go to `say`. Raises PiclusterError, as when a public domain lacks the
    token of its DNS provider.
    """
    prepare_userlists(inventory_path, inventory, say)
    prepare_relay_key(inventory_path, inventory)
    if stored_sites := _list_sites_with_stored_certificate(inventory_path, inventory):
        open_site_certificates(inventory_path, inventory).refresh(stored_sites, say)
    domains = _get_public_domains(inventory)
    key_file = locate_secrets(inventory_path) / PEER_KEY_SECRET
    try:
        for domain in domains:
            _check_credentials(locate_secrets(inventory_path) / name_credentials_file(domain.name), domain)
        if domains and not key_file.exists():
            from picluster.volumes.system.certificate import make_certificate  # noqa: PLC0415  as above

            make_private_directory(key_file.parent)
            create_file(key_file, make_certificate(f"certificates of {inventory.cluster}"[:64]), PRIVATE)
    except OSError as error:
        raise PiclusterError(f"{error.filename or key_file} cannot be used: {error.strerror}") from error


def _check_credentials(file: Path, domain: Domain) -> None:
    """Raise PiclusterError with instructions if the file with the DNS provider's token is missing or empty."""
    if not file.exists() or not read_credentials(file.read_bytes(), str(file)):
        raise PiclusterError(
            f"the certificate for {domain.name} needs your token for {domain.provider} in {file}, as a line NAME=value. "
            f"https://go-acme.github.io/lego/dns/{domain.provider}/ lists the variable names. "
            f"To enter it: {suggest_write_secret_command(file)}"
        )


def _get_public_domains(inventory: Inventory) -> tuple[Domain, ...]:
    sites = inventory.setting(Sites)
    return sites.public_domains if sites else ()


def _list_sites_with_stored_certificate(path: Path, inventory: Inventory) -> tuple[str, ...]:
    """Return the HTTPS sites whose certificate belongs in the cluster's secrets, instead of coming from ACME.

    The user's own certificate takes precedence over a public one.
    """
    domains = _get_public_domains(inventory)
    return tuple(
        site
        for site in list_https_sites(inventory)
        if not any(is_within_domain(site, domain.name) for domain in domains)
        or (locate_secrets(path) / f"sites/{site}.pem").exists()
    )
