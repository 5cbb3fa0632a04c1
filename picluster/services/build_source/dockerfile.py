"""What a Dockerfile needs for its target: stages, base images, files of the context, and features of Podman.

Which releases of Podman lack a feature is known from the changelog of Buildah, which Podman contains.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator
from contextlib import contextmanager

from picluster.core.frozen import frozen_dataclass, replace
from picluster.errors import InventoryError, Mistake
from picluster.inventory.value_reader import quote_value, suggest_option
from picluster.services.build_source.ignore_rules import WILDCARD
from picluster.services.build_source.instructions import WORD, Instruction, expand_word, split_flags, split_instructions
from picluster.services.containers.inventory import IMAGE, expand_image_reference

GIT_SOURCE = re.compile(r"git@|(?:git|ssh)://|https?://\S+\.git(?:#\S*)?$")


@frozen_dataclass
class Feature:
    name: str
    since: tuple[int, int] | None
    """The first release of Podman that has it, if there is one."""
    is_used: Callable[[Instruction], object]
    fix: str


def _has_flag(name: str) -> Callable[[Instruction], object]:
    return lambda instruction: instruction.read_flags(name)


def _is_writable(mount: dict[str, str]) -> bool:
    return any(mount.get(key) in ("", "true") for key in ("rw", "readwrite")) or "false" in map(
        mount.get, ("ro", "readonly")
    )


def _excludes_unlike_docker(instruction: Instruction) -> bool:
    """Other uses are translated."""
    patterns = instruction.read_flags("exclude")
    has_wildcard = any(map(WILDCARD.search, instruction.list_words()[:-1]))
    return any(has_wildcard or pattern.startswith("!") for pattern in patterns)


FEATURES = (
    Feature("here-documents", (4, 8), lambda one: one.here_documents, "Join commands with &&, or COPY a file"),
    Feature("RUN --network", (4, 5), _has_flag("network"), "Delete it, or set network under build"),
    Feature(
        "writable bind mounts",
        (5, 4),  # before that, the writes stay, and later steps see them
        lambda one: any(mount["type"] == "bind" and _is_writable(mount) for mount in one.list_mounts()),
        "Delete rw, or COPY these files",
    ),
    Feature("RUN --security", None, _has_flag("security"), "Delete it"),
    Feature("RUN --device", None, _has_flag("device"), "Delete it"),
    Feature("HEALTHCHECK --start-interval", (5, 2), _has_flag("start-interval"), "Delete it"),
    Feature("--exclude", (5, 3), _has_flag("exclude"), "List these files in .dockerignore"),
    Feature(
        "--exclude with ! or with a pattern as the source",
        None,
        _excludes_unlike_docker,
        "Name a folder as the source, or list these files in .dockerignore",
    ),
    Feature("COPY --parents", (5, 5), _has_flag("parents"), "Use one COPY for each folder"),
    Feature("ADD --checksum", (4, 8), _has_flag("checksum"), "Check the file with RUN and sha256sum"),
    Feature("ADD --keep-git-dir", None, _has_flag("keep-git-dir"), "Use RUN git clone"),
    Feature("ADD --unpack", None, _has_flag("unpack"), "Unpack the file with RUN"),
    Feature(
        "ADD from Git",
        None,  # Podman needs git, which Raspberry Pi OS Lite lacks, and copies the Pi's own files if the clone fails
        lambda one: one.keyword == "ADD" and any(map(GIT_SOURCE.match, one.list_words())),
        "Use RUN git clone",
    ),
    Feature(
        "--chmod with letters",
        None,
        lambda one: any(re.match(r"[ugoa]*[-+=]", mode) for mode in one.read_flags("chmod")),
        "Use a number, such as --chmod=755",
    ),
    Feature(
        "secrets with env=",
        (6, 0),
        lambda one: any(mount["type"] == "secret" and "env" in mount for mount in one.list_mounts()),
        "Delete env=, and use NAME=$(cat /run/secrets/ID) in the command",
    ),
)


def _list_lacking_features(podman_version: str) -> list[Feature]:
    """A version that cannot be read lacks them all."""
    release = tuple(map(int, re.findall(r"\d+", podman_version)[:2]))
    return [feature for feature in FEATURES if feature.since is None or release < feature.since]


PLATFORMS = ("linux/arm64", "linux/arm/v7", "linux/arm/v6", "linux/amd64")
"""What is asked without a platform is answered for all of these together."""
SCRATCH = "scratch"
REMOTE_SOURCE = re.compile(r"[a-z]+://|git@")
NEEDLESS_FLAG = re.compile(r"--link(?:=\w+)?|--network=default|--security=sandbox")
"""Flags that change only the caching, or name the default."""


@frozen_dataclass
class BaseImage:
    reference: str
    """With its registry, as in `docker.io/library/python:3.13`."""
    line: int


@frozen_dataclass
class Stage:
    name: str
    """In lower case; empty if it has none."""
    instructions: tuple[Instruction, ...]
    """The first is its `FROM`."""


@frozen_dataclass
class Dockerfile:
    """A Dockerfile with the arguments and the target of one build."""

    name: str
    """What messages call it."""
    text: str
    preamble: tuple[Instruction, ...]
    """The instructions `ARG` before the first stage."""
    stages: tuple[Stage, ...]
    target: int
    arguments: tuple[tuple[str, str], ...]

    def __repr__(self) -> str:
        return f"Dockerfile({self.name!r})"

    def list_base_images(self, platform: str) -> tuple[BaseImage, ...]:
        """Return the images that the target needs on a platform such as `linux/arm64`, each with its first line.

        Raises InventoryError for an invalid name, or a stage for another processor.
        """
        resolver = Resolver(self, platform)
        images: dict[str, BaseImage] = {}
        for number in resolver.list_needed_stages():
            resolver.check_platform(self.stages[number].instructions[0])
            for instruction, source in resolver.list_sources(number):
                if isinstance(source, int) or source == SCRATCH:
                    continue
                if not IMAGE.fullmatch(source):
                    fix = "Correct it, and give each variable a value with ARG before the first FROM, or under args"
                    raise _make_error(self.name, instruction.line, f"{quote_value(source)} is no image or stage", fix)
                reference = expand_image_reference(source)
                images.setdefault(reference, BaseImage(reference, instruction.line))
        return tuple(images.values())

    def list_missing_features(self, podman_version: str) -> tuple[Mistake, ...]:
        """Return each use of a feature that this release of Podman lacks, in the stages that the target needs."""
        features = _list_lacking_features(podman_version)
        return tuple(
            Mistake(self.name, instruction.line, "", f"Podman {podman_version} does not support {feature.name}", feature.fix)
            for instruction in map(drop_needless_flags, self._list_needed_instructions())
            for feature in features
            if feature.is_used(instruction)
        )

    def list_context_paths(self) -> tuple[str, ...] | None:
        """Return the patterns of what the target reads from the context, or None if a variable or a base image decides."""
        paths: list[str] = []
        for written in self._list_needed_instructions():
            if written.keyword == "FROM" and "onbuild" in written.rest:
                return None
            is_trigger = written.keyword == "ONBUILD" and written.rest
            instruction = Instruction(*split_flags(written.rest), written.line, ()) if is_trigger else written
            paths += list_read_paths(instruction)
        return None if any(map(needs_expansion, paths)) else tuple(dict.fromkeys(paths))

    @contextmanager
    def blame(self, instruction: Instruction) -> Iterator[None]:
        """Turn a ValueError into an InventoryError with the instruction's line."""
        try:
            yield
        except ValueError as error:
            raise _make_error(
                self.name, instruction.line, str(error), "Correct this line, or the args of the build"
            ) from None

    def _list_needed_instructions(self) -> list[Instruction]:
        numbers = {number for platform in PLATFORMS for number in Resolver(self, platform).list_needed_stages()}
        return [instruction for number in sorted(numbers) for instruction in self.stages[number].instructions]


class Resolver:
    """Finds out what the names in `FROM`, `--from` and `--mount` mean on one platform."""

    def __init__(self, file: Dockerfile, platform: str) -> None:
        self._file = file
        system, self._architecture, variant = (*platform.split("/"), "")[:3]
        facts = {"PLATFORM": platform, "OS": system, "ARCH": self._architecture, "VARIANT": variant}
        arguments = dict(file.arguments)
        names = ((f"{side}{name}", value) for side in ("BUILD", "TARGET") for name, value in facts.items())
        self.variables = {name: arguments.get(name, value) for name, value in names}
        """The arguments before the first stage, and those that BuildKit defines."""
        for instruction in file.preamble:
            for name, equals, default in (word.partition("=") for word in WORD.findall(instruction.rest)):
                if name in arguments:
                    self.variables[name] = arguments[name]
                elif equals:
                    with file.blame(instruction):
                        self.variables[name] = expand_word(default, self.variables)

    def resolve(self, word: str, stage: int) -> int | str:
        """Return the number of the stage before `stage` that the word names, or else the image's name."""
        name = expand_word(word, self.variables)
        earlier = enumerate(self._file.stages[:stage])
        return next((number for number, other in earlier if name and name.lower() in (other.name, str(number))), name)

    def list_sources(self, stage: int) -> Iterator[tuple[Instruction, int | str]]:
        for instruction in self._file.stages[stage].instructions:
            words = [read_base(instruction)] if instruction.keyword == "FROM" else instruction.read_flags("from")
            words += [mount["from"] for mount in instruction.list_mounts() if "from" in mount]
            with self._file.blame(instruction):
                sources = [self.resolve(word, stage) for word in words]
            yield from ((instruction, source) for source in sources)

    def list_needed_stages(self) -> list[int]:
        needed = {self._file.target}
        for number in range(self._file.target, -1, -1):
            if number in needed:
                needed.update(source for _, source in self.list_sources(number) if isinstance(source, int))
        return sorted(needed)

    def check_platform(self, instruction: Instruction) -> None:
        for written in instruction.read_flags("platform"):
            with self._file.blame(instruction):
                platform = expand_word(written, self.variables).replace("aarch64", "arm64").replace("x86_64", "amd64")
            if platform not in ("", "linux") and self._architecture not in platform.split("/"):
                problem = f"this stage is for {platform}, but the Pis need {self._architecture}"
                raise _make_error(self._file.name, instruction.line, problem, "Delete --platform")


def list_read_paths(instruction: Instruction) -> list[str]:
    """Return the paths and patterns that it reads from the context, as they are written."""
    is_copy = instruction.keyword in ("COPY", "ADD") and not instruction.read_flags("from")
    paths = instruction.list_words()[:-1] if is_copy else []
    for mount in instruction.list_mounts():
        if mount["type"] == "bind" and "from" not in mount:
            paths.append(mount.get("source") or mount.get("src") or ".")
    return [path for path in paths if not path.startswith("<<") and not REMOTE_SOURCE.match(path)]


def needs_expansion(word: str) -> bool:
    return bool(set(word) & set("$\"'\\"))


def read_base(instruction: Instruction) -> str:
    return next(iter(WORD.findall(instruction.rest)), "")


def drop_needless_flags(instruction: Instruction) -> Instruction:
    return replace(instruction, flags=tuple(flag for flag in instruction.flags if not NEEDLESS_FLAG.fullmatch(flag)))


def parse_dockerfile(text: str, name: str, arguments: tuple[tuple[str, str], ...] = (), target: str = "") -> Dockerfile:
    """Raises InventoryError if the text has no stage, or none with the name `target`."""
    text = re.sub(r"\r+$", "", text, flags=re.MULTILINE)
    groups: list[list[Instruction]] = [[]]
    for instruction in split_instructions(text):
        if instruction.keyword == "FROM":
            groups.append([])
        elif len(groups) == 1 and instruction.keyword != "ARG":
            raise _make_error(name, instruction.line, "only ARG may come before the first FROM", "Begin with FROM IMAGE")
        groups[-1].append(instruction)
    stages = tuple(Stage(_read_stage_name(group[0], name), tuple(group)) for group in groups[1:])
    names = [stage.name for stage in stages]
    if not stages:
        raise _make_error(name, None, "it has no FROM", "Begin with FROM IMAGE")
    if target and target not in names:
        fix = suggest_option(target, [name for name in names if name]) if any(names) else "Delete target in the Compose file"
        raise _make_error(name, None, f"it has no stage {quote_value(target)}", fix)
    return Dockerfile(name, text, tuple(groups[0]), stages, names.index(target) if target else len(stages) - 1, arguments)


def _read_stage_name(instruction: Instruction, source: str) -> str:
    match WORD.findall(instruction.rest.lower()):
        case [_]:
            return ""
        case [_, "as", name]:
            return str(name)
    raise _make_error(source, instruction.line, "this FROM is not valid", "Use FROM IMAGE or FROM IMAGE AS NAME")


def _make_error(source: str, line: int | None, problem: str, fix: str) -> InventoryError:
    return InventoryError([Mistake(source, line, "", problem, fix)])
