"""The sites that `picluster services add` gives an app: from the labels for a proxy, `--set site=`, or a question."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace

from picluster.apps.commands.import_services import with_imported
from picluster.apps.compose.proxy_labels import Route
from picluster.apps.compose.stack import Imported
from picluster.apps.recipes.commands.answers import free_address
from picluster.core.console.dialogue import typed
from picluster.errors import InventoryError, PiclusterError
from picluster.inventory import load
from picluster.inventory.survival import DATABASES, program_of
from picluster.inventory.toml.writer import write_section
from picluster.inventory.value_reader import DOMAIN

NO_WEB = (*DATABASES, "redis", "valkey", "memcached", "rabbitmq", "mosquitto", "eclipse-mosquitto")
DOOR, NO_SITE = "web", "none"


@dataclass
class AppSites:
    app: str
    imported: Imported
    given: Mapping[str, str]
    asks: bool
    ports_of_image: Callable[[str], Sequence[int]]
    """By the service of the file; none where they are unknown."""
    notes: list[str] = field(default_factory=list)

    def added_to(self, text: str, source: str, *, is_reached: bool) -> tuple[str, str]:
        """The inventory's text with the sites, and their sections. Raises PiclusterError."""
        sites = ""
        for route in (self._with_port(route) for route in self._wanted(is_reached=is_reached)):
            keys: dict[str, object] = {"service": f"{self.app}/{route.part}", "port": route.port, "visitor_address": True}
            sites += write_section(("sites", route.name), keys | ({"https": True} if route.https else {})) * bool(route.port)
        first = None
        for door in _doors(text, source) if sites else ():
            try:
                return with_imported(text, source, door + sites), door + sites
            except InventoryError as error:
                first = first or error.mistakes[0]
        self.notes += [f"! It gets no site, since {first.wrong}. {first.mend}"] if first else []
        return text, ""

    def _wanted(self, *, is_reached: bool) -> Iterator[Route]:
        routes = {route.name: route for route in self.imported.routes}
        names = self.given.get("site", "").lower().replace(",", " ").split()
        if not names and not routes and not is_reached and self.asks:
            names = typed("It publishes no port. Name of a site for it, such as photos.home [none]: ", secret=False).split()
        for name in (name for name in names if name != NO_SITE):
            if not DOMAIN.fullmatch(name):
                raise PiclusterError(f"{name!r} is no name of a site. Write one such as photos.home")
            yield routes.get(name) or replace(next(iter(routes.values()), Route("", self._likely_part())), name=name)
        for route in routes.values() if not names else ():
            if route.guard:
                cure = f"If the app has its own login, add it with --set site={route.name}"
                self.notes.append(f"! {route.name} becomes no site, since {route.guard}. {cure}")
            else:
                yield route

    def _likely_part(self) -> str:
        parts = dict(zip(self.imported.names, self.imported.services, strict=True))

        def is_unlikely(name: str) -> tuple[bool, ...]:
            is_helper = program_of(parts[name].image) in NO_WEB or parts[name].oneshot
            return is_helper, not self.imported.exposed[name], name != self.app

        return min(parts, key=is_unlikely)

    def _with_port(self, route: Route) -> Route:
        """Traefik takes the lowest port that a container exposes. Without labels, several are a question."""
        part, _, port = self.given.get("port", "").rpartition(":")
        if not port and not route.port:
            ports = self.imported.exposed[route.part] or self.ports_of_image(route.part)
            is_clear = len(ports) == 1 or (ports and route.proxy == "Traefik" and self.imported.routes)
            port = str(min(ports)) if is_clear else "80" if 80 in ports else ""
            if not port and self.asks:
                port = typed(f"Port of {route.part} for {route.name}, in the container: ", secret=False)
            if not port:
                self.notes.append(
                    f"! {route.name} becomes no site, since its port is unknown. Add it with --set port=NUMBER"
                )
        if port and not (port.isdecimal() and (part or route.part) in self.imported.names):
            raise PiclusterError(
                f"--set port: write a number, or SERVICE:NUMBER with one of {', '.join(self.imported.names)}"
            )
        route = replace(route, part=part or route.part, port=int(port or route.port))
        published = self.imported.services[self.imported.names.index(route.part)].published
        if any(outer == route.port != inner and kind == "tcp" for (inner, kind), outer in published.items()) and not port:
            self.notes.append(
                f"! {route.name} becomes no site, since another port is published as {route.port}. Change that"
            )
            return replace(route, port=0)
        return route


def _doors(text: str, source: str) -> Iterator[str]:
    """What the first site may need besides: nothing, or an address."""
    yield ""
    inventory = load(text, source)
    name = "sites" if inventory.configuration.floating(DOOR) else DOOR
    if address := free_address(inventory):
        yield write_section(("addresses", name), {"address": address}) + write_section(("sites",), {"address": name})
