"""The private values of a container (`picluster.core.private_values`): which they are, and how they are put back."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace

from picluster.core.model.containers import Container, Spelling
from picluster.core.model.inventory import Inventory
from picluster.core.model.services import Service
from picluster.core.private_values import (
    HIDDEN,
    LAYER,
    PRIVATE_SETTINGS,
    VALUES_FILE,
    VARIABLE,
    Hider,
    Replacement,
    Values,
    replace_in_options,
    replace_in_section,
    replace_in_variables,
    reveal_in_order,
)
from picluster.inventory.stored import StoredInventory, load_installed
from picluster.services.containers.inventory import IMAGE_CHECK
from picluster.services.containers.podman_command import spell_options


def values_path(service: str) -> str:
    return VALUES_FILE.format(service)


def replace_in_container(container: Container, replacement: Replacement) -> Container:
    """Of its options, only the spelling changes. So the result is for digests and for display, and not for Podman."""
    return replace(
        container,
        environment=tuple(replace_in_variables(dict(container.environment), replacement).items()),
        spelling=Spelling(tuple(replace_in_options(spell_options(container), replacement))),
        command=tuple(replacement("command", container.command)),
        ready=tuple(replacement("ready", container.ready)),
        health=tuple(replacement("check", container.health)),
    )


def make_hider(container: Container) -> Hider:
    commands = {"ready": container.ready, "check": container.health}
    return Hider([key for key in container.private_settings if commands.get(key) != IMAGE_CHECK])


def hide_private_settings(container: Container) -> Replacement:
    """Return what hides only the values from `.env` and `env_file`, for output that shows the owner's other variables."""

    def hide(key: str, words: Sequence[str]) -> Sequence[str]:
        is_private = not {key, key.partition(" ")[0]}.isdisjoint(container.private_settings)
        return [HIDDEN] if is_private and any(words) else words

    return hide


def collect_values(container: Container | None) -> Values:
    """Return the content of the container's file of values. It is empty if the container needs none."""
    if container is None:
        return {}
    replace_in_container(container, hider := make_hider(container))
    values = hider.values
    if settings := [key for key in container.private_settings if not key.startswith(VARIABLE)]:
        values[PRIVATE_SETTINGS] = settings
    if values and container.layer:
        values[LAYER] = [container.layer.settings]
    return values


def collect_all_values(services: Iterable[Service]) -> dict[str, Values]:
    return {service.name: values for service in services if (values := collect_values(service.container))}


def has_hidden_values(container: Container | None) -> bool:
    """Tell whether the container is as a node's inventory has it, and lacks values."""
    hider = Hider()
    return container is not None and bool(replace_in_container(container, hider)) and hider.has_met_hidden


def reveal_service(service: Service, values: Values) -> Service:
    """Return a service of a node's inventory with all that its version and its layer depend on. It is not for Podman."""
    if service.container is None or not has_hidden_values(service.container):
        return service
    container = replace_in_container(service.container, reveal_in_order(values))
    if container.layer and values.get(LAYER):
        container = replace(container, layer=replace(container.layer, settings=values[LAYER][0]))
    return replace(service, container=container)


def reveal_inventory(stored: StoredInventory, values: Mapping[str, Values]) -> StoredInventory:
    """`values` are by service. The result must never be sent to a node."""
    sections = stored.services.items()
    revealed = {name: replace_in_section(keys, reveal_in_order(values[name])) for name, keys in sections if name in values}
    return stored.with_services(revealed) if revealed else stored


def load_revealed(text: str, values: Mapping[str, Values]) -> Inventory:
    """Load a node's inventory with these values of its services. Raises InventoryError."""
    stored = StoredInventory.read(text)
    revealed = reveal_inventory(stored, values)
    inventory = load_installed(text if revealed == stored else revealed.to_text())

    def mark_private_settings(service: Service) -> Service:
        settings = tuple(values.get(service.name, {}).get(PRIVATE_SETTINGS, ()))
        return replace(service, container=service.container and replace(service.container, private_settings=settings))

    return replace(inventory, services=tuple(map(mark_private_settings, inventory.services)))
