"""The first page of the reverse proxy: the sites of the house, and whether they answer.

HAProxy itself fills in how many servers of a site are up (`lf-file`), so it needs no other program and no script.
"""

from __future__ import annotations

from collections.abc import Sequence
from html import escape

from picluster.core.model.inventory import IPAddress
from picluster.inventory.site_paths import EXACT
from picluster.sites.settings import Site, Sites

STYLE = (
    "body{font:1.1rem/1.5 system-ui,sans-serif;max-width:34rem;margin:0 auto;padding:1rem;color-scheme:light dark}"
    "ul{list-style:none;padding:0}li{padding:.6rem 0;border-bottom:1px solid #8885}a{font-size:1.3rem}"
    "small{display:block}.down{color:#c22}code{overflow-wrap:anywhere}"
)


def render_overview_page(
    cluster: str, sites: Sites, server_counts: Sequence[int], address: IPAddress, certificate_page: str = ""
) -> str:
    """Return the HTML page that lists the sites, as a template in which HAProxy fills in each `%[…]`. Sites that nobody may
    visit are left out.

    `server_counts` has the number of servers of each site. `certificate_page` is the path of the page on which devices get
    the root certificates. `cluster` is the cluster's name, which becomes the title.
    """
    rows = "".join(
        _render_site_item(site, count, address)
        for site, count in zip(sites.sites, server_counts, strict=True)
        if site.allow != ()
    )
    footer = "" if sites.names_known or not sites.needed_names else _render_dns_hint(sites, address)
    footer += (
        f'<p><a href="/{escape(certificate_page)}">Open the sites by HTTPS without a warning</a></p>\n'
        if certificate_page
        else ""
    )
    head = (
        '<meta charset="utf-8"><meta name="viewport" content="width=device-width"><meta http-equiv="refresh" content="10">'
    )
    title = escape(cluster)
    top = f'<!doctype html>\n<html lang="en">{head}<title>{title}</title><style>{_escape_percent_signs(STYLE)}</style>'
    return f"{top}\n<h1>{title}</h1>\n<ul>\n{rows}</ul>\n{footer}</html>\n"


def _render_site_item(site: Site, count: int, address: IPAddress) -> str:
    """Return the HTML list item of a site, in which HAProxy shows how many of its `count` servers answer."""
    up = f"nbsrv({site.backend})"
    state = f"%[{up}] of {count} Pis answer" if count > 1 else f'%[{up},bool,iif("answers","does not answer")]'
    return f'{_begin_site_item(site, address)}%[{up},bool,iif(up,down)]">{state}</small>{_render_local_link(site)}</li>\n'


def _render_local_link(site: Site) -> str:
    if not site.local_name or site.https_only or site.listen is not None:
        return ""
    place = escape(site.local_name + site.path.removesuffix(EXACT))
    return f'or <a href="http://{place}">{place}</a>'


def _begin_site_item(site: Site, address: IPAddress) -> str:
    """Return the site's list item up to the word `up` or `down`."""
    name = escape(site.key)
    link = escape(site.url.removeprefix("http:"))
    title = f'<a href="{link}">{name}</a>' if site.listen is None else f"<b>{name}</b> {address} port {site.listen}"
    return f'<li>{title}<small class="'


def read_site_states(page: str, sites: Sites, address: IPAddress) -> dict[str, bool]:
    """Return by URL whether each site has a working server, from the page as HAProxy has filled it in. Sites that the page
    does not list are left out."""
    return {
        site.url: state == "up"
        for site in sites.sites
        for state in ("up", "down")
        if f'{_begin_site_item(site, address)}{state}"' in page
    }


def _render_dns_hint(sites: Sites, address: IPAddress) -> str:
    """Return the HTML that lists the site names which the user has to enter in the router."""
    lines = "".join(f"<li><code>{escape(name)}</code> → <code>{address}</code></li>" for name in sites.needed_names)
    return f"<p>If a name does not open, enter it in your router, or your DNS server:</p>\n<ul>{lines}</ul>\n"


def _escape_percent_signs(text: str) -> str:
    """Double each percent sign, so that HAProxy replaces nothing in the text."""
    return text.replace("%", "%%")
