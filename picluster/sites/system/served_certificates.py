"""Asks the reverse proxy which certificates it shows to visitors."""

from __future__ import annotations

import socket
import ssl
from collections.abc import Sequence

from picluster.sites.certificates.renewal import Certificate
from picluster.sites.settings import HTTP_PORTS
from picluster.sites.system.certificate_authority import parse_served_certificate

ANSWER_S = 5.0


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
