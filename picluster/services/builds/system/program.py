"""Answers one order of `picluster.services.builds.protocol`."""

from __future__ import annotations

import base64
import errno
import hashlib
import json
import os
import re
import signal
import sys
import threading
import zlib
from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import partial
from pathlib import Path

from picluster.provision.remote.steps.images import VERSION
from picluster.services.builds.protocol import (
    EMPTY_CONTEXT,
    BaseImage,
    BuildError,
    BuildOrder,
    SurveyOrder,
    Trouble,
    parse_order,
)
from picluster.services.builds.system.limits import list_inherited_limits, read_free_memory, read_free_room
from picluster.services.builds.system.workshop import Workshop, hash_files, update_copy
from picluster.services.card.system.stored_layers import name_image_file, read_layer_archive

PIECE_BYTES = 1 << 15
ALIVE_S = 1.0
SHORTEST_SECRET_BYTES = 4
BUILD_OPTIONS = (
    "--format=docker",  # the other format has no HEALTHCHECK
    *("--layers", "--force-rm", "--pull=never", "--identity-label=false"),
)


class Controller:
    """The other end. Only a failed write shows that it has gone, since the input ends with the order."""

    def __init__(self) -> None:
        self.has_gone = threading.Event()
        self._lock = threading.Lock()

    def send(self, kind: str, **fields: object) -> None:
        line = json.dumps({"kind": kind, **fields}).encode() + b"\n"
        with self._lock:
            try:
                while line:
                    line = line[os.write(1, line) :]
            except OSError:
                self.has_gone.set()

    def watch(self) -> None:
        while not self.has_gone.wait(ALIVE_S):
            self.send("alive")

    def require_presence(self) -> None:
        if self.has_gone.is_set():
            raise BuildError(Trouble.PODMAN, "it was interrupted")

    def send_blob(self, digest: str, pieces: Iterable[bytes]) -> None:
        """Send it compressed with gzip. Raises BuildError unless it has this digest."""
        self.send("blob", digest=digest)
        hasher = hashlib.sha256()
        packer = zlib.compressobj(1, wbits=31)
        for piece in pieces:
            self.require_presence()
            hasher.update(piece)
            self._send_data(packer.compress(piece))
        self._send_data(packer.flush())
        if f"sha256:{hasher.hexdigest()}" != digest:
            raise BuildError(Trouble.NODE, "its build cache was damaged, and is empty now; run this again")

    def _send_data(self, data: bytes) -> None:
        for offset in range(0, len(data), PIECE_BYTES):
            self.send("data", data=base64.b64encode(data[offset : offset + PIECE_BYTES]).decode())


def main(arguments: Sequence[str]) -> int:
    """The argument is the node's root folder."""
    os.umask(0o022)
    controller = Controller()
    for number in (signal.SIGHUP, signal.SIGTERM, signal.SIGINT):
        signal.signal(number, lambda _number, _frame: controller.has_gone.set())
    root = Path(arguments[0])
    workshop = Workshop(root)
    order = parse_order(sys.stdin.buffer.readline())
    try:
        with workshop.lock():
            if isinstance(order, SurveyOrder):
                _survey(controller, workshop, root, order.image)
            else:
                Build(controller, workshop, order).run()
    except BuildError as error:
        controller.send("failed", trouble=error.trouble.value, text=str(error))
    except (OSError, ValueError, LookupError, EOFError, zlib.error) as error:
        is_full = isinstance(error, OSError) and error.errno == errno.ENOSPC
        controller.send("failed", trouble=(Trouble.ROOM if is_full else Trouble.NODE).value, text=str(error))
    return 0


def _survey(controller: Controller, workshop: Workshop, root: Path, image: str) -> None:
    context = workshop.locate_context(image)
    for path, digest in hash_files(context):
        controller.send("file", path=path, digest=digest)
    layers = (layer.get("compressed-diff-digest", "") for layer in workshop.read_records("layers"))
    for digest in (*layers, *(record["id"] for record in workshop.read_records("images"))):
        controller.send("stored", digest=digest.removeprefix("sha256:"))
    controller.send("survey", memory_bytes=read_free_memory(root), has_built=context.exists())


class Build:
    def __init__(self, controller: Controller, workshop: Workshop, order: BuildOrder) -> None:
        self._controller = controller
        self._workshop = workshop
        self._order = order
        self._blobs = workshop.folder / "blobs"

    def run(self) -> None:
        order = self._order
        workshop = self._workshop
        context = workshop.locate_context(order.image)
        with workshop.work(self._say):
            secrets = {name: b"".join(self._receive(size)) for name, size in order.secrets}
            (workshop.folder / "crun-mounts").write_text(order.mount_program, encoding="utf-8")
            self._blobs.mkdir(exist_ok=True)
            for digest, size in order.blobs:
                with (self._blobs / digest).open("wb") as file:
                    file.writelines(self._receive(size))
            update_copy(context, order.entries, {path: self._receive(size) for path, size in order.files})
            threading.Thread(target=self._controller.watch, daemon=True).start()
            for base in order.bases:
                self._load_base(base)
            hide = _make_filter(secrets.values())
            options = (*_write_inputs(workshop.in_memory, order, secrets), *BUILD_OPTIONS, *list_inherited_limits())
            options = (*options, *order.options, str(context))
            if not workshop.run_podman("build", *options, check=self._check, emit=lambda line: self._say(hide(line))):
                self._check()
                raise BuildError(Trouble.PODMAN)
            os.nice(10)
            _send_image(self._controller, workshop, (workshop.in_memory / "id").read_text(encoding="ascii").strip(), order)
        self._controller.send("built")

    def _check(self) -> None:
        self._controller.require_presence()
        if read_free_room(self._workshop.folder) < self._order.spare_bytes:
            raise BuildError(Trouble.ROOM)

    def _say(self, text: str) -> None:
        self._controller.send("output", text=text)

    def _receive(self, size: int) -> Iterator[bytes]:
        while size:
            self._check()
            if not (piece := sys.stdin.buffer.read(min(size, 8 * PIECE_BYTES))):
                raise BuildError(Trouble.PODMAN, "it was interrupted")
            size -= len(piece)
            yield piece

    def _load_base(self, base: BaseImage) -> None:
        names = {record["id"]: record.get("names", ()) for record in self._workshop.read_records("images")}
        if base.number not in names:
            self._say(f"unpacking {base.name}")
            (self._blobs / "version").write_bytes(VERSION)
            (self._blobs / "manifest.json").write_text(base.manifest, encoding="utf-8")
            self._run_quietly("pull", "--quiet", f"dir:{self._blobs}")
        if base.name not in names.get(base.number, ()):
            self._run_quietly("tag", base.number, base.name)

    def _run_quietly(self, *arguments: str) -> None:
        lines: list[bytes] = []
        if not self._workshop.run_podman(*arguments, check=self._check, emit=lines.append):
            self._check()
            raise BuildError(Trouble.NODE, b" ".join(line.strip() for line in lines[-3:]).decode(errors="replace"))


def _write_inputs(folder: Path, order: BuildOrder, secrets: dict[str, bytes]) -> list[str]:
    """Return the options that name the files."""
    (folder / "Dockerfile").write_text(order.dockerfile, encoding="utf-8")
    # The controller has applied Docker's rules. Given no pattern, Podman 4.3 would read those of the context.
    (folder / "ignore").write_text("!*\n", encoding="ascii")
    (folder / "empty").mkdir(exist_ok=True)
    options = [
        f"--build-context={EMPTY_CONTEXT}={folder}/empty",
        f"--file={folder}/Dockerfile",
        f"--ignorefile={folder}/ignore",
        f"--iidfile={folder}/id",
        f"--tag={order.image}",
    ]
    for number, (name, content) in enumerate(secrets.items()):
        (folder / f"secret-{number}").write_bytes(content)
        options.append(f"--secret=id={name},src={folder}/secret-{number}")
    return options


def _make_filter(secrets: Iterable[bytes]) -> Callable[[bytes], str]:
    """Return a function that makes text of a line of output, without any line of a secret."""
    lines = {line.strip() for secret in secrets for line in secret.splitlines()}
    hidden = sorted((line for line in lines if len(line) >= SHORTEST_SECRET_BYTES), key=len, reverse=True)
    pattern = re.compile(b"|".join(map(re.escape, hidden)) or b"(?!)")
    return lambda line: pattern.sub(b"***", line).decode(errors="replace").rstrip()


def _send_image(controller: Controller, workshop: Workshop, image_id: str, order: BuildOrder) -> None:
    """`podman save` would write all layers to the card first, also those of the base image."""
    folder = workshop.store / "overlay-images" / image_id.removeprefix("sha256:")
    configuration = (folder / name_image_file(image_id)).read_bytes()
    controller.send_blob(image_id, [configuration])
    layer_ids = {layer.get("diff-digest"): layer["id"] for layer in workshop.read_records("layers")}
    for digest in dict.fromkeys(json.loads(configuration)["rootfs"]["diff_ids"] or ()):
        if digest not in order.known_layers:
            controller.send_blob(digest, read_layer_archive(workshop.store, layer_ids[digest], _read_file))


def _read_file(path: bytes) -> Iterator[bytes]:
    with Path(os.fsdecode(path)).open("rb") as file:
        yield from iter(partial(file.read, 8 * PIECE_BYTES), b"")
