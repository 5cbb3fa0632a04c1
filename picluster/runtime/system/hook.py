"""What Podman runs before it creates a container. It gets the container's config.json, and prints it (man 5 oci-hooks).

Hooks of later stages are children of conmon, which would wait for the name server.

A fork of the running start does the work, since a second Python would cost as much as Podman itself. The hook is then a
shell that only announces itself and waits for an exit code. The fork uses that shell's input and output.
"""

from __future__ import annotations

import json
import os
import signal
import sys
from collections.abc import Iterator, Sequence
from contextlib import chdir, contextmanager
from typing import Any, NoReturn

from picluster.runtime.places import INTERNAL, NAME_SERVER, NAMES, UPSTREAM
from picluster.runtime.system.layers.overlay import mount_layer
from picluster.runtime.system.network.inside import ContainerNetwork, set_up_network
from picluster.runtime.system.network.links import connect_or_log
from picluster.runtime.system.network.node import allow_hairpins
from picluster.runtime.system.notes import remove_file, write_text
from picluster.runtime.system.programs import log_with_tag
from picluster.runtime.unit_settings import UnitSettings


def run_hook(*jobs: str, name: str) -> int:
    """The jobs are "layer" and "network"."""
    configuration = json.loads(sys.stdin.buffer.read())
    try:
        _create_working_directory(configuration)
    except OSError as error:  # Podman fails next, unless a mount has the directory
        log_with_tag("picluster-layers", f"the working directory of {name} cannot be created: {error}")
    if "layer" in jobs:
        try:
            configuration["root"]["path"] = mount_layer(name, configuration["root"]["path"])
        except OSError as error:
            log_with_tag("picluster-layers", f"the files of {name} cannot be mounted: {error}")
            return 1
    if "network" in jobs:
        try:
            name_server = set_up_network(name, _describe_network(configuration))
        except OSError as error:
            log_with_tag("picluster-names", f"the name server at {NAME_SERVER} does not start: {error}")
            return 1
        if name_server:
            connect_or_log(name, name_server)
        allow_hairpins()
    with open(sys.stdout.fileno(), "w", encoding="ascii", closefd=False) as output:
        output.write(json.dumps(configuration, separators=(",", ":")))
    return 0


def _create_working_directory(configuration: dict[str, Any]) -> None:
    """Docker creates a missing one. Podman fails instead, and looks for it only in its own overlay, after this hook."""
    if (path := configuration.get("process", {}).get("cwd", "/")) == "/":
        return
    with chdir("/"):
        os.chroot(configuration["root"]["path"])  # the image's links then mean what they mean in the container
        try:
            os.makedirs(os.path.realpath(os.path.join("/", path)), 0o755, exist_ok=True)
        finally:
            os.chroot(".")


def _describe_network(configuration: dict[str, Any]) -> ContainerNetwork:
    paths = [one.get("path") for one in configuration["linux"]["namespaces"] if one["type"] == "network"]
    if not any(paths):
        raise OSError("the container has no network")
    annotations = configuration.get("annotations") or {}
    capabilities = configuration.get("process", {}).get("capabilities", {}).get("bounding") or ()
    hosts, upstream = (annotations.get(key, "").split() for key in (NAMES, UPSTREAM))
    return ContainerNetwork(paths[0], hosts, upstream, INTERNAL in annotations, "CAP_NET_ADMIN" in capabilities)


OWN_HOOKS = "/run/picluster-hooks"
RELAY = 'echo $$ >"$0/request" && read -r code <"$0/answer" && exit "$code"'
TIMEOUT_S = 660


@contextmanager
def serve_hook(name: str, settings: UnitSettings, *, has_layer: bool) -> Iterator[UnitSettings]:
    """Yield the settings with the hook that the container needs, if any. It can be called once within the block."""
    jobs = [job for job, is_needed in (("layer", has_layer), ("network", settings.has_name_server)) if is_needed]
    if not jobs and not settings.working_directory:
        yield settings
        return
    folder = f"{OWN_HOOKS}/{name}"
    hook = {"path": "/bin/sh", "args": ["sh", "-c", RELAY, folder], "timeout": TIMEOUT_S}
    description = {"version": "1.0.0", "when": {"always": True}, "stages": ["precreate"], "hook": hook}
    write_text(f"{folder}/picluster.json", json.dumps(description))
    pipes = (f"{folder}/request", f"{folder}/answer")
    for pipe in pipes:
        remove_file(pipe)
        os.mkfifo(pipe, 0o600)
    if not (server := os.fork()):
        _answer_once(name, jobs, *pipes)
    try:
        yield settings._replace(hook_folders=[folder, *settings.hook_folders])
    finally:
        os.kill(server, signal.SIGKILL)  # it still waits if Podman has failed early
        os.waitpid(server, 0)
        for pipe in pipes:
            remove_file(pipe)


def _answer_once(name: str, jobs: Sequence[str], request: str, answer: str) -> NoReturn:
    code = 1
    try:
        signal.signal(signal.SIGTERM, signal.SIG_DFL)
        for variable in os.environ.keys() - {"PATH"}:  # the name server must not inherit the unit's secrets
            del os.environ[variable]
        with open(request, encoding="ascii") as pipe:
            relay = int(pipe.read())
        for descriptor, flags in enumerate((os.O_RDONLY, os.O_WRONLY)):
            os.dup2(os.open(f"/proc/{relay}/fd/{descriptor}", flags), descriptor)
        code = run_hook(*jobs, name=name)
    except BaseException:  # the caller's code must not run twice
        sys.excepthook(*sys.exc_info())
    finally:
        try:
            os.write(os.open(answer, os.O_WRONLY), b"%d\n" % code)
        finally:
            os._exit(code)
