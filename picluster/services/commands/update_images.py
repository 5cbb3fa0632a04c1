"""`picluster services update`: finds newer tags and newer images behind tags, and notes the chosen ones for `up`."""

from __future__ import annotations

import json
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, suppress
from dataclasses import dataclass, field, replace
from datetime import date
from functools import cache, partial
from pathlib import Path

from picluster.core.console.command import Command
from picluster.core.console.dialogue import confirm, show_activity, show_lines, show_message, show_step
from picluster.core.console.options import DryRunOption, JsonOption, YesOption, option
from picluster.core.model.inventory import Inventory
from picluster.core.model.services import Service
from picluster.core.model.text_encoding import Document
from picluster.core.portable.console import has_keyboard
from picluster.core.system.files import replace_file_without_backup
from picluster.core.texts.amounts import join_with_and
from picluster.core.texts.layout import format_next_steps
from picluster.errors import ImageError, PiclusterError, ProvisionError
from picluster.inventory.apps import apps_of, refuse_inactive_service, services_named
from picluster.inventory.commands.inventory_option import find_inventory, format_up_command
from picluster.inventory.files import read_document, read_file, read_inventory
from picluster.inventory.images.builds import is_built_image
from picluster.inventory.value_reader import quote_value, suggest_option
from picluster.services.builds.pins import BASES, NEWER_BASES, format_bases, parse_bases
from picluster.services.commands.container_images import open_container_images
from picluster.services.commands.service_options import OptionalServiceArgument
from picluster.services.containers.image import Reference
from picluster.services.containers.image_choice import ContainerImages
from picluster.services.containers.image_tags import replace_image_version, retag_compose_files, retag_inventory_section
from picluster.services.containers.image_versions import (
    NewerTags,
    find_newer_tags,
    is_database,
    is_other_major,
    is_risky_step,
    parse_build_date,
    parse_declared_version,
)
from picluster.services.system.image_registry import TAG, ImageRegistry

NEWEST = "newest"
MOST_CURRENT_LINES = 3
DATABASE_WARNING = (
    "A new major version may be unable to read the old data: first dump the data as described in the image's documentation"
)


@dataclass(slots=True)
class ImageUpdates:
    service: Service
    image: str
    before: str = ""
    """The digest to which the tag is pinned; empty if it is not pinned yet, or the inventory names a digest."""
    latest: str = ""
    """The digest that the tag names today; empty if the inventory names a digest."""
    versions: tuple[str, str] = ("", "")
    """The version numbers that the pinned image and today's image declare."""
    newer: NewerTags = field(default_factory=NewerTags)
    problem: str = ""
    """The reason why the registry's tags could not be listed, if any."""
    chosen: str = ""
    """The tag that the owner has chosen; empty if none."""
    bases: dict[str, str] = field(default_factory=dict)
    """For an image that is built: the digests that the tags of its base images have today."""
    newer_bases: tuple[str, ...] = ()

    @property
    def tag(self) -> str:
        return Reference.read(self.image).tag

    @property
    def has_moved(self) -> bool:
        return bool(self.before) and self.before != self.latest

    @property
    def is_up_to_date(self) -> bool:
        return bool(self.latest or self.bases) and not (self.has_moved or self.newer or self.newer_bases or self.problem)

    @property
    def is_held_back(self) -> bool:
        """Whether the tag, such as `latest`, now names a version that may not open the data, and the owner has not chosen
        it."""
        return self.has_moved and self.chosen != self.tag and is_risky_step(self.image, *self.versions)


class UpdateOptions(OptionalServiceArgument, YesOption, DryRunOption, JsonOption):
    to: str | None = option(
        "--to",
        metavar="TAG",
        help="change the image to this tag; `newest` selects the newest tag within each image's major version "
        "(default: ask; without a terminal, keep the current tags)",
    )


def run(options: UpdateOptions) -> int:
    """Run `picluster update`: list newer images and tags, and note the chosen ones for the next `up`.

    Returns 1 if some image could not be looked up. New tags are written to the inventory or the Compose files, and new
    digests are pinned. Nothing changes on the nodes.
    """
    path = find_inventory(options.inventory)
    inventory = read_inventory(path)
    images = open_container_images(path, show_activity)
    services = _select_services(inventory, path, options.service, options.to)
    findings, failures = _look_up_all(services, images)
    current = [finding for finding in findings if finding.is_up_to_date]
    summarized = current if len(current) > MOST_CURRENT_LINES and not options.service else []
    if summarized and not options.json:
        show_lines(f"✓ {len(summarized)} of {len(findings) + len(failures)} containers are up to date")
    asks = options.to is None and has_keyboard() and not (options.yes or options.json or options.dry_run)
    for finding in findings:
        if not options.json and finding not in summarized:
            show_lines(*_describe_finding(finding, asks=asks))
        finding.chosen = _choose_tag(finding, options.to, asks=asks, yes=options.yes, dry_run=options.dry_run)
    digests = {
        finding.image: finding.latest
        for finding in findings
        if finding.before != finding.latest and not finding.is_held_back
    }
    changed_files: dict[Path, None] = {}
    if not options.dry_run:
        for finding in findings:
            if finding.chosen not in ("", finding.tag):
                changed_files |= dict.fromkeys(_write_tag(path, finding, images))
                digests.pop(finding.image, None)
        images.notes |= {one.image + NEWER_BASES: format_bases(one.bases) for one in findings if one.newer_bases}
        images.pin_digests(digests)
    for failure in failures:
        show_message(f"✗ {failure}")
    if options.json:
        checked = [finding for finding in findings if finding.latest or finding.newer or finding.bases]
        print(json.dumps({finding.service.name: _finding_to_json(finding) for finding in checked}, indent=2))
    elif (changed_files or digests or any(finding.newer_bases for finding in findings)) and not options.dry_run:
        show_lines(
            *(f"✓ updated the tag in {file}" for file in changed_files),
            *format_next_steps([f"Nothing has changed on the Pis yet. To install this: {format_up_command(path)}"]),
        )
    return 1 if failures else 0


def _look_up_all(services: Sequence[Service], images: ContainerImages) -> tuple[list[ImageUpdates], list[str]]:
    """Return what the registries have for each service, and a sentence for each that they have failed for. Raises
    ImageError if they have failed for all."""
    findings = []
    failures = []
    by_image: dict[str, ImageUpdates] = {}
    for service, image in ((service, service.container.image) for service in services if service.container):
        try:
            if image not in by_image:
                with show_step(f"looking up {image}"):
                    by_image[image] = _look_up_updates(service, image, images)
            findings.append(replace(by_image[image], service=service))
        except ImageError as error:
            failures.append(f"{service.name} could not be checked: {error}")
    if failures and not findings:
        raise ImageError("\n".join(failures))
    return findings, failures


def _select_services(inventory: Inventory, path: Path, name: str | None, target_tag: str | None) -> Sequence[Service]:
    """Return the services whose images are looked up: those with this name, or all.

    Raises PiclusterError if the named ones have no image, or if `target_tag` is no tag or would apply to several images.
    """
    names = tuple(service.name for service in inventory.services if service.container)
    services = inventory.services if name is None else services_named(inventory, name)
    images = {service.name: service.container.image for service in services if service.container}
    if name is not None and not images:
        refuse_inactive_service(inventory, name)
        fix = suggest_option(name, names) if names else "docs/guides/services.md shows how to write one"
        raise PiclusterError(f"{path} has no service {name} with an image. {fix}")
    if target_tag in (None, NEWEST):
        return services
    if not TAG.fullmatch(target_tag):
        raise PiclusterError(f"--to {quote_value(target_tag)} is not a tag. Use a tag such as 2.14.3, or {NEWEST}")
    exact_matches = [service for service in services if service.name == name]
    if name is None or not (exact_matches or len(set(images.values())) == 1):
        raise PiclusterError(
            f"--to {target_tag} applies to a single image. Choose one of these services: {', '.join(images)}"
        )
    if any(is_built_image(images.get(service.name, "")) for service in exact_matches or services):
        raise PiclusterError(f"{name} is built from its source, and has no tags. Change FROM in its Dockerfile")
    return exact_matches or services


def _look_up_updates(service: Service, image: str, images: ContainerImages) -> ImageUpdates:
    """Ask the registry which image the tag names today, and which newer tags exist. A locally saved image is skipped.

    The first question is left out for an image with a digest, and the second for a tag without a digit. A failure to list
    the tags is not raised, but stored in the result's `problem`.
    """
    finding = ImageUpdates(service, image)
    registry = images.registry
    assert isinstance(registry, ImageRegistry)
    if is_built_image(image):
        used = parse_bases(images.notes.get(image + BASES, ""))
        finding.bases = {base: images.fetch_latest_digest(base) for base in used}
        finding.newer_bases = tuple(base for base in used if used[base] != finding.bases[base])
        return finding
    if registry.is_saved(images.notes.get(image, "")):
        return finding
    if "@" not in image:
        finding.before = images.notes.get(image, "")
        finding.latest = images.fetch_latest_digest(image)
    if finding.has_moved:
        finding.versions = (
            _fetch_image_version(registry, image, finding.before),
            _fetch_image_version(registry, image, finding.latest),
        )
    if any(letter.isdecimal() for letter in finding.tag):
        try:
            finding.newer = find_newer_tags(
                image, registry.fetch_tags(Reference.read(image)), cache(partial(_fetch_build_date, registry, image))
            )
        except ImageError as error:
            finding.problem = str(error)
    return finding


def _fetch_build_date(registry: ImageRegistry, image: str, tag: str) -> date | None:
    """Return the date on which the image with this tag was built, or None if the registry does not tell."""
    with suppress(ImageError, ProvisionError):
        return parse_build_date(registry.fetch_configuration(Reference.read(image), tag))
    return None


def _fetch_image_version(registry: ImageRegistry, image: str, digest: str) -> str:
    """Return the version that the image with this digest declares; empty if it has none, or the registry has deleted it."""
    with suppress(ImageError, ProvisionError):
        return parse_declared_version(image, registry.fetch_configuration(Reference.read(image), digest))
    return ""


def _describe_finding(finding: ImageUpdates, *, asks: bool) -> Iterator[str]:
    """Yield the lines that say whether a service's image is up to date, and which command takes each newer tag."""
    name = finding.service.name
    newer = finding.newer
    (old, new) = finding.versions
    change = f" ({old} → {new})" if old and new and old != new else ""
    prefix = f"{name}: {finding.image.partition('@')[0]}"
    update_command = f"picluster services update {name} --to"
    if finding.newer_bases:
        yield f"{name}: the next picluster up builds it on the new version of {join_with_and(list(finding.newer_bases))}"
    elif finding.bases:
        yield f"{name}: its base images are up to date"
    elif finding.is_held_back:
        advice = (
            DATABASE_WARNING if is_database(finding.image) else "First update to each intermediate major version, by tag"
        )
        yield f"! {prefix} has a new version{change}, which is skipped. {advice}. Then: {update_command} {finding.tag}"
    elif finding.has_moved:
        yield f"{prefix} has a new version{change}"
    elif not newer:
        state = "is up to date" if finding.latest else "is pinned to one version"
        yield f"{prefix} {'is unchanged' if finding.problem else state}"
    if newer.same_major:
        yield f"{prefix} → {newer.same_major}" + ("" if asks else f"     {update_command} {newer.same_major}")
    if newer.next_major:
        advice = DATABASE_WARNING if is_database(finding.image) else "Read that major version's release notes first"
        yield f"{prefix} → {newer.next_major}. {advice}. Then: {update_command} {newer.next_major}"
    if finding.problem:
        yield f"! {name}: cannot check for newer tags because {finding.problem}"


def _choose_tag(finding: ImageUpdates, target_tag: str | None, *, asks: bool, yes: bool, dry_run: bool) -> str:
    """Return the tag to write for the image. An empty string keeps the present tag.

    Only a tag that the owner has typed leads to another major version, and for a database that needs a confirmation.
    """
    name = finding.service.name
    newest = finding.newer.same_major
    if target_tag == NEWEST:
        return newest
    if target_tag is None:
        return newest if newest and asks and confirm(f"Update {name} to {newest}?", yes=yes) else ""
    is_risky = is_database(finding.image) and is_other_major(finding.image, finding.tag, target_tag)
    question = f"{name} is a database. {DATABASE_WARNING}. Update to {target_tag}?"
    return target_tag if not is_risky or dry_run or confirm(question, yes=yes) else ""


def _write_tag(path: Path, finding: ImageUpdates, images: ContainerImages) -> list[Path]:
    """Write the chosen tag into the inventory at `path` or the app's Compose files, pin its digest, and return the changed
    files. No backup is kept. Nothing is done if the service has that image already.

    Raises PiclusterError, and the files are then as before.
    """
    name = finding.service.name
    images_before = _images_by_service(read_inventory(path))
    digest = images.fetch_latest_digest(replace_image_version(finding.image, finding.chosen))
    version = f"{finding.chosen}@{digest}" if "@" in finding.image else finding.chosen
    new_image = replace_image_version(finding.image, version)
    if images_before[name] == new_image:  # together with another container of its app
        return []
    documents, texts = _plan_tag_edits(path, finding, version)
    with ExitStack() as undo:
        for file, text in texts.items():
            undo.callback(replace_file_without_backup, file, file.read_bytes())
            replace_file_without_backup(file, documents[file].encode(text))
        images_after = _images_by_service(read_inventory(path))
        if images_after[name] != new_image:
            raise PiclusterError(f"the line with the tag of {name} was not found. Change it to {new_image} manually")
        changed = {image for service, image in images_after.items() if image != images_before[service] and "@" not in image}
        digests = {image: images.fetch_latest_digest(image) for image in changed}
        undo.pop_all()
    images.pin_digests(digests)
    return list(texts)


def _plan_tag_edits(path: Path, finding: ImageUpdates, version: str) -> tuple[dict[Path, Document], dict[Path, str]]:
    """Work out the edits that give the image this version, without writing them.

    Returns two mappings by path: the files as they are, and the new texts of those that change.
    """
    document = read_document(path)
    service = finding.service
    app = apps_of(read_inventory(path)).get(service.app)
    section = ("apps", app.name) if app else ("services", service.name)
    if (text := retag_inventory_section(document.text, section, finding.image, version)) != document.text:
        return {path: document}, {path: text}
    documents = {Path(file): read_file(Path(file), "Make it readable") for file in (app.sources if app else ())}
    texts = retag_compose_files({str(file): source.text for file, source in documents.items()}, finding.image, version)
    return documents, {Path(file): text for file, text in texts.items()}


def _images_by_service(inventory: Inventory) -> dict[str, str]:
    return {service.name: service.container.image for service in inventory.services if service.container}


def _finding_to_json(finding: ImageUpdates) -> dict[str, object]:
    """Return one service's digests and tags as its JSON object in `picluster update --json`."""
    return {
        "before": finding.before or None,
        "latest": finding.latest or None,
        "tag": finding.tag,
        "newer_tag": finding.newer.same_major or None,
        "next_major": finding.newer.next_major or None,
        "held_back": finding.is_held_back,
        "chosen": finding.chosen or None,
        **({"newer_bases": finding.newer_bases} if finding.bases else {}),
    }


COMMAND = Command(UpdateOptions, run, only_looks=True)
