"""Which tags of an image are newer than the one in use.

Only tags of the same shape count: after `16.4-alpine` comes `16.6-alpine`, not `16.6`, `16-alpine` or `17rc1-alpine`.
"""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Iterable
from contextlib import suppress
from dataclasses import dataclass

from picluster.core.model.inventory import Inventory
from picluster.errors import ImageError
from picluster.inventory.survival import DATABASES, program_of
from picluster.services.containers.image import Reference

NUMBER = re.compile(r"[0-9]+")
FIRST_YEAR = 2000
TWO_NUMBERS = ("mariadb", "mysql", "mongo")
"""Their data changes its format with the second number too."""
LABEL = "org.opencontainers.image.version"


@dataclass(frozen=True, slots=True)
class NewerTags:
    """The newest of each kind; empty if there is none."""

    same_major: str = ""
    next_major: str = ""
    """Of the next one only, since many programs cannot skip one."""

    def __bool__(self) -> bool:
        return bool(self.same_major or self.next_major)


def is_database(image: str) -> bool:
    return program_of(image).startswith((*DATABASES, "pgvecto"))


def newer_tags(image: str, tags: Iterable[str]) -> NewerTags:
    own = Reference.read(image).tag
    numbers = _numbers(own)
    if not numbers:
        return NewerTags()
    alike = (tag for tag in tags if NUMBER.sub("0", tag) == NUMBER.sub("0", own) and _numbers(tag) > numbers)
    # Some makers also tag by date or by the number of the build.
    newer = sorted((tag for tag in alike if _numbers(tag)[0] <= 2 * numbers[0] + 20), key=_numbers)
    newest = {_major(image, tag): tag for tag in newer}
    same = newest.pop(_major(image, own), "")
    return NewerTags(
        same, newest[min(later)] if (later := [major for major in newest if major > _major(image, own)]) else ""
    )


def is_other_major(image: str, old: str, new: str) -> bool:
    """Of two tags or versions. It is assumed if one has no number."""
    return not (_numbers(old) and _numbers(new)) or _major(image, old) != _major(image, new)


def _numbers(tag: str) -> tuple[int, ...]:
    return tuple(map(int, NUMBER.findall(tag)))


def _major(image: str, tag: str) -> tuple[int, ...]:
    """A year is none."""
    numbers, program = _numbers(tag), program_of(image)
    if is_database(image) and (of_postgres := re.search(r"pg([0-9]+)", tag)):
        return (int(of_postgres[1]),)
    if numbers[0] >= FIRST_YEAR:
        return ()
    has_two = program.startswith(TWO_NUMBERS) or (program == "postgres" and numbers[0] < 10)
    return numbers[:2] if has_two and re.match(r"[0-9]+\.[0-9]", tag) else numbers[:1]


def version_in(image: str, configuration: bytes) -> str:
    """What an image says of itself; empty: nothing. Docker's official ones have a variable, since labels are often those of
    the system below."""
    with suppress(ValueError, LookupError, TypeError, AttributeError):
        settings = json.loads(configuration)["config"]
        variables = dict(line.partition("=")[::2] for line in settings.get("Env") or ())
        named = variables.get("PG_VERSION") or variables.get(f"{program_of(image).upper()}_VERSION")
        version = str(named or settings["Labels"][LABEL]).rpartition(":")[2]
        return version[:40] if version.isprintable() else ""
    return ""


def waiting_versions(inventory: Inventory, tags_of: Callable[[Reference], Iterable[str]]) -> list[str] | None:
    """A phrase for each service with newer tags; None if no registry has answered."""
    found: dict[str, NewerTags] = {}
    names = {service.container.image: service.name for service in reversed(inventory.services) if service.container}
    numbered = [image for image in reversed(names) if _numbers(Reference.read(image).tag)]
    for image in numbered:
        with suppress(ImageError):  # as for private images: nodes have no logins
            found[image] = newer_tags(image, tags_of(Reference.read(image)))
    if numbered and not found:
        return None
    return [
        f"{names[image]} {Reference.read(image).tag} → {newer.same_major or f'{newer.next_major} (major)'}"
        for image, newer in found.items()
        if newer
    ]
