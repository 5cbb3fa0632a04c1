"""Which tags of an image are newer than the one in use.

Only tags of the same shape count: after `16.4-alpine` comes `16.6-alpine`, not `16.6`, `16-alpine` or `17rc1-alpine`.
"""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Iterable
from contextlib import suppress
from datetime import date
from itertools import islice

from picluster.core.frozen import frozen_dataclass
from picluster.core.model.inventory import Inventory
from picluster.errors import ImageError
from picluster.inventory.images.known_images import ImageRole, find_related_image, program_of
from picluster.services.containers.image import Reference

NUMBER = re.compile(r"[0-9]+")
VERSION = re.compile(r"[0-9]+(?:\.[0-9]+)*")
FIRST_YEAR = 2000
EXTENSION = re.compile(r"(?:vectorchord|pgvectors)([0-9]+)\.([0-9]+)")
"""Matches the versions of extensions in the tags of Immich's database. Immich accepts only some of them."""
OLDER_DAYS = 365
"""Makers rebuild old versions too, so only an image that is this much older than the one in use is no newer version."""
LABEL = "org.opencontainers.image.version"


@frozen_dataclass
class NewerTags:
    """The newest tags that an image could move to. A field is empty if there is no such tag."""

    same_major: str = ""
    next_major: str = ""
    """The newest tag of the next major version, and of no later one, since many programs cannot skip one."""

    def __bool__(self) -> bool:
        """Tell whether there is any newer tag."""
        return bool(self.same_major or self.next_major)


def is_database(image: str) -> bool:
    return find_related_image(image).role is ImageRole.DATABASE


def find_newer_tags(image: str, tags: Iterable[str], built: Callable[[str], date | None] = lambda _tag: None) -> NewerTags:
    """Choose from `tags` the newest tag of the image's own major version, and the newest of the next major version.

    Only tags count that differ from the present one just by higher numbers, so a tag such as `latest` has none. `built`
    tells when the image with a tag was made; a major version that is over a year older than the image in use is skipped.
    """
    current_tag = Reference.read(image).tag
    numbers = _extract_numbers(current_tag)
    if not numbers:
        return NewerTags()
    similar_tags = (tag for tag in tags if _has_same_shape(image, tag) and _extract_numbers(tag) > numbers)
    # Some makers also tag by date or by the number of the build.
    newer = sorted((tag for tag in similar_tags if _extract_numbers(tag)[0] <= 2 * numbers[0] + 20), key=_extract_numbers)
    newest_by_major = {_extract_major_version(image, tag): tag for tag in newer}
    same_major = newest_by_major.pop(_extract_major_version(image, current_tag), "")
    later_majors = (
        newest_by_major[major] for major in sorted(newest_by_major) if major > _extract_major_version(image, current_tag)
    )

    def is_older(tag: str) -> bool:
        """Tell whether the image with this tag was built more than a year before the image in use."""
        tag_date = built(tag)
        current_date = built(current_tag)
        return bool(tag_date and current_date and (current_date - tag_date).days > OLDER_DAYS)

    return NewerTags(same_major, next((tag for tag in islice(later_majors, 5) if not is_older(tag)), ""))


def _has_same_shape(image: str, tag: str) -> bool:
    """Tell whether `tag` differs from the image's own only by its numbers. Where makers have begun to count with one part
    fewer, as from 10.11.11 to 12.1, the later tags have one number fewer."""
    current_tag = Reference.read(image).tag
    if VERSION.sub("0", tag) != VERSION.sub("0", current_tag):
        return False
    numbers = _extract_numbers(tag)
    current_numbers = _extract_numbers(current_tag)
    if 0 < current_numbers[0] < find_related_image(image).two_part_majors_below <= numbers[0] and "." in current_tag:
        return len(numbers) == len(current_numbers) - 1
    return NUMBER.sub("0", tag) == NUMBER.sub("0", current_tag)


def is_risky_step(image: str, old: str, new: str) -> bool:
    """Tell whether it is unsafe to follow the image's tag automatically from version `old` to `new`.

    That is so if a database changes its major version, or a program may skip a major version although its makers forbid it.
    """
    current_tag = Reference.read(image).tag
    have_numbers = _extract_numbers(old) and _extract_numbers(new)
    if is_database(image):
        tag_pins_major = bool(_extract_numbers(current_tag)) and not (
            have_numbers and len(_extract_major_version(image, current_tag)) < len(_extract_major_version(image, old))
        )
        return not tag_pins_major and is_other_major(image, old, new)
    known = find_related_image(image)
    if not (have_numbers and known.one_major_at_a_time):
        return False
    return (
        is_other_major(image, old, new)
        if _extract_numbers(old)[0] < known.two_part_majors_below
        else _extract_numbers(new)[0] > _extract_numbers(old)[0] + 1
    )


def parse_build_date(configuration: bytes) -> date | None:
    """Return the build date in an image's JSON configuration, or None if it is unknown. Reproducible builds say 1970."""
    with suppress(ValueError, LookupError, TypeError):
        created = date.fromisoformat(json.loads(configuration)["created"][:10])
        return created if created.year >= FIRST_YEAR else None
    return None


def is_other_major(image: str, old: str, new: str) -> bool:
    """Tell whether two tags or versions of the image differ in their major version. That is assumed if one has no
    number."""
    return not (_extract_numbers(old) and _extract_numbers(new)) or _extract_major_version(
        image, old
    ) != _extract_major_version(image, new)


def _extract_numbers(tag: str) -> tuple[int, ...]:
    """Return all numbers in a tag, such as (16, 4) for `16.4-alpine`."""
    return tuple(map(int, NUMBER.findall(tag)))


def _extract_major_version(image: str, tag: str) -> tuple[int, ...]:
    """Return the numbers in a tag that make up this image's major version. A year counts as none, and gives ()."""
    numbers = _extract_numbers(tag)
    known = find_related_image(image)
    has_two_parts = numbers[0] < known.two_part_majors_below
    if is_database(image) and (postgres_match := re.search(r"pg([0-9]+)", tag)):
        return (int(postgres_match[1]),)
    if extensions := EXTENSION.findall(tag):
        return numbers[0], *(int(number) for pair in extensions for number in pair)
    if (last_for_pi_4 := tuple(known.last_for_a_pi_4)) and numbers[:2] == last_for_pi_4[:2] and numbers > last_for_pi_4:
        return numbers[0], numbers[1], 1
    if numbers[0] >= FIRST_YEAR and not has_two_parts:
        return ()
    return numbers[:2] if has_two_parts and re.match(r"v?[0-9]+\.[0-9]", tag) else numbers[:1]


def parse_declared_version(image: str, configuration: bytes) -> str:
    """Return the version that an image declares in its JSON configuration, or an empty string if it declares none.

    A variable, as in Docker's official images, comes before the label, since labels are often those of the base system.
    """
    with suppress(ValueError, LookupError, TypeError, AttributeError):
        settings = json.loads(configuration)["config"]
        variables = dict(line.partition("=")[::2] for line in settings.get("Env") or ())
        from_variable = variables.get("PG_VERSION") or variables.get(f"{program_of(image).upper()}_VERSION")
        version = str(from_variable or settings["Labels"][LABEL]).rpartition(":")[2]
        return version[:40] if version.isprintable() else ""
    return ""


def describe_available_updates(
    inventory: Inventory,
    tags_of: Callable[[Reference], Iterable[str]],
    digest_of: Callable[[Reference], str],
    installed_digest: Callable[[str], str],
) -> list[str] | None:
    """Return a phrase for each image in use that has newer tags, or a new version behind its present tag.

    The latter is checked only for containers with `like_docker`; `installed_digest` takes the name of a unit. Local images
    and those whose lookup fails are left out. The result is None if all lookups have failed. `tags_of` fetches the tags of
    an image's repository, and `digest_of` the digest that its tag has now.
    """
    apps_by_image = {
        service.container.image: service.app_name for service in reversed(inventory.services) if service.container
    }
    units_by_image = {
        service.container.image: service.unit
        for service in inventory.services
        if service.container and service.container.like_docker
    }
    images = [image for image in reversed(apps_by_image) if not image.startswith("localhost/")]
    phrases = list[str]()
    for image in images:
        reference = Reference.read(image)
        with suppress(ImageError):  # as for private images: nodes have no logins
            newer = find_newer_tags(image, tags_of(reference) if _extract_numbers(reference.tag) else ())
            news = f"→ {newer.same_major or f'{newer.next_major} (major)'}" if newer else ""
            installed = installed_digest(units_by_image[image]) if image in units_by_image else ""
            if installed and not (news or reference.digest) and digest_of(reference) not in ("", installed):
                news = "has a new image"
            phrases.append(news and f"{apps_by_image[image]} {reference.tag} {news}")
    return [*filter(None, phrases)] if phrases or not images else None
