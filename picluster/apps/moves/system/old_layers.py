"""Lists and keeps the layers of Docker's containers."""

from __future__ import annotations

import io
import posixpath
import re
import tarfile
from collections.abc import Iterator, Sequence
from contextlib import suppress

from picluster.apps.moves.layers import RECORD, Layer, LayerFile, classify_layer, parse_layer_records
from picluster.apps.moves.listings import encode_path_list
from picluster.apps.moves.projects import COMPOSE_LABEL_PREFIX, KEPT_LABEL, OldContainer
from picluster.apps.moves.system.docker_host import DockerHost
from picluster.core.model.containers import is_within
from picluster.errors import PiclusterError
from picluster.services.layers.file_kinds import is_dispensable

LIST_LAYER = f"""[ -n "$1" ] && cd "$1" 2>/dev/null || exit 0; find . -ignore_readdir_race -printf '{RECORD}'"""
"""Prints nothing unless the layer is a folder that the login may read, as with Docker's driver overlay2."""
LIST_PATHS = f"""cd "/proc/$1/root" 2>/dev/null || exit 0
xargs -0 -r sh -c 'find "$@" -maxdepth 0 -printf "{RECORD}"' - 2>/dev/null; :"""
"""Prints those paths of its input that the process `$1` sees."""
HEADER_BYTES = 4_096
PRINT_HEADERS = f"""id=$1; shift
for path; do {{ docker cp "$id:$path" -; cat /dev/zero; }} 2>/dev/null | head -c {HEADER_BYTES}; done"""
"""Prints the beginning of a tar archive of each path in the container `$1`."""
MOST_HEADERS = 100
"""Each takes a call of Docker."""
KEEP_CONTAINER = """docker commit --change "LABEL $4" "$1" "$2" >/dev/null &&
docker create --name "$3" --network none --entrypoint true "$2" >/dev/null"""
"""The image outlasts a pruning of containers, and the container one of images. The container cannot run the app."""


def read_layer(host: DockerHost, container: OldContainer, disposable: Sequence[str] = ()) -> Layer:
    """Return what a running or stopped container has written outside its mounts."""
    try:
        return classify_layer(container.inspected, _list_files(host, container), disposable)
    except PiclusterError as error:
        return Layer(failure=str(error))


def keep_container(host: DockerHost, container: OldContainer, suffix: str) -> str:
    """Copy a stopped container into one that belongs to no project, and return its name. If the container has written
    nothing, this returns an empty name instead. Raises PiclusterError."""
    if all(file.size == 0 for file in _list_files(host, container)):
        return ""
    name = f"{container.name}.{suffix}"
    image = f"localhost/{re.sub('[^a-z0-9]+', '-', container.name.lower()).strip('-')}:{suffix}"
    labels = f'{KEPT_LABEL}=yes {COMPOSE_LABEL_PREFIX}project=""'
    host.run_script(KEEP_CONTAINER, container.id, image, name, labels)
    return name


def _list_files(host: DockerHost, container: OldContainer) -> list[LayerFile]:
    """Return the entries of the layer that no mount hides. All but regular files have the size 0."""
    driver = (container.inspected.get("GraphDriver") or {}).get("Data") or {}
    files = _read_records(host, LIST_LAYER, driver.get("UpperDir", "")) or _ask_docker_for_files(host, container)
    return [file for file in files if not any(is_within(file.path, mount.target) for mount in container.mounts)]


def _ask_docker_for_files(host: DockerHost, container: OldContainer) -> list[LayerFile]:
    """This works with each storage driver, but walks the whole image, and learns few sizes of a stopped container."""
    lines = b"".join(host.stream('docker diff "$1"', container.id)).decode(errors="surrogateescape").split("\n")
    paths = {line[2:] for line in lines if line.startswith(("A /", "C /"))}
    paths -= {posixpath.dirname(line[2:]) for line in lines}
    fed = encode_path_list(path[1:].encode(errors="surrogateescape") for path in paths)
    files = _read_records(host, LIST_PATHS, str(container.process_id), fed)
    unknown_paths = sorted(paths - {file.path for file in files})
    files += _read_headers(host, container, [path for path in unknown_paths if not is_dispensable(path)][:MOST_HEADERS])
    return [*files, *map(LayerFile, sorted(paths - {file.path for file in files}))]


def _read_headers(host: DockerHost, container: OldContainer, paths: Sequence[str]) -> Iterator[LayerFile]:
    """Yield those of the files that `docker cp` describes. It does not tell when a file has got another owner."""
    headers = io.BytesIO(b"".join(host.stream(PRINT_HEADERS, container.id, *paths)) if paths else b"")
    for path in paths:
        with suppress(tarfile.TarError), tarfile.open(fileobj=io.BytesIO(headers.read(HEADER_BYTES)), mode="r:") as archive:
            if entry := archive.next():
                yield LayerFile(path, entry.size, entry.mtime, entry.mtime)


def _read_records(host: DockerHost, script: str, argument: str, fed: bytes = b"") -> list[LayerFile]:
    return parse_layer_records(b"".join(host.stream(script, argument, fed=fed)))
