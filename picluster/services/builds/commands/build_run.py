"""Builds the outdated images, each on one node, and pins them."""

from __future__ import annotations

import json
import math
import re
import time
from collections import deque
from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import partial
from typing import TypeVar

from picluster.core.console.dialogue import show_message, show_progress
from picluster.core.console.log_lines import clean_log_line
from picluster.core.measures import MEGABYTE
from picluster.core.texts.amounts import join_with_and
from picluster.errors import ImageError, PiclusterError
from picluster.provision.commands.ssh_session import Session, identify_controller
from picluster.provision.facts import FactsQuery
from picluster.provision.node_context import NodeImage
from picluster.provision.nodes.node_client import LabelledStep, apply_steps, ask_facts
from picluster.provision.nodes.pool import Outcome
from picluster.provision.nodes.progress import Progress, ProgressKind
from picluster.provision.nodes.shell import Shell
from picluster.provision.remote.steps.apt import InstallPackages
from picluster.provision.remote.steps.files import MakeDirectory
from picluster.provision.steps import Step
from picluster.services.build_source.system.context import read_secrets
from picluster.services.builds.commands.review import Cause, OutdatedImage, require_features
from picluster.services.builds.pins import Descriptor, map_layers, read_origin, read_wanted_bases, record_origin
from picluster.services.builds.protocol import WORKSHOP, BuildError, Trouble
from picluster.services.builds.system.node_build import BuildJob, BuiltImage, WorkshopSurvey, build_on_node, survey_workshop
from picluster.services.containers.image_choice import ContainerImages
from picluster.services.containers.image_facts import add_image_facts
from picluster.services.containers.install import PACKAGES
from picluster.services.system.image_registry import layer_directory
from picluster.volumes.install.volume_space import spare_bytes

Value = TypeVar("Value")
LAST_LINES = 30
SURVEY_S = 300.0
TERMINAL_CODE = re.compile(r"\x1b\[[0-9;?]*[A-Za-z]")
READS_CONTEXT = re.compile(r"\s*(COPY|ADD)\s", re.IGNORECASE)


class BuildRun:
    def __init__(self, session: Session, images: ContainerImages, *, is_quiet: bool, is_verbose: bool = False) -> None:
        """A build's output stays on the screen only if it fails, or if the run `is_verbose`."""
        self._is_verbose = is_verbose
        self._session = session
        self._images = images
        self._is_quiet = is_quiet
        self._last_lines: deque[str] = deque(maxlen=LAST_LINES)

    def build_and_pin(self, outdated_images: Sequence[OutdatedImage]) -> None:
        """Raises PiclusterError if a build fails. No image is pinned then."""
        secrets = [read_secrets(outdated.source.build) for outdated in outdated_images]
        results = [self._build(*pair) for pair in zip(outdated_images, secrets, strict=True)]
        images = self._images
        digests = {}
        for outdated, built in zip(outdated_images, results, strict=True):
            reference = outdated.source.build.image
            images.notes = add_image_facts(
                record_origin(images.notes, reference, built.origin), reference, built.configuration
            )
            if not (outdated.present and outdated.present.number == built.number):
                digests[reference] = built.digest
        if results:
            images.pin_digests(digests)

    def build_what_is_possible(self, outdated_images: Sequence[OutdatedImage]) -> None:
        """A failure is only shown: one app must not hold up the recovery of the others."""
        for outdated in outdated_images:
            try:
                self.build_and_pin([outdated])
            except PiclusterError as error:
                show_message(f"✗ {error}")

    def _build(self, outdated: OutdatedImage, secrets: Mapping[str, bytes]) -> BuiltImage:
        name = join_with_and(list(outdated.source.build.services))
        bases = list(self._fetch_bases(outdated))
        node, survey = self._choose_builder(outdated, name)
        job = BuildJob(
            outdated.source,
            outdated.platform,
            bases,
            secrets,
            self._list_known_layers([*bases, *filter(None, [outdated.present])]),
            spare_bytes=2 * spare_bytes(outdated.candidates[node]),  # the node still has to load the result
            uses_cache=outdated.cause is not Cause.FORCED,
            generation=_choose_generation(outdated),
        )
        self._session.watcher.handle_progress(Progress(node, ProgressKind.STAGE, f"building {name}"))
        show_output = partial(self._show_output, node, name)
        self._last_lines.clear()
        began_s = time.monotonic()
        outcome = self._run(
            [node],
            lambda shell: build_on_node(shell, job, survey, layer_directory(), show_output, self._show_progress),
        )[node]
        if not isinstance(outcome.value, BuiltImage):
            reason = _explain_failure(outcome)
            lines = (f"    {line}" for line in self._last_lines)
            raise PiclusterError("\n".join((f"{node} could not build {name}, so nothing has changed: {reason}", *lines)))
        is_same = outdated.present is not None and outdated.present.number == outcome.value.number
        self._session.watcher.handle_progress(Progress(node, ProgressKind.ENDED, ""))
        if is_same or self._is_verbose:
            self._say(f"✓ built {name} in {time.monotonic() - began_s:.0f} s{'; its image is unchanged' if is_same else ''}")
        return outcome.value

    def _fetch_bases(self, outdated: OutdatedImage) -> Iterator[NodeImage]:
        source = outdated.source
        pins = read_wanted_bases(self._images.notes, source.build.image)
        for base in source.dockerfile.list_base_images(outdated.platform):
            place = f"{source.dockerfile.name}:{base.line}"
            try:
                image = self._images.fetch_base_image(base.reference, pins, next(iter(outdated.candidates.values())))
            except ImageError as error:
                advice = (
                    f". For its newest version, run: picluster update {source.build.app}" if base.reference in pins else ""
                )
                raise PiclusterError(f"{place}: {base.reference} is not available: {error}{advice}") from error
            triggers = (json.loads(b"".join(image.parts[0].pieces())).get("config") or {}).get("OnBuild") or ()
            if not source.is_whole_context and any(map(READS_CONTEXT.match, triggers)):
                raise PiclusterError(
                    f"{place}: {base.reference} copies files with ONBUILD. To send it the whole context, "
                    "add this line: RUN --mount=target=/context true"
                )
            yield image

    def _list_known_layers(self, images: Sequence[NodeImage]) -> dict[str, Descriptor]:
        """Return the layers of these images that are in this machine's cache. They need not come back from the node."""
        pairs = (pair for image in images for pair in map_layers(image.manifest, b"".join(image.parts[0].pieces())).items())
        has = self._images.registry.has
        return {content: layer for content, layer in pairs if has(str(layer["digest"]).removeprefix("sha256:"))}

    def _choose_builder(self, outdated: OutdatedImage, name: str) -> tuple[str, WorkshopSurvey]:
        """Return the first node of `rank_builders` whose Podman can build the Dockerfile, after preparing it."""
        image = outdated.source.build.image
        outcomes = self._run(list(outdated.candidates), lambda shell: survey_workshop(shell, image), SURVEY_S)
        surveys = {node: one.value for node, one in outcomes.items() if isinstance(one.value, WorkshopSurvey)}
        if not surveys:
            reasons = "; ".join(f"{node}: {_explain_failure(outcome)}" for node, outcome in outcomes.items())
            raise PiclusterError(f"no Pi can build {name}, so nothing has changed. {reasons}")
        versions = []
        for node in rank_builders(surveys):
            version = outdated.candidates[node].packages.get("podman") or self._install_podman(node)
            versions.append(version)
            if not outdated.source.dockerfile.list_missing_features(version):
                break
        require_features(outdated.source, outdated.platform, versions)
        if not surveys[node].has_built:  # the step records the folder for `picluster reset`
            self._apply(node, MakeDirectory(WORKSHOP, 0o700), "the build cache")
        return node, surveys[node]

    def _install_podman(self, node: str) -> str:
        """Return its version."""
        self._show_progress(f"installing Podman on {node}")
        return self._apply(node, InstallPackages(PACKAGES), "Podman")

    def _apply(self, node: str, step: Step, label: str) -> str:
        """Apply the step, and return the version of the node's Podman."""

        def apply(shell: Shell) -> str:
            apply_steps(shell, node, [LabelledStep(step, label)], (), identify_controller(), lambda _progress: None)
            return ask_facts(shell, FactsQuery(packages=("podman",))).packages.get("podman", "none")

        outcome = self._run([node], apply)[node]
        if not isinstance(outcome.value, str):
            raise PiclusterError(f"{node} cannot be prepared for the build: {outcome.failure}")
        return outcome.value

    def _run(
        self, names: Sequence[str], work: Callable[[Shell], Value], most_s: float = math.inf
    ) -> dict[str, Outcome[Value | BuildError]]:
        def task(_node: object, shell: Shell) -> Value | BuildError:
            try:
                return work(shell)
            except BuildError as error:
                return error

        nodes = [node for node in self._session.inventory.nodes if node.name in names]
        outcomes = self._session.pool.run_on_each(nodes, task, most_s, quietly=True)
        self._session.watcher.clear_display()
        return outcomes

    def _show_output(self, node: str, name: str, text: str) -> None:
        if line := TERMINAL_CODE.sub("", text).rpartition("\r")[2]:
            self._last_lines.append(line)
            if self._is_verbose:
                self._session.pool.prompts.emit(Progress(node, ProgressKind.NOTE, f"    {line}"))
            else:
                self._session.pool.prompts.emit(
                    Progress(node, ProgressKind.STEP, f"building {name}: {clean_log_line(line)}")
                )

    def _say(self, text: str) -> None:
        if not self._is_quiet:
            show_message(text)

    def _show_progress(self, text: str) -> None:
        if not self._is_quiet:
            show_progress(text)


def _choose_generation(outdated: OutdatedImage) -> str:
    """Of two cached steps with one key, Podman takes the older. The next edit would undo a build without the cache."""
    if outdated.cause is Cause.FORCED:
        return str(time.time_ns())
    return read_origin(outdated.present.manifest).generation if outdated.present else ""


def rank_builders(surveys: Mapping[str, WorkshopSurvey]) -> list[str]:
    """The node with the most available memory comes first. A warm cache is worth half of that."""
    return sorted(surveys, key=lambda name: -surveys[name].memory_bytes * (2 if surveys[name].has_built else 1))


def _explain_failure(outcome: Outcome[Value]) -> str:
    error = outcome.value
    if not isinstance(error, BuildError):
        return str(outcome.failure)
    match error.trouble:
        case Trouble.BUSY:
            return "another build is running there. Try again when it has ended"
        case Trouble.MEMORY:
            return (
                f"it needs more than the {int(str(error)) // MEGABYTE} MB of memory that the apps there leave free. "
                "Move apps to another Pi with picluster move, or let the build run fewer jobs at once"
            )
        case Trouble.ROOM:
            return "it would have filled the card. The build cache was emptied. See what uses the space: picluster doctor"
        case Trouble.PODMAN:
            return str(error) or "Podman failed. The last lines:"
        case Trouble.NODE:
            return str(error)
