"""Looks at the layers of the apps' containers, and notes their data for the executor, which reports it."""

from __future__ import annotations

import json
import os
import time
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from picluster.core.conditions.notes import encode_reasons
from picluster.core.conditions.reasons import Code, make_reason
from picluster.core.model.containers import container_unit_name
from picluster.core.model.service_notes import layer_note_name, note_path
from picluster.errors import PiclusterError
from picluster.provision.remote.card.containers import StoredContainer, find_first_process, list_containers
from picluster.provision.remote.failure import Failure
from picluster.provision.remote.node import Node
from picluster.services.layers.findings import LEAST_PAUSE_S, PAUSE_FACTOR, Start, build_reason, estimate_start
from picluster.services.layers.places import LOOKS, SET_ASIDE
from picluster.services.layers.system.listing import list_data, read_disposable_paths
from picluster.services.layers.system.set_aside import KeptLayers

NOTES = "/run/picluster-notes"


class Look(NamedTuple):
    """What is remembered of a container between two runs."""

    id: str
    start: tuple[float, float] | None
    """This is None if it is no app's."""
    next_s: float = 0.0
    """By the monotonic clock."""
    values: tuple[str, ...] = ()
    """Those of the reason that names its data; empty if it has none."""
    disposable: tuple[str, ...] = ()


class LayerWatch:
    """One look at all layers of a node."""

    def __init__(self, node: Node, answering_s: Callable[[str], float | None], is_app: Callable[[str], bool]) -> None:
        """Both functions take the name of a service, and are called only for a container that is new."""
        self._node = node
        self._answering_s = answering_s
        self._is_app = is_app

    def look_at_all(self) -> list[str]:
        """Renew the note of each service, and return sentences for the journal. Raises OSError or ValueError."""
        containers = {container.name: container for container in list_containers(self._node)}
        noted = (path.name.rpartition(".")[0] for path in self._node.locate(NOTES).glob(layer_note_name("*")))
        kept = (path.name for path in self._node.locate(SET_ASIDE).glob("[!.]*"))
        return [line for name in sorted({*containers, *noted, *kept}) if (line := self._look_at(name, containers.get(name)))]

    def _look_at(self, service: str, container: StoredContainer | None) -> str:
        layers = KeptLayers(self._node, service)
        line = ""
        try:
            with layers.lock():
                if container and layers.read_mark(container) and find_first_process(self._node, container) is None:
                    line = layers.set_aside(container)  # a kill or a power cut has left it
                    layers.forget_container()
                values = self._measure_layer(container, layers) if container else ()
                is_updating = self._node.state_path(f"updates/{container_unit_name(service)}.open").exists()
                mounted = None if is_updating else _list_mount_points(container)  # an update replaces the container
                set_aside = layers.list_open_data(mounted, is_final=not is_updating)
                write_note(self._node, service, values, set_aside)
                layers.delete_if_empty()
        except (Failure, OSError, PiclusterError, ValueError) as error:
            line = f"the files of {service} outside its volumes cannot be checked: {error}"
            _replace_note(self._node, service, encode_reasons(make_reason(Code.LAYER_UNKNOWN)))
        return line

    def _measure_layer(self, container: StoredContainer, layers: KeptLayers) -> tuple[str, ...]:
        """Return the values of the reason that names the container's data, and mark its layer if it has any."""
        file = self._node.locate(f"{LOOKS}/{container.name}.json")
        look = Look("", None)
        with suppress(FileNotFoundError):
            look = Look(*json.loads(file.read_bytes()))
        if look.id != container.id:
            if (new_look := self._begin_look(container)) is None:
                return ()
            look = new_look
        disposable = read_disposable_paths(self._node, container.name)
        if look.start and (time.monotonic() >= look.next_s or disposable != list(look.disposable)):
            began_s = time.process_time()
            sizes = list_data(container.layer, Start(*look.start), disposable)
            pause_s = PAUSE_FACTOR * (time.process_time() - began_s)
            reason = build_reason(Code.DATA_OUTSIDE, sizes)
            next_s = time.monotonic() + pause_s if pause_s > LEAST_PAUSE_S else 0.0
            look = look._replace(next_s=next_s, values=reason.values if reason else (), disposable=tuple(disposable))
        file.write_text(json.dumps(look), encoding="ascii")
        if look.start and look.values:
            layers.mark(container, Start(*look.start))
            return tuple(look.values)
        layers.unmark()
        return ()

    def _begin_look(self, container: StoredContainer) -> Look | None:
        """Return None for a container that does not run, or is still starting."""
        pid = find_first_process(self._node, container)
        if pid is None:
            return None
        if not self._is_app(container.name):
            return Look(container.id, None)
        with suppress(FileNotFoundError, ProcessLookupError):  # it has ended just now
            if start := estimate_start(time.time(), _measure_age_s(pid), self._answering_s(container.name)):
                return Look(container.id, start)
        return None


def _list_mount_points(container: StoredContainer | None) -> list[str]:
    with suppress(FileNotFoundError):
        mounts = json.loads(container.configuration.read_bytes())["mounts"] if container else ()
        return [mount["destination"] for mount in mounts]
    return []


def write_note(node: Node, service: str, values: tuple[str, ...], set_aside: dict[str, int]) -> None:
    """Replace the service's note. `values` name the data of its present layer, and `set_aside` is that of earlier ones."""
    present = make_reason(Code.DATA_OUTSIDE, *values) if values else None
    _replace_note(node, service, encode_reasons(present, build_reason(Code.LAYER_SET_ASIDE, set_aside)))


def _replace_note(node: Node, service: str, text: str) -> None:
    path = node.locate(note_path(layer_note_name(service)))
    if text:
        path.parent.mkdir(parents=True, exist_ok=True)
        path.with_suffix(".new").write_text(text, encoding="ascii")
        path.with_suffix(".new").replace(path)
    elif path.parent.exists():
        path.unlink(missing_ok=True)
        path.parent.rmdir()


def _measure_age_s(pid: int) -> float:
    """Return for how long a process has run, whatever was done to the time of day (man 5 proc_pid_stat, starttime)."""
    ticks = int(Path(f"/proc/{pid}/stat").read_bytes().rpartition(b")")[2].split()[19])
    return time.clock_gettime(time.CLOCK_BOOTTIME) - ticks / os.sysconf("SC_CLK_TCK")
