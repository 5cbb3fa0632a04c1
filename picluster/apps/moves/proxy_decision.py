"""Decides whether the proxy of Docker's apps is still needed when some of these move, and says what that means."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Protocol, runtime_checkable

from picluster.apps.moves.projects import OldContainer, OldProject
from picluster.apps.routes.route import ContainerTarget, Route
from picluster.core.model.inventory import Inventory
from picluster.core.texts.amounts import join_with_and
from picluster.inventory.apps import services_named

HTTP_PORTS = (80, 443)


class Site(Protocol):
    """The part of `picluster.sites.settings.Site` that matters here. This package may not import that one."""

    key: str
    service: str | None
    host: str | None
    port: int
    allow: tuple[str, ...] | None


@runtime_checkable
class Sites(Protocol):
    sites: Sequence[Site]


def publishes_web_ports(container: OldContainer) -> bool:
    """Return whether the container publishes port 80 or 443 on its host."""
    return any(port.number in HTTP_PORTS for port in container.published)


def find_sites_address(inventory: Inventory) -> str:
    """Return the IP address at which the cluster's reverse proxy serves the sites, or an empty string if there is none."""
    return next((service.answers_at for service in inventory.services if service.answers_at), "")


@dataclass(frozen=True)
class ProxyDecision:
    """The proxy of one machine, and the apps that leave that machine or return to it."""

    inventory: Inventory
    machine: str
    address: str
    runs_haproxy: bool
    """Whether the machine is a Pi on which the cluster's reverse proxy should run."""
    projects: Sequence[OldProject]
    routes: Sequence[Route]
    moving: Mapping[str, str]
    """The names of the moving apps, by the names of their containers."""
    proxies: Sequence[OldContainer]
    """The containers that stay and have port 80 or 443, or had it until a move stopped them."""
    doubt: str = ""
    """Why the proxy stays even without these routes."""

    @property
    def proxy_names(self) -> str:
        """The names of the proxy containers, joined for use in a sentence."""
        return join_with_and([proxy.name for proxy in self.proxies])

    @property
    def has_app_at_web_ports(self) -> bool:
        """Whether one of the moving containers itself publishes port 80 or 443."""
        containers = (container for project in self.projects for container in project.containers)
        return any(container.name in self.moving and publishes_web_ports(container) for container in containers)

    @property
    def frees_ports(self) -> bool:
        """Whether the cluster's reverse proxy gets ports 80 and 443 of the machine once the apps have stopped under
        Docker."""
        return self.runs_haproxy and (not self.find_reason_to_stay() if self.proxies else self.has_app_at_web_ports)

    @property
    def needs_ports(self) -> bool:
        """Whether Docker needs ports 80 and 443 of the machine while it runs the apps."""
        return bool(self.proxies and self.list_apps_behind()) or self.has_app_at_web_ports

    def find_reason_to_stay(self) -> str:
        """Return why the proxy has to keep running after the move, or an empty string if it can stop. The reason names the
        routes that still need it; if there are none, it is `doubt`."""
        sites = self._get_open_sites()
        proxy_ports = {(self.address, port) for port in HTTP_PORTS}
        needed_routes = [key for key, site in sites.items() if (site.host, site.port) in proxy_ports]
        for route in (route for route in self.routes if not route.is_internal):
            site = sites.get(route.key)
            if containers := self._list_containers(route):
                stays = any(container.is_running and container.name not in self.moving for container in containers)
                is_needed = stays and not (site and site.host)
            else:
                is_needed = site is None
            if is_needed:
                needed_routes.append(route.key)
        return f"it is needed for {join_with_and(sorted(set(needed_routes)))}" if needed_routes else self.doubt

    def list_apps_behind(self) -> set[str]:
        """Return the moving apps to which a route of the proxy leads."""
        names = (container.name for route in self.routes for container in self._list_containers(route))
        return {self.moving[name] for name in names if name in self.moving}

    def describe_move(self) -> Iterator[str]:
        """Yield lines that announce whether the proxy stops when the apps move to the Pis, or stays so that DNS has to
        change. There are none if no proxy runs, or if it stays and the apps have no sites."""
        if not any(proxy.is_running for proxy in self.proxies):
            return
        if self.frees_ports:
            yield (
                f"  {self.proxy_names} is stopped once its last route has migrated, and the sites then also respond at "
                f"{self._address_text}"
            )
        elif keys := [site.key for site in self._list_sites_of(self.moving.values())]:
            reason = f" because {self.find_reason_to_stay()}" if self.runs_haproxy else ""
            yield f"! {self.proxy_names} keeps its ports on {self.machine}{reason}"
            yield self._advise_on_dns(keys)

    def describe_export(self, *, has_returned: bool) -> Iterator[str]:
        """Yield a line for each site of the exported apps, which says whether Docker's proxy serves it now or it is dead.

        `has_returned` tells whether the proxy has just got its ports back from the cluster's reverse proxy.
        """
        is_serving = has_returned or any(proxy.is_running for proxy in self.proxies)
        routed_keys = {
            route.key
            for route in self.routes
            if any(container.name in self.moving for container in self._list_containers(route))
        }
        exported_sites = self._list_sites_of(self.moving.values())
        sites_address = find_sites_address(self.inventory)
        for site in exported_sites:
            if is_serving and site.key in routed_keys:
                yield (
                    f"  {self.proxy_names} serves {site.key} at {self._address_text}. That site no longer responds at "
                    f"{sites_address}"
                )
            else:
                yield (
                    f"! {site.key} is unreachable: no proxy on {self.machine} has a route for it. Publish its port "
                    f'there, and replace service and port with to = "{self.address or "ADDRESS"}:PORT" in '
                    f'[sites."{site.key}"]'
                )
        if has_returned:
            yield from self._advise_on_other_sites()

    def describe_return(self) -> Iterator[str]:
        """Yield lines that announce that an export gives ports 80 and 443 back from the cluster's reverse proxy to Docker,
        if it does."""
        if self.runs_haproxy and self.needs_ports and not any(proxy.is_running for proxy in self.proxies):
            yield f"{self.proxy_names or 'Docker'} gets ports 80 and 443 of {self.machine} back from the reverse proxy."
            yield from self._advise_on_other_sites()

    def _advise_on_other_sites(self) -> Iterator[str]:
        """Yield the advice to change DNS for the sites that stay on the Pis and that Docker's proxy does not serve, if
        any."""
        exported_sites = self._list_sites_of(self.moving.values())
        served_keys = {
            route.key for route in self.routes if all(container.is_running for container in self._list_containers(route))
        }
        if other_keys := [
            key for key, site in self._get_open_sites().items() if site not in exported_sites and key not in served_keys
        ]:
            yield self._advise_on_dns(other_keys)

    @property
    def _address_text(self) -> str:
        """The Docker host's IP address for messages, or "the address of HOST" if it is unknown."""
        return self.address or f"the address of {self.machine}"

    def _advise_on_dns(self, site_keys: Sequence[str]) -> str:
        """Return the warning that these sites will answer at the cluster's address, so the home's DNS has to change.

        `site_keys` are the sites' names, as the warning lists them.
        """
        sites_address = find_sites_address(self.inventory)
        return (
            f"! {join_with_and(site_keys)} will be served at {sites_address}, not at {self._address_text}. Update your "
            "local DNS"
        )

    def _get_open_sites(self) -> dict[str, Site]:
        """Return the inventory's sites by key, without those that admit nobody."""
        sites = next((setting for setting in self.inventory.settings if isinstance(setting, Sites)), None)
        return {site.key: site for site in sites.sites if site.allow != ()} if sites else {}

    def _list_sites_of(self, apps: Collection[str]) -> list[Site]:
        services = {service.name for app in apps for service in services_named(self.inventory, app)}
        return [site for site in self._get_open_sites().values() if site.service in services]

    def _list_containers(self, route: Route) -> list[OldContainer]:
        name = route.target.container.name if isinstance(route.target, ContainerTarget) else ""
        projects = (project for project in self.projects if project.name in route.projects)
        return [container for project in projects for container in project.containers if name in ("", container.name)]
