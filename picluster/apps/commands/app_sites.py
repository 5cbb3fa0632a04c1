"""The sites that `picluster services add` gives an app: from the labels for a proxy, `--set site=`, or a question."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace

from picluster.apps.commands.site_plan import HOME_ASSISTANT_ADVICE, Keys, SitePlan
from picluster.apps.compose.conversion import ConvertedProject
from picluster.apps.routes.decisions import RouteDecision, RouteOutcome, close_route
from picluster.apps.routes.reading import LOCAL_NAME, NOT_FOR_OTHERS, read_routes
from picluster.apps.routes.route import TRAEFIK, ContainerTarget, Route, describe_missing_proxy
from picluster.core.console.dialogue import ask_at_terminal, ask_yes_or_no
from picluster.errors import PiclusterError
from picluster.inventory.images.known_images import ImageRole, find_known_image
from picluster.inventory.site_paths import split_site_key
from picluster.inventory.value_reader import DOMAIN

NO_SITE = "none"


@dataclass
class AppSites:
    """Chooses the sites of one new app, and adds them to a `SitePlan`."""

    app: str
    imported: ConvertedProject
    given: Mapping[str, str]
    """The answers of `--set`."""
    asks: bool
    ports_of_image: Callable[[str], Sequence[int]]
    """A function that returns the exposed ports of a service of the Compose file; none if they are unknown."""
    plan: SitePlan
    project: str
    """The name that the routes of the plan have for the app."""

    def add_to_plan(self, *, is_reached: bool) -> None:
        """Add a site to the plan for each route of the app, or record why the route stays closed.

        If nothing else leads to the app, the owner is asked for a site's name. Raises PiclusterError for a wrong answer.
        `is_reached` says that the app has an open port or a network with other apps, and suppresses that question.
        The outcomes go into the plan's `decisions`.
        """
        routes = self._collect_app_routes()
        names = self.given.get("site", "").replace(",", " ").split()
        if not names and not routes and not is_reached and self.asks:
            names = ask_at_terminal(
                "It publishes no port. Site name for it, such as photos.home [none]: ", secret=False
            ).split()
        new_sites: list[tuple[Route, Keys]] = []
        for route in self._choose_routes(routes, names) if names else self._confirm_routes(routes):
            if route.access.objection:
                self.plan.decisions.append(
                    RouteDecision(route, RouteOutcome.CLOSED, advice=self._advise_on_closed_route(route))
                )
                continue
            part, port = self._choose_port(route)
            if objection := self._find_port_objection(part, port):
                self.plan.decisions.append(close_route(route, objection))
            else:
                new_sites.append((route, {"service": f"{self.app}/{part}", "port": port}))
        self.plan.add_sites(new_sites)
        self._note_stranded_sites()

    def _note_stranded_sites(self) -> None:
        """Record in the plan the sites that lead to a port of the app under Docker, and so stop answering with the move."""
        for part, service in zip(self.imported.names, self.imported.services, strict=True):
            for (inside, protocol), number in service.published.items():
                for key in self.plan.find_sites_to(number) if protocol == "tcp" else ():
                    advice = f'Replace its `to` key with service = "{self.app}/{part}" and port = {inside}'
                    self.plan.decisions = [decision for decision in self.plan.decisions if decision.route.key != key]
                    self.plan.decisions.append(
                        RouteDecision(Route(*split_site_key(key)), RouteOutcome.STRANDED, advice=advice)
                    )

    def list_warnings(self) -> Iterator[str]:
        """Yield a warning for each new site whose app needs a setting for it."""
        images = dict(zip(self.imported.names, (service.image for service in self.imported.services), strict=True))
        for decision in (decision for decision in self.plan.decisions if decision.is_new_site):
            if find_known_image(images[decision.destination.partition("/")[2]]).section == "home-assistant":
                yield f"! {decision.route.key}: {HOME_ASSISTANT_ADVICE}"

    def _collect_app_routes(self) -> list[Route]:
        """Return the routes that lead to the app, as the labels of Docker's containers define them.

        A route that only the Compose file has is added to the plan and returned too, but closed.
        """
        known_keys = {route.key for route in self.plan.routes}
        file_routes = (route for route in read_routes(self.imported.labelled) if DOMAIN.fullmatch(route.name))
        file_only_routes = [
            route.close("the proxy does not read these labels") for route in file_routes if route.key not in known_keys
        ]
        proxy_routes = [
            route for route in self.plan.routes if self.project in route.projects and not self._is_left_out(route)
        ]
        self.plan.routes = [*self.plan.routes, *file_only_routes]
        return [*proxy_routes, *file_only_routes]

    def _is_left_out(self, route: Route) -> bool:
        """Tell whether the route leads to a container of the app's project that stays with Docker."""
        container = route.target.container if isinstance(route.target, ContainerTarget) else None
        return container is not None and container.project == self.project and container.part not in self.imported.names

    def _confirm_routes(self, routes: Sequence[Route]) -> Sequence[Route]:
        """Return the routes, and open those that only lack their proxy if the owner says that it guards nothing."""
        unseen = [
            route
            for route in routes
            if route.access.objection == describe_missing_proxy(route.proxy) and not LOCAL_NAME.fullmatch(route.name)
        ]
        if not unseen or not self.asks:
            return routes
        question = (
            f"The settings of {unseen[0].proxy} were not found, and may have a login. Open "
            f"{', '.join(route.key for route in unseen)} to your network, with only the access rules of the Compose file?"
        )
        return [route.open() if route in unseen else route for route in routes] if ask_yes_or_no(question) else routes

    def _choose_routes(self, routes: Sequence[Route], answers: Sequence[str]) -> Iterator[Route]:
        """Yield a route for each site that the owner has named, and the app's other routes as closed.

        Naming a route is the owner's consent to open it. A new name gets the paths and access rules of the app's first name,
        and these copies are added to the plan's routes. Raises PiclusterError for an invalid name. `answers` are the named
        sites, each a host name with an optional path; `NO_SITE` among them is ignored.
        """
        names_and_paths = [(name.lower(), path) for name, path in map(split_site_key, answers) if name.lower() != NO_SITE]
        first_name = next((route.name for route in routes if DOMAIN.fullmatch(route.name)), "")
        for name in dict.fromkeys(name for name, _ in names_and_paths):
            if not DOMAIN.fullmatch(name) or LOCAL_NAME.fullmatch(name):
                raise PiclusterError(f"{name!r} is not a valid site name. Use a name such as photos.home")
            matching_routes = [route for route in routes if route.name == name]
            if not matching_routes:
                matching_routes = [_rename_route(route, name) for route in routes if route.name == first_name]
                copies = [_rename_route(route, name) for route in self.plan.routes if route.name == first_name]
                self.plan.routes = [*self.plan.routes, *copies]
            for route in matching_routes or [Route(*pair) for pair in dict.fromkeys(names_and_paths) if pair[0] == name]:
                yield route.open() if (name, route.path) in names_and_paths else route
        yield from (
            route.close("--set site does not list it") for route in routes if route.name not in dict(names_and_paths)
        )

    def _advise_on_closed_route(self, route: Route) -> str:
        """Return how the owner can open a closed route, or "" if `--set site` was used or the route has no host name."""
        if "site" in self.given or not DOMAIN.fullmatch(route.name):
            return ""
        if LOCAL_NAME.fullmatch(route.name):
            return f"To open it to your network, add the app with another name, such as --set site={self.app}.home"
        return f'If the app has its own login, add the app with --set site={route.key}, or add [sites."{route.key}"] later'

    def _guess_web_service(self) -> str:
        """Return the service of the Compose file that most likely serves the app's web pages."""
        parts = dict(zip(self.imported.names, self.imported.services, strict=True))

        def rank_service(name: str) -> tuple[bool, ...]:
            """Return a sort key that is lowest for the service that most likely serves web pages."""
            role = find_known_image(parts[name].image).role
            is_helper = role in (ImageRole.DATABASE, ImageRole.STORE) or parts[name].oneshot
            return is_helper, not self.imported.exposed[name], name != self.app

        return min(parts, key=rank_service)

    def _choose_port(self, route: Route) -> tuple[str, int]:
        """Return the Compose service and the port to which the route's site should lead; the port is 0 if it is unknown.

        `--set port` wins, except over the known port of a route with a path. Then come the route's own port, an exposed one,
        and a question to the owner. A container in the network of another is reached through that one. Raises PiclusterError
        for an invalid answer.
        """
        target = route.target
        if isinstance(target, ContainerTarget) and target.container.project in ("", self.project):
            owners = {container.part: container.network_owner for container in self.imported.labelled}
            part = owners.get(target.container.part) or target.container.part
            port = target.port
        else:
            part = self._guess_web_service()
            port = 0
        answer = self.given.get("port", "")
        if not answer and not port and part in self.imported.names:
            ports = self.imported.exposed[part] or self.ports_of_image(part)
            takes_lowest = len(ports) == 1 or (target is not None and route.proxy == TRAEFIK)
            if takes_lowest:
                port = min(ports, default=0)
            elif 80 in ports:
                port = 80
            if not port and self.asks:
                answer = ask_at_terminal(f"Port of {part} for {route.key}, in the container: ", secret=False)
        if not answer or (route.path and port):
            return part, port
        named_part, _, number = answer.rpartition(":")
        if not number.isdecimal() or (named_part or part) not in self.imported.names:
            raise PiclusterError(
                f"--set port: expected NUMBER or SERVICE:NUMBER, where SERVICE is one of {', '.join(self.imported.names)}"
            )
        return named_part or part, int(number)

    def _find_port_objection(self, part: str, port: int) -> str:
        """Return why no site can lead to this port of the Compose service, or "" if one can: the service does not move with
        the app, the port is 0, or another port is published under its number and `--set port` is not given.

        `part` is the service's name in the Compose file.
        """
        if part not in self.imported.names:
            return f"the container {part} does not move with the app"
        if not port:
            return "its port is unknown. Add it with --set port=NUMBER"
        published = self.imported.services[self.imported.names.index(part)].published
        is_taken = any(outer == port != inner and protocol == "tcp" for (inner, protocol), outer in published.items())
        return (
            f"another port is already published as {port}. Change that mapping"
            if is_taken and "port" not in self.given
            else ""
        )


def _rename_route(route: Route, name: str) -> Route:
    """An objection to the old name ends with it."""
    return replace(route.open() if route.access.objection == NOT_FOR_OTHERS else route, name=name)
