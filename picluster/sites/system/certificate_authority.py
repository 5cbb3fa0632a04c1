"""The house's authorities: makes their root certificates, and with these the certificates of sites.

A root certificate is valid for one domain and for no IP address, by critical name constraints (RFC 5280, section 4.2.1.10).
So whoever steals its key cannot imitate a bank.
"""

from __future__ import annotations

import re
from contextlib import suppress
from datetime import UTC, datetime, timedelta
from ipaddress import ip_network

from cryptography import x509
from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.asymmetric.types import PrivateKeyTypes
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.serialization import (
    Encoding,
    NoEncryption,
    PrivateFormat,
    PublicFormat,
    load_pem_private_key,
)
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from picluster.sites.certificates.renewal import Certificate, Origin, RootCertificate

ROOT_LIFETIME = timedelta(days=20 * 365)
"""A root certificate lasts longer than a phone is used."""
SITE_LIFETIME = timedelta(days=2 * 365)
"""Apple's devices accept 825 days at most, also from authorities that their user added. Chrome limits only public ones."""
CLOCK_DIFFERENCE = timedelta(days=1)
"""How much a device's clock may be slow when it meets a new certificate."""
ORGANIZATION = "picluster"
LONGEST_NAME = 64
"""The maximum length of a common name, in characters (X.520)."""
PRIVATE_KEY_BLOCK = re.compile(rb"-----BEGIN ([A-Z ]*PRIVATE KEY)-----.+?-----END \1-----", re.DOTALL)


def make_authority(cluster: str, domain: str, now_s: float) -> str:
    """Generate a private key and a root certificate that is valid only in this domain, and return both as PEM."""
    key = ec.generate_private_key(ec.SECP256R1())
    now = datetime.fromtimestamp(now_s, UTC)
    name = _build_root_name(cluster, domain)
    all_ip_addresses = [x509.IPAddress(ip_network(network)) for network in ("0.0.0.0/0", "::/0")]
    certificate = (
        _start_certificate(name, name, key, now, now + ROOT_LIFETIME)
        .add_extension(x509.BasicConstraints(ca=True, path_length=0), critical=True)
        .add_extension(_build_key_usage(signs_certificates=True), critical=True)
        .add_extension(x509.NameConstraints([x509.DNSName(domain)], all_ip_addresses), critical=True)
        .sign(key, SHA256())
    )
    return _encode_pem(key, certificate)


def issue_site_certificate(authority: bytes, site: str, now_s: float) -> str:
    """Generate a private key and a certificate for a site, signed by the authority, and return both as PEM for HAProxy.

    Devices have the root certificate, so it is left out.
    """
    root = _load_first_certificate(authority)
    root_key = _load_private_key(authority)
    assert isinstance(root_key, ec.EllipticCurvePrivateKey)
    key = ec.generate_private_key(ec.SECP256R1())
    now = datetime.fromtimestamp(now_s, UTC)
    subject = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, site[:LONGEST_NAME])])
    certificate = (
        _start_certificate(subject, root.subject, key, now, min(now + SITE_LIFETIME, root.not_valid_after_utc))
        .add_extension(x509.SubjectAlternativeName([x509.DNSName(site)]), critical=False)
        .add_extension(x509.BasicConstraints(ca=False, path_length=None), critical=True)
        .add_extension(_build_key_usage(signs_certificates=False), critical=True)
        .add_extension(x509.ExtendedKeyUsage([ExtendedKeyUsageOID.SERVER_AUTH]), critical=False)
        .add_extension(x509.AuthorityKeyIdentifier.from_issuer_public_key(root_key.public_key()), critical=False)
        .sign(root_key, SHA256())
    )
    return _encode_pem(key, certificate)


def extract_root_certificate(authority: bytes) -> str:
    """Return the certificate of an authority as PEM, without its private key."""
    return _load_first_certificate(authority).public_bytes(Encoding.PEM).decode()


def read_root(authority: bytes) -> RootCertificate:
    """Return the name, expiry and fingerprint from an authority's PEM. Raises ValueError if it is no authority."""
    certificate = _load_first_certificate(authority)
    if not _has_matching_key(certificate, authority):
        raise ValueError("its private key belongs to another certificate")
    return RootCertificate(
        _get_common_name(certificate.subject),
        certificate.not_valid_after_utc.timestamp(),
        certificate.fingerprint(SHA256()).hex(":").upper(),
    )


def read_certificate(content: bytes, cluster: str, domain: str | None, authority: bytes | None) -> Certificate:
    """Parse a site's PEM file into its names, dates and origin. Raises ValueError if certificate or key is missing.

    `authority` is the PEM of the authority for the site's domain, if there is one. `cluster` and `domain` make up the name
    of the cluster's authority, by which a former one is recognised. If `domain` is None, only the name in `authority`
    counts.
    """
    certificate = _load_first_certificate(content)
    return Certificate(
        _list_dns_names(certificate),
        certificate.not_valid_before_utc.timestamp(),
        certificate.not_valid_after_utc.timestamp(),
        _get_common_name(certificate.issuer),
        _determine_origin(certificate, cluster, domain, authority),
        _has_matching_key(certificate, content),
    )


def parse_served_certificate(der: bytes) -> Certificate:
    """Parse a public certificate in the DER form in which a server sends it. Raises ValueError."""
    certificate = x509.load_der_x509_certificate(der)
    begins = certificate.not_valid_before_utc
    ends = certificate.not_valid_after_utc
    issuer = _get_common_name(certificate.issuer)
    return Certificate(_list_dns_names(certificate), begins.timestamp(), ends.timestamp(), issuer, Origin.PUBLIC)


def _list_dns_names(certificate: x509.Certificate) -> tuple[str, ...]:
    """Return the DNS names among a certificate's alternative names. Browsers ignore the common name."""
    with suppress(x509.ExtensionNotFound):
        extension = certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName)
        return tuple(extension.value.get_values_for_type(x509.DNSName))
    return ()


def _determine_origin(certificate: x509.Certificate, cluster: str, domain: str | None, authority: bytes | None) -> Origin:
    """Return whether the cluster's present authority, a former one, or somebody else issued a certificate.

    `cluster` and `domain` make up the name of the cluster's authority, by which a former one is recognised. If `domain` is
    None, only the name in `authority` counts.
    """
    root = _load_first_certificate(authority) if authority else None
    if root is not None:
        with suppress(ValueError, TypeError, InvalidSignature):
            certificate.verify_directly_issued_by(root)
            return Origin.HOUSE
    expected_issuers = {_build_root_name(cluster, domain)} if domain else set()
    return Origin.FORMER if certificate.issuer in expected_issuers | ({root.subject} if root else set()) else Origin.OWN


def _build_root_name(cluster: str, domain: str) -> x509.Name:
    """Return the X.509 name of a root certificate, which shows on a phone which cluster and domain it is for."""
    organization = x509.NameAttribute(NameOID.ORGANIZATION_NAME, ORGANIZATION)
    return x509.Name([organization, x509.NameAttribute(NameOID.COMMON_NAME, f"{ORGANIZATION} {cluster} (*.{domain})")])


def _start_certificate(
    subject: x509.Name, issuer: x509.Name, key: ec.EllipticCurvePrivateKey, now: datetime, end: datetime
) -> x509.CertificateBuilder:
    """Return a certificate builder with the fields that roots and sites share: names, key, serial number and dates."""
    return (
        x509.CertificateBuilder()
        .subject_name(subject)
        .issuer_name(issuer)
        .public_key(key.public_key())
        .serial_number(x509.random_serial_number())
        .not_valid_before(now - CLOCK_DIFFERENCE)
        .not_valid_after(end)
        .add_extension(x509.SubjectKeyIdentifier.from_public_key(key.public_key()), critical=False)
    )


def _build_key_usage(*, signs_certificates: bool) -> x509.KeyUsage:
    return x509.KeyUsage(
        digital_signature=not signs_certificates,
        key_cert_sign=signs_certificates,
        crl_sign=signs_certificates,
        content_commitment=False,
        key_encipherment=False,
        data_encipherment=False,
        key_agreement=False,
        encipher_only=False,
        decipher_only=False,
    )


def _encode_pem(key: ec.EllipticCurvePrivateKey, certificate: x509.Certificate) -> str:
    key_pem = key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())
    return (key_pem + certificate.public_bytes(Encoding.PEM)).decode()


def _load_first_certificate(content: bytes) -> x509.Certificate:
    """Return the first certificate in PEM data. Raises ValueError if there is none."""
    return x509.load_pem_x509_certificates(content)[0]


def _load_private_key(content: bytes) -> PrivateKeyTypes:
    """Return the private key in PEM data. Raises ValueError if it is missing or has a password."""
    match = PRIVATE_KEY_BLOCK.search(content)
    if match is None:
        raise ValueError("it has no private key")
    try:
        return load_pem_private_key(match[0], None)
    except TypeError as error:
        raise ValueError("its private key is password-protected") from error


def _has_matching_key(certificate: x509.Certificate, content: bytes) -> bool:
    """Return whether the private key in PEM data belongs to the certificate. Raises ValueError if there is no key."""
    form = (Encoding.DER, PublicFormat.SubjectPublicKeyInfo)
    return _load_private_key(content).public_key().public_bytes(*form) == certificate.public_key().public_bytes(*form)


def _get_common_name(name: x509.Name) -> str:
    return next(
        (str(attribute.value) for attribute in name.get_attributes_for_oid(NameOID.COMMON_NAME)), name.rfc4514_string()
    )
