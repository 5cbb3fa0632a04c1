"""The page on which a phone or laptop gets the root certificates of the house.

The reverse proxy hands out the files that `list_served_files` names, at `/NAME` of its bare address. It does so by plain
HTTP too, since a new device does not trust the sites yet. The files are in the directory `SERVED` of the cluster's secrets
whenever `picluster up` reads these.

The page and the command line share the steps for each system. These follow the makers' help: "Certificate stores"
(Microsoft), "Change certificate trust policies on Mac" (Apple), "Linux Cert Management" (Chromium), "Automatically trust
third-party certificates" (Mozilla), and man 8 update-ca-certificates.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from html import escape

from picluster.core.frozen import frozen_dataclass
from picluster.sites.certificates.renewal import RootCertificate
from picluster.sites.settings import private_domain_of

FILE = "{file}"
"""The placeholder in a step for the file of the root certificate."""
NAME = "{name}"
"""The placeholder in a step for the name under which devices list the root certificate."""


@frozen_dataclass
class InstallationGuide:
    """The steps that install a root certificate on one operating system or browser."""

    name: str
    steps: tuple[str, ...]

    def format_steps(self, file: str, name: str) -> tuple[str, ...]:
        """Return the installation steps with the root certificate's file name and display name filled in."""
        return tuple(step.replace(FILE, file).replace(NAME, name) for step in self.steps)


INSTALLATION_GUIDES = (
    InstallationGuide(
        "iPhone, iPad",
        (
            "Open {file} in Safari, and allow the download.",
            "Settings → Profile Downloaded → Install, within 8 minutes.",
            "Settings → General → About → Certificate Trust Settings: switch on “{name}”.",
        ),
    ),
    InstallationGuide(
        "Android",
        (
            "Download {file}.",
            "Settings → Security & privacy → More security & privacy → Encryption & credentials → Install a certificate → "
            "CA certificate → Install anyway. The names vary by phone: search the settings for “CA certificate”.",
            "Choose {file}. Browsers trust it now; other apps only if their developers allow it.",
        ),
    ),
    InstallationGuide(
        "Windows",
        (
            "Download {file}, press Windows+R, and open certmgr.msc.",
            "Right-click Trusted Root Certification Authorities → All Tasks → Import, and choose {file}.",
            "Confirm the warning, and restart the browser.",
        ),
    ),
    InstallationGuide(
        "macOS",
        (
            "Download {file}, and open it: Keychain Access adds it to the keychain “login”.",
            "Double-click “{name}” there → Trust → When using this certificate: Always Trust.",
        ),
    ),
    InstallationGuide(
        "Linux",
        (
            "For programs (Debian, Ubuntu, Raspberry Pi OS): sudo cp {file} /usr/local/share/ca-certificates/ && sudo "
            "update-ca-certificates",
            "For Chrome and Chromium: chrome://settings/certificates → Local certificates → Installed by you → Trusted "
            "Certificates → Import {file}.",
        ),
    ),
    InstallationGuide(
        "Firefox",
        (
            "On Windows, macOS and Android it uses the system's certificates (since version 120).",
            "On Linux: Settings → Privacy & Security → Certificates → View Certificates → Authorities → Import {file}, and "
            "tick “Trust this CA to identify websites”.",
        ),
    ),
)


SERVED = "root-certificates"
PAGE = "certificates.html"
HTML = "text/html; charset=utf-8"
CERTIFICATE = "application/x-x509-ca-cert"
STYLE = (
    ":root{color-scheme:light dark}body{font:1.05rem/1.5 system-ui,sans-serif;max-width:42rem;margin:0 auto;padding:1rem}"
    "h1{font-size:1.5rem}h2{font-size:1.15rem;margin-top:1.8rem}li{margin:.4rem 0;overflow-wrap:anywhere}"
    ".get{display:block;padding:.8rem;border:2px solid;border-radius:.5rem;text-align:center;font-weight:600}"
    "small{overflow-wrap:anywhere}"
)


def name_root_file(domain: str) -> str:
    """Return the file name of a domain's root certificate. It ends in `.crt`, which phones recognize."""
    return f"{domain}-root.crt"


def list_served_files(sites: Sequence[str]) -> dict[str, str]:
    """Return media types by file name for the installation page and the root certificate of each private domain.

    The result is empty if none of the sites is in a private domain.
    """
    domains = {domain: CERTIFICATE for site in sites if (domain := private_domain_of(site))}
    return {PAGE: HTML} | {name_root_file(domain): media_type for domain, media_type in domains.items()} if domains else {}


def render_install_page(roots: Mapping[str, RootCertificate]) -> str:
    """Return the self-contained HTML page that explains how to install the root certificates, which lie beside it.

    `roots` has the certificates by domain. If it is empty, the page only says that there is nothing to install.
    """
    return "\n".join(_render_page_lines(roots))


def _render_page_lines(roots: Mapping[str, RootCertificate]) -> Iterator[str]:
    """Yield the HTML of the installation page: a link to each root certificate, and the steps for each system.

    `roots` has the certificates by domain. If it is empty, the page only says that there is nothing to install.
    """
    yield '<!doctype html><html lang="en"><head><meta charset="utf-8">'
    yield '<meta name="viewport" content="width=device-width,initial-scale=1">'
    yield f"<title>Certificates</title><style>{STYLE}</style></head><body>"
    yield "<h1>Open your home sites without a warning</h1>"
    if not roots:
        yield "<p>There is nothing to install: your sites use certificates from another issuer.</p></body></html>"
        return
    yield "<p>Install this certificate once on each phone and laptop. It is only valid for your home's names.</p>"
    for domain, root in roots.items():
        yield f'<p><a class="get" href="{escape(name_root_file(domain))}">Certificate for .{escape(domain)}</a>'
        yield f"<small>{escape(root.name)}, SHA-256 {escape(root.fingerprint)}</small></p>"
    domain, root = next(iter(roots.items()))
    for system in INSTALLATION_GUIDES:
        yield f"<h2>{escape(system.name)}</h2><ol>"
        yield from (f"<li>{escape(step)}</li>" for step in system.format_steps(name_root_file(domain), root.name))
        yield "</ol>"
    yield "</body></html>"
