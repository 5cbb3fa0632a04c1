"""An app as nodes know it: the services that one Compose file stands for."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from picluster.core.frozen import frozen_dataclass
from picluster.core.model.services import Service


@frozen_dataclass
class AppUrls:
    """The key `url` of each app that has one. Only the controller's inventory has this."""

    pairs: tuple[tuple[str, str], ...]


@frozen_dataclass
class App:
    name: str
    parts: tuple[Service, ...]

    @property
    def main(self) -> tuple[Service, ...]:
        """The containers without which the app is down: those that clients use, and all that these depend on.

        Only they can make the app move; the others are its side parts. If clients use none, the first long-running container
        on which no other depends counts as used.
        """
        used_parts = [part for part in self.parts if part.essential or (part.is_used_by_clients and part.essential is None)]
        dependency_names = {name for part in self.parts for name in part.after}
        lasting_parts = [part for part in self.parts if part.name not in dependency_names and _is_long_running(part)]
        names = {
            other.name
            for part in used_parts or lasting_parts[:1] or self.parts
            for other in (part, *self.list_dependencies(part))
        }
        return tuple(part for part in self.parts if part.name in names and part.essential is not False)

    def list_dependencies(self, part: Service) -> Iterator[Service]:
        """Yield the containers of the app that `part` starts after, directly or indirectly."""
        unvisited = {other.name: other for other in self.parts}
        names_to_visit = [*part.after]
        while names_to_visit:
            if other := unvisited.pop(names_to_visit.pop(), None):
                names_to_visit += other.after
                yield other


def _is_long_running(part: Service) -> bool:
    """Return whether a container is meant to keep running: it is no one-time job, and not marked as inessential."""
    is_job = part.restart.startswith(("no", "on-failure")) or bool(part.container and part.container.oneshot)
    return not is_job and part.essential is not False


def group_services_into_apps(services: Iterable[Service]) -> dict[str, App]:
    """Return the apps to which these services belong, by name. Services without an app are left out."""
    services_by_app: dict[str, list[Service]] = {}
    for service in services:
        if service.app:
            services_by_app.setdefault(service.app, []).append(service)
    return {name: App(name, tuple(app_services)) for name, app_services in services_by_app.items()}


def find_side_parts(services: Iterable[Service]) -> frozenset[str]:
    """Return the names of the containers that their apps can do without, and whose failure moves nothing."""
    apps = group_services_into_apps(services).values()
    return frozenset(part.name for app in apps for part in app.parts) - {part.name for app in apps for part in app.main}
