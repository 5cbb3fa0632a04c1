"""What the status page's server answers under a name in `.local`, and at port 80 of an app's address."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from http import HTTPStatus
from urllib.parse import quote

from picluster.core.frozen import replace
from picluster.core.local_names import LocalName
from picluster.core.model.http_page import Page
from picluster.core.model.snapshot import ClusterSnapshot
from picluster.core.texts.links import find_link


class Redirects:
    """Sends a browser that has asked for port 80 to the page's own port (`picluster.sites.name_redirects`)."""

    def __init__(self, names: Sequence[LocalName]) -> None:
        pages = [local for local in names if local.port]
        apps = [local for local in pages if local.app]
        counts = Counter(local.address for local in apps)
        self._by_name = {local.name: local for local in pages}
        self._by_address = {local.address: local for local in apps if counts[local.address] == 1}

    def find_redirect(self, host: str, target: str) -> Page | None:
        """`host` is the request's header. With a port it matches nothing, so the status page stays at every address."""
        local = self._by_name.get(host) or (self._by_address.get(host) if target == "/" else None)
        if local is None or (local.scheme, local.port) == ("http", 80):
            return None
        path = quote(target.encode("latin-1"), safe="/?&=%+,;:@!$'()*[]") if target.startswith("/") else "/"
        url = f"{local.scheme}://{host}:{local.port}{path}"
        return Page(f"{url}\n", status=HTTPStatus.TEMPORARY_REDIRECT, location=url)


def localize_links(snapshot: ClusterSnapshot) -> ClusterSnapshot:
    """Return the snapshot with links for a visitor who resolves `.local`. One in the VPN, for example, does not."""
    return replace(snapshot, services=tuple(replace(view, link=find_link(snapshot, view)) for view in snapshot.services))
