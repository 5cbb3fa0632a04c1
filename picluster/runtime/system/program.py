"""The commands of `picluster-runtime`:

    admit SERVICE CONDITION...    decides whether a service that runs once may start, and opens its volumes
    start|stop|clean-up SERVICE   the life of a container; its settings come on standard input
    release SERVICE VOLUME...     closes the volumes of a service that has stopped
    tidy-copy SERVICE LAYERS      removes the leftovers of dead processes from a rehearsal's copy of a layer
    links ACTION...               applies the links between apps
    step STEP ARGUMENT...         one of `UnitStep`

During an upgrade, the units of the neighbouring release call these too. Each command imports only its own module.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Sequence

from picluster.core.unit_steps import UnitStep
from picluster.runtime.places import FAILED
from picluster.runtime.system.notes import complain

# ruff: noqa: PLC0415


def main(arguments: Sequence[str]) -> int:
    """Return the exit code. From a start condition, one below `FAILED` only skips the start (man 5 systemd.service)."""
    os.umask(0o022)
    try:
        return _run_command(arguments)
    except OSError as error:
        complain(str(error))
        return 1


def _run_command(arguments: Sequence[str]) -> int:
    match arguments:
        case "admit", *rest:
            from picluster.runtime.system.admission import admit

            return admit(*rest)
        case "start" | "stop" | "clean-up" as command, service:
            return _run_container_command(command, service)
        case "release", *rest:
            from picluster.runtime.system.volumes import release_volumes

            return release_volumes(*rest)
        case "tidy-copy", service, layers:
            from picluster.runtime.system.layers.leftovers import remove_leftovers

            remove_leftovers(service, layers, "starts on a copy of its data")
            return 0
        case "links", *rest:
            from picluster.runtime.system.network.links import run_links_command

            return run_links_command(*rest)
        case "step", step, *rest if step in set(UnitStep):
            from picluster.runtime.system.steps import run_step

            return run_step(UnitStep(step), rest)
    return _refuse_unknown(" ".join(arguments[:2]))


def _run_container_command(command: str, service: str) -> int:
    from picluster.runtime.migrations import parse_settings

    try:
        settings, unknown_keys = parse_settings("" if sys.stdin.isatty() else sys.stdin.read())
    except (TypeError, ValueError):
        complain(f"the settings of {service} are missing. Its unit has to run this command, with StandardInput=data")
        return FAILED
    os.dup2(os.open(os.devnull, os.O_RDONLY), sys.stdin.fileno())
    if command != "start":
        from picluster.runtime.system.stop import clean_up, stop_container

        return stop_container(service, settings) if command == "stop" else clean_up(service, settings)
    if unknown_keys:
        return _refuse_unknown(unknown_keys[0])
    from picluster.runtime.system.network.addresses import use_present_addresses
    from picluster.runtime.system.start import start_container

    return start_container(service, use_present_addresses(service, settings))


def _refuse_unknown(what: str) -> int:
    complain(f"{sys.argv[0]} does not know '{what}'. Run picluster up with the newest release")
    return FAILED
