"""Takes over the files of an app's container that picluster 0.7.0 or earlier has started. Podman's own layer has them.

They become `NAME/current` in `SET_ASIDE`, from where the container's start moves them into its volume. 0.7.0 may also have
left these there:

    NAME/NUMBER_DATE/    a layer that it has set aside
    NAME/has-data        it has found data in the layer of the present container
"""

from __future__ import annotations

import os
from contextlib import suppress
from pathlib import Path

from picluster.core.portable.processes import run
from picluster.core.system.network.namespaces import CLONE_NEWNS, MS_PRIVATE, MS_REC, call_libc
from picluster.runtime.layer_places import MARK, SET_ASIDE
from picluster.runtime.rules.layer_choice import ANY_SETTINGS, CURRENT, LayerKey
from picluster.runtime.system.card import STORE, STORED_LAYERS
from picluster.runtime.system.layers.selection import MANAGED, begin_layer, read_architecture
from picluster.runtime.system.mounts.folders import open_folder
from picluster.runtime.system.mounts.kernel import detach
from picluster.runtime.system.notes import complain, read_text, remove_file

LAYER_DETAILS = "{{.Image}} {{.GraphDriver.Data.UpperDir}}"


def _is_app(name: str) -> bool:
    return os.path.exists(f"/etc/systemd/system/container-{name}.service.d/picluster.updates.conf")


def has_podman_layer(name: str) -> bool:
    if os.path.exists(f"{SET_ASIDE}/{name}/{MANAGED}") or not _is_app(name):
        return False
    lists = Path(STORE, "storage/overlay-containers").glob("*containers.json")
    return any(f'"names":["{name}"]' in read_text(str(file)) for file in lists)


def take_podman_layer(name: str) -> None:
    """Take that layer from a container that has ended, for its next start on this node. A failure is only reported."""
    try:
        if not has_podman_layer(name):
            return
        details = run("podman", "container", "inspect", f"--format={LAYER_DETAILS}", name)
        image, _, files = details.strip().partition(" ")
        os.makedirs(SET_ASIDE, 0o700, exist_ok=True)
        os.makedirs(layers := f"{SET_ASIDE}/{name}", 0o700, exist_ok=True)
        draft = begin_layer(layers, str(LayerKey(read_architecture(), image, ANY_SETTINGS)))
        _move_out_of_store(files, f"{draft}/files")
        run("mv", "--no-target-directory", "--backup=numbered", draft, f"{layers}/{CURRENT}")
        remove_file(f"{layers}/{MARK}")
        Path(layers, MANAGED).touch()
        with open_folder(layers) as folder:
            folder.sync()
    except OSError as error:
        complain(f"the files that {name} had outside its mounts cannot be kept: {error}")


def _move_out_of_store(files: str, destination: str) -> None:
    """Podman mounts the folder of its layers onto itself, and nothing can be renamed out of a mount. So a child process
    with mounts of its own does it."""
    if pid := os.fork():
        if os.waitpid(pid, 0)[1]:
            raise OSError(f"{files} cannot be moved")
        return
    code = 1
    try:
        call_libc("unshare", CLONE_NEWNS)
        call_libc("mount", None, b"/", None, MS_REC | MS_PRIVATE, None)
        with suppress(OSError):
            detach(STORED_LAYERS)
        run("mv", "--no-target-directory", files, destination)
        os.mkdir(files)
        code = 0
    except OSError as error:
        complain(str(error))
    finally:
        os._exit(code)
