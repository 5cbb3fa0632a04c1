"""Reads the keys `users`, `allow`, `https_only` and `open_port` of sites, and finds the ways around them."""

from __future__ import annotations

import ipaddress
from collections.abc import Iterator, Mapping
from dataclasses import replace

from picluster.inventory.site_paths import EVERYONE, RESERVED, covers_path, find_outer_key, is_site_path, split_site_key
from picluster.inventory.site_users import LIST_NAME
from picluster.inventory.value_reader import Table, quote_value
from picluster.sites.settings import Site

ALLOW_EXAMPLE = '["192.168.1.0/24"]'


def read_path_and_access_rules(site: Site, section: Table) -> Site:
    """Return the site with its path split off its name, and with the keys about access from its section."""
    name, path = split_site_key(site.name)
    if not is_site_path(path):
        fix = (
            f"Use a path such as {quote_value(f'{name}/admin')} with only letters, digits and /._~@+-, or just the hostname"
        )
        section.findings.add(section.path, f"{quote_value(path)} is not a valid site path", fix)
    users = section.read_string("users", quote_value("family"))
    if users is not None and not LIST_NAME.fullmatch(users):
        section.add("users", "this is not a valid name for a user list", 'Use a name such as users = "family"')
    if site.listen is not None and (path or users):
        section.add("listen", "plain TCP does not support paths or logins", "Delete listen, or the path and users")
    https_only = section.read_flag("https_only", default=False)
    if https_only and (site.listen is not None or "." not in name):
        section.add("https_only", "HTTPS requires a site with a dot in its name and no listen key", "Delete the line")
    users = None if users == EVERYONE else users
    is_implied = users is not None and "https_only" not in section
    if is_implied and "." not in name:
        fix = f"Rename it, as in {quote_value(f'{name}.home')}. To send passwords unencrypted, set https_only = false"
        section.warn("users", "nobody can log in, because a login requires HTTPS, and that a name with a dot", fix)
    site = replace(site, name=name, path=path, users=users, allow=_read_allow(section))
    return replace(
        site, https_only=https_only or is_implied, is_https_implied=is_implied, closes_port=_closes_port(site, section)
    )


def _closes_port(site: Site, section: Table) -> bool:
    """A reserved path only stands in for a program that is not there, so it protects nothing at its port."""
    is_open = section.read_flag("open_port", default=False)
    if is_open and site.service is None:
        section.add("open_port", "picluster cannot close the port of another machine anyway", "Delete the line")
    is_reserved = section.read_names("allow", ALLOW_EXAMPLE) == (RESERVED,)
    return site.is_guarded and site.service is not None and not (is_open or is_reserved)


def _read_allow(section: Table) -> tuple[str, ...] | None:
    """Return the networks in a site's `allow`. None means that everyone may visit, and an empty tuple that nobody may."""
    entries = section.read_names("allow", ALLOW_EXAMPLE)
    if entries is None or entries == (EVERYONE,):
        return None
    if entries == (RESERVED,):
        return ()
    networks = []
    for entry in entries:
        try:
            networks.append(str(ipaddress.ip_network(entry.replace("%", "?"))))  # HAProxy knows no zones
        except ValueError:
            fix = 'Use an address such as "192.168.1.20", or a network such as "192.168.1.0/24"'
            section.add("allow", f"{quote_value(entry)} is neither an IP address nor a network", fix)
    return tuple(networks)


def check_access_rules(sites: Mapping[str, Site], sections: Mapping[str, Table]) -> None:
    """Record a mistake for each path that would silently drop its site's login or `allow`, and warn of ways around these.

    `sites` and `sections` are both by site key. `sections` are the sites' tables in the inventory, and get the findings.
    """
    keys_in_use = [key for key in sites if sections[key].read_names("allow", ALLOW_EXAMPLE) != (RESERVED,)]
    for site in sites.values():
        section = sections[site.key]
        if outer := sites.get(find_outer_key(site.key, keys_in_use)):
            if outer.users and "users" not in section and site.allow != ():
                fix = f'Set users = "{outer.users}" or users = "{EVERYONE}"'
                section.add("users", f"required because {outer.key} has a login", fix)
            if outer.allow is not None and "allow" not in section:
                fix = f'Repeat its list, or set allow = ["{EVERYONE}"]'
                section.add("allow", f"required because {outer.key} restricts visitors by address", fix)
        if site.is_guarded:
            for problem, fix in _find_bypasses(site, sites):
                section.warn("users" if site.users else "allow", problem, fix)


def _find_bypasses(site: Site, sites: Mapping[str, Site]) -> Iterator[tuple[str, str]]:
    """Yield (problem, fix) for each unguarded one of `sites` that leads to a guarded site's port under another name."""
    for twin in sites.values():
        is_same_target = (twin.service, twin.host, twin.port) == (site.service, site.host, site.port)
        if twin.name == site.name or twin.is_guarded or not is_same_target:
            continue
        path = max(site.path, twin.path, key=len)
        if all(_find_serving_site(one.name, path, sites) is one for one in (site, twin)):
            yield f"visitors can bypass this access rule via {twin.key}, which uses the same port", "Restrict that site too"


def _find_serving_site(name: str, path: str, sites: Mapping[str, Site]) -> Site | None:
    candidates = (site for site in sites.values() if site.name == name and covers_path(site.path, path))
    return max(candidates, key=lambda site: len(site.path), default=None)
