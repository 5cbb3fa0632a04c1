"""The first page of the front door: the sites of the house, and whether they answer.

HAProxy itself fills in how many servers of a site are up (`lf-file`), so it needs no other program and no script.
"""

from __future__ import annotations

from collections.abc import Sequence
from html import escape

from picluster.core.model.inventory import IPAddress
from picluster.sites.settings import Site, Sites

STYLE = (
    "body{font:1.1rem/1.5 system-ui,sans-serif;max-width:34rem;margin:0 auto;padding:1rem;color-scheme:light dark}"
    "ul{list-style:none;padding:0}li{padding:.6rem 0;border-bottom:1px solid #8885}a{font-size:1.3rem}"
    "small{display:block}.down{color:#c22}code{overflow-wrap:anywhere}"
)


def overview(cluster: str, sites: Sites, counts: Sequence[int], address: IPAddress, more: str = "") -> str:
    """A format for HAProxy, in which only `%[…]` is no HTML. `counts` are the servers of each site; `more` is the path of a
    page on which devices get the root certificates."""
    rows = "".join(_row(site, count, address) for site, count in zip(sites.sites, counts, strict=True) if site.allow != ())
    names = "" if sites.names_known else _names(sites, address)
    names += f'<p><a href="/{escape(more)}">Open the sites by HTTPS without a warning</a></p>\n' if more else ""
    head = (
        '<meta charset="utf-8"><meta name="viewport" content="width=device-width"><meta http-equiv="refresh" content="10">'
    )
    title = escape(cluster)
    top = f'<!doctype html>\n<html lang="en">{head}<title>{title}</title><style>{_plain(STYLE)}</style>'
    return f"{top}\n<h1>{title}</h1>\n<ul>\n{rows}</ul>\n{names}</html>\n"


def _row(site: Site, count: int, address: IPAddress) -> str:
    up = f"nbsrv({site.backend})"
    name = escape(site.key)
    link = escape(site.url.removeprefix("http:"))
    shown = f'<a href="{link}">{name}</a>' if site.listen is None else f"<b>{name}</b> {address} port {site.listen}"
    how = f"%[{up}] of {count} Pis answer" if count > 1 else f'%[{up},bool,iif("answers","does not answer")]'
    return f'<li>{shown}<small class="%[{up},bool,iif(up,down)]">{how}</small></li>\n'


def _names(sites: Sites, address: IPAddress) -> str:
    lines = "".join(f"<li><code>{escape(name)}</code> → <code>{address}</code></li>" for name in sites.names)
    return f"<p>If a name does not open, enter it in your router, or wherever your home's DNS is:</p>\n<ul>{lines}</ul>\n"


def _plain(text: str) -> str:
    """Text in which HAProxy replaces nothing."""
    return text.replace("%", "%%")
