"""Writes routes into the text of an inventory as sites, and notes the decision on each."""

from __future__ import annotations

import itertools
import os
import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from ipaddress import ip_network
from pathlib import Path
from typing import Any

from picluster.apps.commands.import_services import append_checked_sections
from picluster.apps.recipes.commands.files import create_secrets_and_files
from picluster.apps.routes.decisions import RouteDecision, RouteOutcome, close_route
from picluster.apps.routes.route import Access, AddressTarget, ContainerTarget, Login, Route
from picluster.discovery.system.free_address import find_free_floating_address
from picluster.errors import InventoryError, PiclusterError
from picluster.inventory.loader import load
from picluster.inventory.site_paths import EVERYONE, RESERVED, find_outer_key
from picluster.inventory.site_users import (
    format_users,
    make_password,
    name_password_file,
    name_users_file,
    needs_password_file,
)
from picluster.inventory.toml.editor import TomlEditor
from picluster.inventory.toml.syntax import normalize_toml_text, parse_toml
from picluster.inventory.toml.writer import write_section
from picluster.provision.secrets import locate_secrets

REVERSE_PROXY_ADDRESS_NAME = "web"
HOME_ASSISTANT_ADVICE = "Home Assistant returns 400 until you add the Pis to its trusted_proxies. See picluster docs sites"
UNGUARDED = (("users", EVERYONE), ("allow", [EVERYONE]))
Keys = dict[str, Any]


@dataclass
class SitePlan:
    """The sites and secrets that are planned for an inventory, and what becomes of each route of the old proxy."""

    path: Path
    text: str
    """The text of the inventory, with the sites that were planned so far."""
    routes: Sequence[Route]
    """All routes of the old proxy, also those that lead elsewhere."""
    machine_address: str = ""
    secrets: dict[Path, str] = field(default_factory=dict, repr=False)
    """The files of users that have to be written with the text."""
    sections: str = ""
    decisions: list[RouteDecision] = field(default_factory=list)
    taken_addresses: frozenset[str] = frozenset()
    """Floating addresses that `text` lacks, and that the reverse proxy may not get."""

    def add_sites(self, new_sites: Sequence[tuple[Route, Keys]]) -> None:
        """Plan a site for each route, or record why it gets none. Its keys say where it leads: `service` and `port`, or
        `to`."""
        existing_sites = self._read_sites()
        by_name: dict[str, list[tuple[Route, Keys]]] = {}
        for route, keys in new_sites:
            if route.key not in existing_sites or self._can_replace_site(existing_sites[route.key], route, keys):
                guarded_route = self._add_owners_access_rules(route, existing_sites)
                if guarded_route.access.objection:
                    self.decisions.append(close_route(guarded_route))
                else:
                    by_name.setdefault(route.name, []).append((guarded_route, keys))
            elif "to" in keys:
                self.decisions.append(RouteDecision(route, RouteOutcome.EXISTS))
            else:
                self.decisions.append(close_route(route, "the inventory already has a site with that name"))
        for paths in by_name.values():
            self._add_sites_of_host(paths, existing_sites)

    def add_staying_routes(self, routes: Sequence[Route]) -> None:
        """Plan a site with the key `to` for each of these routes, whose targets do not move to the Pis. A route that has a
        site already, has an objection, or leads where the Pis cannot reach only gets the decision recorded."""
        existing_sites = self._read_sites()
        new_sites: list[tuple[Route, Keys]] = []
        for route in routes:
            to, objection = self._find_target_address(route)
            if route.key in existing_sites and not _is_reserved(existing_sites[route.key]):
                self.decisions.append(RouteDecision(route, RouteOutcome.EXISTS))
            elif route.access.objection or not to:
                self.decisions.append(close_route(route, objection))
            else:
                new_sites.append((route, {"to": to}))
        self.add_sites(new_sites)

    def find_sites_to(self, port: int) -> list[str]:
        """Return the sites that lead to this port of the old machine."""
        return [key for key, site in self._read_sites().items() if site.get("to") == f"{self.machine_address}:{port}"]

    def write_secrets(self) -> None:
        """Write the planned files of users and passwords into the directory of secrets. Raises PiclusterError."""
        try:
            create_secrets_and_files(locate_secrets(self.path), self.secrets, {})
        except OSError as error:
            raise PiclusterError(f"{error.filename} cannot be written: {error.strerror}") from error

    def _find_target_address(self, route: Route) -> tuple[str, str]:
        """Return the `ADDRESS:PORT` at which the Pis reach the route's target, and the reason to give if that address is
        empty."""
        target = route.target
        if not isinstance(target, ContainerTarget):
            return target.to if isinstance(target, AddressTarget) else "", ""
        reason = f"{target.container.name} stays with Docker"
        if not target.container.is_running:
            return "", f"{reason} and is stopped"
        if not self.machine_address:
            return "", f"{reason}, at an unknown address"
        port = f"port {target.port}" if target.port else "its port"
        return target.find_address(
            self.machine_address
        ), f"{reason} and does not publish {port} on a fixed, externally reachable port"

    def _read_sites(self) -> dict[str, Keys]:
        """Return the keys of each site in the planned inventory text, by the site's name."""
        sites = parse_toml(normalize_toml_text(self.text), str(self.path)).get("sites", {})
        return {key: keys for key, keys in sites.items() if isinstance(keys, dict)}

    def _can_replace_site(self, site: Keys, route: Route, keys: Keys) -> bool:
        """Return whether an existing site may be replaced: it only reserves the route's path, or leads to its old
        container."""
        if _is_reserved(site):
            return True
        is_moving = "service" in keys and "listen" not in site
        return (
            is_moving
            and isinstance(route.target, ContainerTarget)
            and site.get("to") == route.target.find_address(self.machine_address)
        )

    def _add_sites_of_host(self, paths: Sequence[tuple[Route, Keys]], existing: Mapping[str, Keys]) -> None:
        """Plan the sites for all paths of one host name, and record the decision on each route.

        The paths come together or not at all, since a shorter one would get the requests for a missing one. `existing` has
        the inventory's sites by key; other routes below these paths that have no site get a closed one. If the inventory
        would be invalid, the routes are recorded as closed, and their planned secrets are dropped.
        """
        earlier_secrets = dict(self.secrets)
        sites: dict[str, Keys] = {}
        for route, keys in paths:
            https = {"https": True} if route.target and route.target.https else {}
            sites[route.key] = {**keys, "visitor_address": True, **https, **self._build_access_keys(route, existing)}
        for other_route in self.routes:
            outer_keys = [keys for route, keys in paths if find_outer_key(other_route.key, [route.key])]
            if outer_keys and other_route.key not in {*sites, *existing}:
                sites[other_route.key] = {**outer_keys[0], "allow": [RESERVED]}
        if problem := self._insert_sites(sites):
            self.secrets = earlier_secrets
            self.decisions += [close_route(route, problem) for route, _ in paths]
            return
        for route, keys in paths:
            files = self._plan_password_files(route, sites[route.key].get("users", ""))
            if "to" in keys:
                advice = HOME_ASSISTANT_ADVICE if keys["to"].endswith(":8123") else ""
                self.decisions.append(RouteDecision(route, RouteOutcome.STAYS, keys["to"], advice, files))
            else:
                self.decisions.append(RouteDecision(route, RouteOutcome.MOVES, keys["service"], password_files=files))

    def _plan_password_files(self, route: Route, list_name: str) -> tuple[tuple[str, str], ...]:
        """Plan a file with a new password for each user whose hash HAProxy cannot check, and return these users and files. A
        file that exists or is planned already keeps its password.

        `list_name` is the site's list of users, and goes into the files' names. The passwords are added to `secrets`, and
        not written yet.
        """
        hashes = route.access.login.hashes if route.access.login else {}
        users = [user for user, password_hash in hashes.items() if needs_password_file(password_hash)]
        files = {user: locate_secrets(self.path) / name_password_file(user, list_name) for user in users}
        for file in (file for file in files.values() if not file.exists()):
            self.secrets.setdefault(file, f"{make_password(os.urandom)}\n")
        return tuple((user, str(file)) for user, file in files.items())

    def _add_owners_access_rules(self, route: Route, existing: Mapping[str, Keys]) -> Route:
        """Return the route with the login and allowed addresses of the site that it replaces.

        If it replaces none, it gets those that the owner has added to the site around its path. `existing` has the
        inventory's sites by key; those that only reserve a path are ignored.
        """
        sites = {key: site for key, site in existing.items() if not _is_reserved(site)}
        if route.key in sites:
            owner_access = _read_access(sites[route.key])
            access = replace(route.access, login=owner_access.login or route.access.login)
            return replace(route, access=access.combine(owner_access))
        outer_key = find_outer_key(route.key, sites)
        outer_access = _read_access(sites.get(outer_key, {}))
        former_access = next((other.access for other in self.routes if other.key == outer_key), Access())
        owner_access = Access(
            None if former_access.login else outer_access.login,
            None if outer_access.allow == former_access.allow else outer_access.allow,
        )
        return replace(route, access=route.access.combine(owner_access))

    def _build_access_keys(self, route: Route, existing: Mapping[str, Keys]) -> Keys:
        """Return the keys `users`, `allow` and `https_only` of the route's site, and plan its file of users.

        A path has to say explicitly that it does without an access rule of a route around it. `existing` has the inventory's
        sites by key. A replaced site passes on its `https_only`, and its waivers of access rules that the route does not
        set.
        """
        outer_accesses = [other.access for other in self.routes if find_outer_key(route.key, [other.key])]
        access_rules: Keys = {key: value for key, value in existing.get(route.key, {}).items() if (key, value) in UNGUARDED}
        if login := route.access.login:
            access_rules["users"] = self._plan_users_file(login, existing) if login.hashes else login.name
        elif any(access.login for access in outer_accesses):
            access_rules["users"] = EVERYONE
        if route.access.allow is not None:
            access_rules["allow"] = route.access.format_allow()
        elif any(access.allow is not None for access in outer_accesses):
            access_rules["allow"] = [EVERYONE]
        if route.access.is_https_only or existing.get(route.key, {}).get("https_only"):
            access_rules["https_only"] = True
        elif login and ("." not in route.name or existing.get(route.key, {}).get("https_only") is False):
            access_rules["https_only"] = False  # such a name gets no certificate, or the owner has chosen plain HTTP
        return access_rules

    def _plan_users_file(self, login: Login, existing: Mapping[str, Keys]) -> str:
        """Return the name of a list with exactly the login's users, planning a new file if needed. No other list is changed.

        A new list avoids the names that the `existing` sites use. Its file is added to `secrets`, and not written yet.
        """
        text = format_users(login.hashes)
        stem = "-".join(re.findall(r"[a-z0-9]+", login.name.lower()))[:60] or "users"
        taken_names = {EVERYONE, *(site.get("users") for site in existing.values())}
        names = itertools.chain([stem], (f"{stem}-{number}" for number in itertools.count(2)))
        while True:
            name = next(names)
            file = locate_secrets(self.path) / name_users_file(name)
            if not file.exists() and name not in taken_names:
                self.secrets.setdefault(file, text)
            content = file.read_text(encoding="utf-8", errors="replace") if file.exists() else self.secrets.get(file)
            if content == text and name != EVERYONE:
                return name

    def _insert_sites(self, sites: Mapping[str, Keys]) -> str:
        """Put the sites into the planned inventory text and return "", or return why the inventory would be invalid. Sites
        with the same keys are replaced, and the reverse proxy's sections are added if needed.

        `text` and `sections` change only on success.
        """
        editor = TomlEditor(self.text)
        for key in sites:
            editor.remove_path(("sites", key))
        sections = "".join(write_section(("sites", key), sites[key]) for key in sorted(sites))
        problems = []
        for proxy_sections in self._propose_reverse_proxy_sections():
            try:
                self.text = append_checked_sections(editor.text, str(self.path), proxy_sections + sections)
            except InventoryError as error:
                problems.append(error.mistakes[0])
                continue
            self.sections += proxy_sections + sections
            return ""
        return f"the inventory would have an error at {problems[0].key}: {problems[0].wrong}. {problems[0].fix}"

    def _propose_reverse_proxy_sections(self) -> Iterator[str]:
        """Yield the TOML texts to try along with new sites: first none, then, for the first site, a reverse proxy
        address."""
        yield ""
        inventory = load(self.text, str(self.path))
        name = "sites" if inventory.configuration.find_address(REVERSE_PROXY_ADDRESS_NAME) else REVERSE_PROXY_ADDRESS_NAME
        if not self._read_sites() and (address := find_free_floating_address(inventory, self.taken_addresses)):
            yield write_section(("addresses", name), {"address": address}) + write_section(("sites",), {"address": name})


def _is_reserved(site: Keys) -> bool:
    """Return whether the site is a closed placeholder that only reserves its path."""
    return site.get("allow") == [RESERVED]


def _read_access(site: Keys) -> Access:
    """Return the access rules of a site of the inventory. Its login has only the name of its list."""
    users = site.get("users", EVERYONE)
    allow = site.get("allow", [EVERYONE])
    return Access(
        None if users == EVERYONE else Login(users, {}), None if allow == [EVERYONE] else tuple(map(ip_network, allow))
    )
