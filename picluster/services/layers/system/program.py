"""The program that the timer and the units of containers start, as root.

Its commands are:

    watch                               look at all layers
    set-aside SERVICE                   keep the marked layer of a container that is about to be removed
    find SERVICE FOLDER [FILE]          print the layer from which a new volume at that folder gets its files
    merge LAYER FOLDER TARGET           lay that folder over a copy of the image's
    brought SERVICE LAYER FOLDER        note that a volume has those files
    apply-log DATABASE LOG-BEGINNING    make a database whole
"""

from __future__ import annotations

import sys
from contextlib import suppress
from functools import cache
from pathlib import Path

from picluster.errors import ControlError, PiclusterError
from picluster.provision.remote.card.containers import list_containers
from picluster.provision.remote.node import Node
from picluster.services.layers.system.merging import merge_folder
from picluster.services.layers.system.set_aside import KeptLayers
from picluster.services.layers.system.watch import LayerWatch, write_note


@cache
def list_app_services() -> frozenset[str]:
    """Return the names of the services that belong to apps. Raises PiclusterError."""
    from picluster.agent.configuration import read_node_settings  # noqa: PLC0415  most runs meet no new container

    services = read_node_settings(Path("/etc/picluster/agent.toml")).inventory.services
    return frozenset(service.name for service in services if service.app)


@cache
def ask_answering_times() -> dict[str, float]:
    """Ask the local agent for how many seconds each service has answered. The result is empty if the agent is silent."""
    from picluster.agent.system.control import fetch_local_status  # noqa: PLC0415  as above
    from picluster.core.model.services import ServiceState  # noqa: PLC0415  as above

    with suppress(ControlError):
        views = fetch_local_status(Path("/run/picluster")).cluster.services
        return {view.name: report.for_s for view in views for report in view.nodes if report.state is ServiceState.RUNNING}
    return {}


def set_layer_aside(node: Node, service: str) -> None:
    layers = KeptLayers(node, service)
    with layers.lock():
        for container in list_containers(node):
            if container.name == service and (line := layers.set_aside(container)):
                print(line)
        layers.forget_container()
        write_note(node, service, (), layers.list_open_data(None))


def note_brought(node: Node, service: str, layer: Path, folder: str) -> None:
    layers = KeptLayers(node, service)
    with layers.lock():
        layers.note_brought(layer, folder)
        write_note(node, service, (), layers.list_open_data(None))


def run(arguments: list[str]) -> str | None:
    """Carry out a command of the table above. Return a sentence if it fails."""
    node = Node()
    match arguments:
        case ["watch"]:
            watch = LayerWatch(node, lambda name: ask_answering_times().get(name), lambda name: name in list_app_services())
            for line in watch.look_at_all():
                print(line)
        case ["set-aside", service]:
            set_layer_aside(node, service)
        case ["find", service, folder, *files]:
            print(KeptLayers(node, service).find_layer(folder, *map(Path, files)) or "")
        case ["merge", layer, folder, target]:
            merge_folder(Path(layer), folder, Path(target))
        case ["brought", service, layer, folder]:
            note_brought(node, service, Path(layer), folder)
        case ["apply-log", database, log_beginning]:
            from picluster.services.layers.system.database_logs import apply_database_log  # noqa: PLC0415  it loads SQLite

            if not apply_database_log(database, log_beginning):
                return f"SQLite cannot apply the log of {database}. It stays, for the app's next start"
        case _:
            return f"{arguments} is no command of this release. Run picluster up"
    return None


if __name__ == "__main__":
    try:
        sys.exit(run(sys.argv[1:]))
    except (OSError, PiclusterError, ValueError) as error:
        sys.exit(f"{' '.join(sys.argv[1:3])} has failed: {error}")
