"""The controller's side of a build on one node: it sends what the node lacks, and stores the new layers in its cache."""

from __future__ import annotations

import base64
import gzip
import io
import json
import re
import tempfile
import time
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import IO, Any

from picluster.core.frozen import frozen_dataclass
from picluster.core.measures import MEGABYTE
from picluster.inventory.images.builds import Build
from picluster.provision.node_context import NodeImage
from picluster.provision.nodes.calls import send
from picluster.provision.nodes.shell import Shell
from picluster.provision.software.standalone import build_standalone_program
from picluster.provision.steps import Blob
from picluster.services.build_source.source import EntryKind, Source
from picluster.services.build_source.system.context import read_content
from picluster.services.build_source.translation import Base, Translation, translate_dockerfile
from picluster.services.builds.pins import Descriptor, Origin, format_manifest
from picluster.services.builds.protocol import BaseImage, BuildError, BuildOrder, ContextEntry, SurveyOrder, Trouble
from picluster.services.builds.requests import SendBuildOrder
from picluster.services.containers.image import Reference
from picluster.services.system.image_archives import store_blob

REPORT_S = 5.0
EPOCH = "1970-01-01T00:00:00Z"
STEP = re.compile(r"(?:\[(?P<stage>\d+)/\d+\] )?STEP (?P<step>\d+)/\d+: ")


@frozen_dataclass
class WorkshopSurvey:
    memory_bytes: int
    """The memory that is available now."""
    has_built: bool
    """Whether it has built this image before."""
    files: Mapping[str, str]
    """The SHA-256 of each file in its copy of the context."""
    stored: Collection[str]
    """The digests of its images and layers."""


@frozen_dataclass
class BuildJob:
    source: Source
    platform: str
    bases: Sequence[NodeImage]
    secrets: Mapping[str, bytes]
    known_layers: Mapping[str, Descriptor]
    """Those in this machine's cache, by the digests of their uncompressed content."""
    spare_bytes: int
    uses_cache: bool = True
    generation: str = ""
    """See `Origin`."""

    @property
    def origin(self) -> Origin:
        pins = {base.reference: base.release for base in self.bases if not Reference.read(base.reference).digest}
        return Origin(self.source.digest, pins, self.generation)


@frozen_dataclass
class BuiltImage:
    digest: str
    """Of its manifest in this machine's cache."""
    number: str
    configuration: bytes
    origin: Origin


def _list_podman_options(build: Build, translation: Translation) -> list[str]:
    return [
        *(f"--build-arg={name}={value}" for name, value in translation.arguments.items()),
        *([f"--network={build.network}"] if build.network else []),
    ]


def _send_order(shell: Shell, request: SendBuildOrder, last_kind: str, take: Callable[[dict[str, Any]], None]) -> None:
    """Give the answers to `take`. Raises BuildError unless one has the `last_kind`."""
    kinds = set()
    stray_lines = ["no reason was given"]

    def take_line(line: str) -> None:
        answer: dict[str, Any] = {}
        with suppress(ValueError):
            answer = json.loads(line) if line.startswith('{"kind"') else {}
        if not answer:
            stray_lines[:] = [line]
        elif answer["kind"] == "failed":
            raise BuildError(Trouble(answer["trouble"]), answer["text"])
        else:
            kinds.add(answer["kind"])
            take(answer)

    code = send(shell, request, take_line)
    if last_kind not in kinds:
        raise BuildError(Trouble.NODE, f"its program ended early with exit code {code}: {stray_lines[-1]}")


def survey_workshop(shell: Shell, image: str) -> WorkshopSurvey:
    answers: list[dict[str, Any]] = []
    _send_order(shell, SendBuildOrder(SurveyOrder(image)), "survey", answers.append)
    files = {answer["path"]: answer["digest"] for answer in answers if answer["kind"] == "file"}
    stored = {answer["digest"] for answer in answers if answer["kind"] == "stored"}
    return WorkshopSurvey(answers[-1]["memory_bytes"], answers[-1]["has_built"], files, stored)


def build_on_node(
    shell: Shell, job: BuildJob, survey: WorkshopSurvey, cache: Path, say: Callable[[str], None], show: Callable[[str], None]
) -> BuiltImage:
    """`say` gets the build's output, and `show` the progress of transfers. Raises BuildError or InventoryError."""
    source = job.source
    bases = [_prepare_base(base, job.generation) for base in job.bases]
    names = {base.reference: _name_base(base) for base in bases}
    originals = {
        base.reference: Base(names[base.reference], base.number, _read_configuration(base).get("config") or {})
        for base in job.bases
    }
    translation = translate_dockerfile(source, job.platform, originals)
    missing_bases = [base for base in bases if base.number not in survey.stored]
    blobs = {part.digest: part for base in missing_bases for part in base.parts if part.digest not in survey.stored}
    files = [one for one in source.entries if one.kind is EntryKind.FILE and survey.files.get(one.path) != one.sha256]
    order = BuildOrder(
        image=source.build.image,
        dockerfile=translation.text,
        mount_program=build_standalone_program("picluster.services.builds.system.mount_targets"),
        options=[*_list_podman_options(source.build, translation), *([] if job.uses_cache else ["--no-cache"])],
        bases=[BaseImage(names[base.reference], base.number, base.manifest.decode()) for base in bases],
        entries=[ContextEntry(one.path, one.mode, one.sha256, one.link) for one in source.entries],
        secrets=[(name, len(content)) for name, content in job.secrets.items()],
        blobs=[(digest, blob.size) for digest, blob in blobs.items()],
        files=[(file.path, file.size) for file in files],
        known_layers=list(job.known_layers),
        spare_bytes=job.spare_bytes,
    )

    def read_data() -> Iterator[bytes]:
        yield from job.secrets.values()
        progress = _Progress("sent", show, sum(size for _, size in (*order.blobs, *order.files)))
        for pieces in (*(blob.pieces() for blob in blobs.values()), *(read_content(source, file) for file in files)):
            for piece in pieces:
                progress.add(len(piece))
                yield piece

    cache.mkdir(mode=0o700, parents=True, exist_ok=True)
    with tempfile.TemporaryFile(dir=cache) as scratch:
        output = _Output(translation, say)
        receiver = _ImageReceiver(scratch, cache, output.add, _Progress("received", show))
        try:
            _send_order(shell, SendBuildOrder(order, read_data()), "built", receiver.take)
        except BuildError as error:
            if error.trouble is not Trouble.PODMAN or str(error) or not output.line:
                raise
            raise BuildError(Trouble.PODMAN, f"the step at {source.dockerfile.name}:{output.line} failed:") from None
    return receiver.store_image(job, translation.settings)


def _read_configuration(image: NodeImage) -> dict[str, Any]:
    return dict(json.loads(b"".join(image.parts[0].pieces())))


def _prepare_base(base: NodeImage, generation: str) -> NodeImage:
    """Return the image that Podman builds on, without what the translation sees to.

    An image need not have a history, nor times in it. Without the first, Podman fails to build on it; without the second,
    it finds no cached step. It tells bases apart only by their layers and history, so that gets an entry with the ID.
    """
    settings = _read_configuration(base)
    settings["config"] = {**(settings.get("config") or {}), "Volumes": None, "OnBuild": None}
    history = settings.get("history") or []
    unlisted = len(settings["rootfs"]["diff_ids"] or ()) - sum(not entry.get("empty_layer") for entry in history)
    history = [{**entry, "created": entry.get("created") or EPOCH} for entry in history] + [{"created": EPOCH}] * unlisted
    history.append({"created": EPOCH, "created_by": f"FROM {base.number} {generation}".strip(), "empty_layer": True})
    configuration = Blob(json.dumps({**settings, "history": history}).encode())
    manifest = json.loads(base.manifest)
    manifest["config"] |= {"digest": f"sha256:{configuration.digest}", "size": configuration.size}
    parts = (configuration, *base.parts[1:])
    return replace(base, number=configuration.digest, manifest=json.dumps(manifest).encode(), parts=parts)


def _name_base(base: NodeImage) -> str:
    """Podman would not find an image by the digest of an index that it has never seen."""
    reference = Reference.read(base.reference)
    return f"{reference.tagged_name}-{base.number[:12]}" if reference.digest else reference.tagged_name


class _Output:
    """Shows the steps of a build as their owner has written them."""

    def __init__(self, translation: Translation, say: Callable[[str], None]) -> None:
        self._origins = translation.origins
        self._say = say
        self.line = 0
        """That of the running step in the Dockerfile."""

    def add(self, text: str) -> None:
        if match := STEP.match(text):
            with suppress(IndexError):  # a step's own output may look the same
                instruction = self._origins[int(match["stage"] or 1) - 1][int(match["step"]) - 1]
                self.line = instruction.line
                text = match[0] + instruction.format().partition("\n")[0]
        self._say(text)


class _Progress:
    def __init__(self, verb: str, show: Callable[[str], None], whole_bytes: int = 0) -> None:
        self._verb = verb
        self._show = show
        self._whole = f" of {whole_bytes // MEGABYTE}" if whole_bytes else ""
        self._bytes = 0
        self._told_s = 0.0

    def add(self, size: int) -> None:
        self._told_s = self._told_s or time.monotonic()
        self._bytes += size
        if time.monotonic() > self._told_s + REPORT_S:
            self._told_s = time.monotonic()
            self._show(f"{self._verb} {self._bytes // MEGABYTE}{self._whole} MB")


class _ImageReceiver:
    """Takes the answers to a build: its output, the image's configuration, and then the new layers."""

    def __init__(self, scratch: IO[bytes], cache: Path, say: Callable[[str], None], progress: _Progress) -> None:
        self._scratch = scratch
        self._cache = cache
        self._say = say
        self._progress = progress
        self._arriving = ""
        self._configuration = b""
        self._layers: dict[str, Descriptor] = {}

    def take(self, answer: dict[str, Any]) -> None:
        match answer["kind"]:
            case "output":
                self._say(answer["text"])
            case "data":
                self._progress.add(self._scratch.write(base64.b64decode(answer["data"])))
            case "blob" | "built":
                self._store_blob()
                self._arriving = answer.get("digest", "")

    def _store_blob(self) -> None:
        self._scratch.seek(0)
        if self._configuration:
            self._layers[self._arriving] = store_blob(self._scratch, self._cache, "layer.v1.tar")
        elif self._arriving:
            self._configuration = gzip.decompress(self._scratch.read())
        self._scratch.seek(0)
        self._scratch.truncate()

    def store_image(self, job: BuildJob, settings: Mapping[str, object]) -> BuiltImage:
        """`settings` replace those that Podman has given it."""
        whole = json.loads(self._configuration)
        whole["config"] |= settings
        if labels := dict(job.source.build.labels):
            whole["config"]["Labels"] = (whole["config"].get("Labels") or {}) | labels
        whole.pop("container_config", None)  # its environment has the arguments
        content = json.dumps(whole).encode()
        descriptors = {**job.known_layers, **self._layers}
        layers = [descriptors[digest] for digest in whole["rootfs"]["diff_ids"] or ()]
        configuration = store_blob(io.BytesIO(content), self._cache, "config.v1+json")
        manifest = format_manifest(configuration, layers, job.origin, time.time())
        digest = str(store_blob(io.BytesIO(manifest), self._cache, "manifest.v1+json")["digest"])
        return BuiltImage(digest, str(configuration["digest"]).removeprefix("sha256:"), content, job.origin)
