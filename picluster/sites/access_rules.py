"""HAProxy's rules for the paths of sites, and for their access rules: logins and allowed addresses.

A request is routed by its path as it was sent, and forwarded unchanged. But the program behind a site may take `//Admin` or
`/%61dmin` for `/admin`. So an access rule applies to every spelling of its path, and only the literal spelling of a longer
path is exempt from it. A name with paths refuses a request with `..`, which would lead out of the path that it was routed
by.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence
from ipaddress import IPv4Network, ip_network

from picluster.inventory.site_paths import EXACT, covers_path
from picluster.runtime.places import CONTAINERS
from picluster.sites import relay
from picluster.sites.settings import Site

DECODE = r"""regsub("%(25)+(?=[0-9a-f]{2})",%,gi),url_dec,regsub("\x5c",/,g)"""
"""These converters undo percent-encoding, also if repeated, and turn backslashes into slashes. A broken one fails."""
DROP_PARAMETERS = 'regsub(";[^/]*",,g)'
"""Servlet containers ignore what follows a semicolon in a segment."""
IS_HTTPS = "{ req.hdr(x-forwarded-proto) -m str https }"
"""The proxy has set this header itself, also for a request that another node has passed on."""
REFUSE = "http-request deny deny_status 400 if"
CONTAINER_NETWORKS = (IPv4Network(CONTAINERS), IPv4Network("172.16.0.0/12"))
"""Podman's network and those of Docker. An access rule that admits all of either admits every container."""


def list_routing_rules(sites: Sequence[Site], relayed: Collection[Site] = (), callers: Sequence[str] = ()) -> Iterator[str]:
    """Yield the lines of the frontend that guard these sites, and then those that choose their backends.

    `callers` are the floating addresses from which containers call.
    """
    for name in dict.fromkeys(site.name for site in sites):
        paths = [site for site in sites if site.name == name]
        if any(site.is_guarded for site in sites):
            yield f"{REFUSE} {_format_host_condition(name)} {{ req.hdr_cnt(host) gt 1 }}"
        yield from _list_access_rules(name, paths, callers)
    for site in sorted(sites, key=lambda site: -len(site.path)):
        condition = f"{_format_host_condition(site.name)} {_format_path_condition(site.path)}".rstrip()
        if site in relayed:
            yield from relay.list_backend_rules(condition)
        yield f"use_backend {site.backend} if {condition}"


def list_tcp_rules(site: Site, callers: Sequence[str] = ()) -> Iterator[str]:
    """Yield the HAProxy rules that admit only the allowed networks to a plain TCP site; none if it has no `allow`."""
    if site.allow is not None:
        admitted, refused = _sort_sources(site.allow, callers)
        yield from (f"tcp-request connection reject if {{ src {address} }}" for address in refused)
        yield from (f"tcp-request connection accept if {{ src {network} }}" for network in admitted)
        yield "tcp-request connection reject"


def _sort_sources(allow: Sequence[str], callers: Sequence[str]) -> tuple[Sequence[str], Sequence[str]]:
    """Return the sources that `allow` admits, and those among them that are refused all the same.

    As under Docker, a container is not a part of the home's network. It gets in if its floating address is named alone.
    """
    networks = [network for network in map(ip_network, allow) if isinstance(network, IPv4Network)]
    if any(containers.subnet_of(network) for containers in CONTAINER_NETWORKS for network in networks):
        return list(dict.fromkeys((*allow, CONTAINERS, *callers))), ()
    hosts = {address: IPv4Network(address) for address in callers}
    return allow, [address for address, host in hosts.items() if host not in networks and any(map(host.subnet_of, networks))]


def _list_access_rules(name: str, sites: Sequence[Site], callers: Sequence[str]) -> Iterator[str]:
    """Yield the HAProxy rules that enforce `allow`, `https_only` and logins for the sites of one host name."""
    if any(site.path for site in sites):
        yield from _list_spelling_rules(_format_host_condition(name))
    if len({(site.service, site.host, site.port) for site in sites}) > 1:
        # A path that leads to another program hides that part of the site around it.
        for path in (site.path for site in sites if site.path):
            decoded_path_test = _format_path_test(path, "var(txn.path)")
            yield f"{REFUSE} {_format_host_condition(name)} {{ {decoded_path_test} }} !{_format_path_condition(path)}"
    for site in (site for site in sites if site.is_guarded or site.https_only):
        conditions = [_format_host_condition(name)]
        if site.path:
            yield from (f"acl {site.backend}:path {test}" for test in _list_spelling_tests(site.path))
            conditions.append(f"{site.backend}:path")
        # A line of HAProxy has at most 64 words, so each member of a list gets a line.
        if inner_paths := [other.path for other in sites if other is not site and covers_path(site.path, other.path)]:
            yield from (f"acl {site.backend}:inner {_format_path_test(path)}" for path in inner_paths)
            conditions.append(f"!{site.backend}:inner")
        condition = " ".join(conditions)
        if site.allow is not None:
            admitted, refused = _sort_sources(site.allow, callers)
            yield from (f"http-request deny if {condition} {{ src {address} }}" for address in refused)
            yield from (f"acl {site.backend}:allowed src {network}" for network in admitted)
            yield f"http-request deny if {condition}" + (f" !{site.backend}:allowed" if site.allow else "")
        if site.https_only and (site.bare_address or site.local_name):
            yield f"http-request redirect prefix https://{site.name} code 307 if {condition} !{IS_HTTPS}"
        elif site.https_only:
            yield f"http-request redirect scheme https code 307 if {condition} !{IS_HTTPS}"
        if site.users:
            yield f"http-request auth realm {site.users} if {condition} !{{ http_auth({site.users}) }}"


def _list_spelling_rules(has_name: str) -> Iterator[str]:
    """Yield the rules that put the plain spelling of the path into `txn.path`, or refuse the request if it has none.

    `has_name` is the HAProxy condition that limits each rule to the requests for one host name.
    """
    yield f"{REFUSE} {has_name} !{{ url -m reg '^(https?://[^/?#]+)?/[^#]*$' }}"
    yield f"{REFUSE} {has_name} {{ path -m reg '%(25)*00' }}"
    yield f"{REFUSE} {has_name} !{{ 'path,{DECODE}' -m found }}"
    yield f"{REFUSE} {has_name} {{ 'path,{DECODE}' -m reg '/[.][.]?(/|;|$)' }}"
    plain_path = f"path,{DROP_PARAMETERS},{DECODE},{DROP_PARAMETERS},regsub(/+,/,g)"
    yield f"http-request set-var(txn.path) '{plain_path}' if {has_name}"
    yield f"{REFUSE} {has_name} !{{ var(txn.path) -m found }}"
    # Some frameworks take the path from these headers.
    yield f"http-request del-header '^x[-_](original|rewrite)[-_]url$' -m reg if {has_name}"


def _list_spelling_tests(path: str) -> Iterator[str]:
    """Yield the HAProxy ACL tests that match every spelling of a path.

    Many programs ignore a slash at the end, and a script also answers for the paths below its own.
    """
    stem = path.removesuffix(EXACT).rstrip("/")
    yield f"var(txn.path) -i -m str {stem or '/'}"
    if stem:
        yield f"var(txn.path) -i -m beg {stem}{'/' if path.endswith((EXACT, '/')) else ''}"


def _format_host_condition(name: str) -> str:
    return f"{{ var(txn.site) -m str {name} }}"


def _format_path_condition(path: str) -> str:
    """Return the HAProxy condition that matches a site's path as it is spelled, or an empty string for no path."""
    return f"{{ {_format_path_test(path)} }}" if path else ""


def _format_path_test(path: str, sample: str = "path") -> str:
    """Return the HAProxy test that `sample` begins with the path, or equals it if the path is marked as exact."""
    return f"{sample} -m {'str' if path.endswith(EXACT) else 'beg'} {path.removesuffix(EXACT)}"
