"""Translates a Dockerfile into one of which Podman builds the image that Docker would.

Podman's cache key lacks the values of arguments, the text of here-documents and the content of mounts, and its arguments
have other scopes than BuildKit's (containers/buildah, imagebuildah/stage_executor.go; moby/buildkit,
frontend/dockerfile/dockerfile2llb/convert.go). The key does have each instruction's text, so that has to tell everything:

    ARG, ENV            an ENV with the values. As in BuildKit, the last one of a name counts, also in later stages
    RUN                 it mounts an absent secret, which is named after what the step reads
    WORKDIR             a COPY of nothing follows, or Podman would create the folder later, for another user
    VOLUME              left out, since Podman 4.3 discards what RUN writes there
    EXPOSE              left out, since Podman does not spell out ranges
    ONBUILD             left out; a base's triggers follow FROM as ordinary instructions

The image's settings for these then have to be replaced by those of the translation.
"""

from __future__ import annotations

import hashlib
import json
import posixpath
import re
from collections.abc import Iterator, Mapping
from copy import deepcopy
from dataclasses import dataclass, field
from typing import Any

from picluster.core.frozen import frozen_dataclass, replace
from picluster.services.build_source.dockerfile import REMOTE_SOURCE, SCRATCH, Resolver, drop_needless_flags, read_base
from picluster.services.build_source.ignore_rules import WILDCARD, PathPattern
from picluster.services.build_source.instructions import (
    EXPANSION,
    WORD,
    Instruction,
    expand_here_documents,
    expand_word,
    read_assignments,
    split_instructions,
)
from picluster.services.build_source.source import Entry, EntryKind, Source
from picluster.services.builds.protocol import DECOY, EMPTY_CONTEXT
from picluster.services.containers.inventory import expand_image_reference

DEFAULT_PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
PROXY_ARGUMENT = re.compile(r"(?:HTTPS?|FTP|NO|ALL)_PROXY", re.IGNORECASE)
"""These reach RUN without an ARG."""
EXPANDING = ("ADD", "COPY", "LABEL", "STOPSIGNAL", "USER", "WORKDIR")
MOUNT_ALIASES = {"src": "source", "dst": "target", "destination": "target", "readwrite": "rw", "readonly": "ro"}


@frozen_dataclass
class Base:
    name: str
    """Its name in the node's build cache, where it has neither volumes nor triggers."""
    number: str
    settings: Mapping[str, Any]
    """The member `config` of its original configuration."""


@frozen_dataclass
class Translation:
    text: str
    arguments: Mapping[str, str]
    settings: Mapping[str, object]
    origins: tuple[tuple[Instruction, ...], ...]
    """For each instruction of each stage of the text, the one that it was made from."""


@dataclass
class _State:
    """What BuildKit knows at one point of a stage."""

    environment: dict[str, str]
    variables: dict[str, str]
    """The environment and the arguments."""
    folder: str
    shell: list[str]
    ports: list[str]
    volumes: list[str]
    triggers: list[str]
    inputs: list[object] = field(default_factory=list)
    """Everything that the stage's files depend on."""


def translate_dockerfile(source: Source, platform: str, bases: Mapping[str, Base]) -> Translation:
    """`bases` are the images of `Dockerfile.list_base_images`. Raises InventoryError."""
    return _Translator(source, platform, bases).run()


class _Translator:
    def __init__(self, source: Source, platform: str, bases: Mapping[str, Base]) -> None:
        self._source = source
        self._file = source.dockerfile
        self._bases = {**bases, SCRATCH: Base(SCRATCH, "", {})}
        self._resolver = Resolver(self._file, platform)
        self._given = dict(self._file.arguments)
        self._arguments = {name: value for name, value in self._given.items() if PROXY_ARGUMENT.fullmatch(name)}
        self._undeclared: list[str] = []
        self._states: dict[int, _State] = {}
        self._mounted_stages: set[int] = set()
        self._number = 0

    @property
    def _state(self) -> _State:
        return self._states[self._number]

    def run(self) -> Translation:
        translated = {number: list(self._translate_stage(number)) for number in self._resolver.list_needed_stages()}
        stages = []
        for number, steps in translated.items():
            stages.append(steps)
            if number in self._mounted_stages:
                stages.append([(f"FROM stage{number} AS mounted-stage{number}", steps[0][1])])
        settings: dict[str, object] = {
            "Env": [f"{name}={value}" for name, value in self._state.environment.items()],
            "ExposedPorts": {port: {} for port in self._state.ports} or None,
            "Volumes": {path: {} for path in self._state.volumes} or None,
            "OnBuild": self._state.triggers or None,
        }
        text = "".join(f"{text}\n" for steps in stages for text, _ in steps)
        return Translation(text, self._arguments, settings, tuple(tuple(one for _, one in steps) for steps in stages))

    def _translate_stage(self, number: int) -> Iterator[tuple[str, Instruction]]:
        first, *instructions = self._file.stages[number].instructions
        self._number = number
        name, state = self._look_up(read_base(first))
        self._states[number] = deepcopy(replace(state, triggers=[]))
        yield f"FROM {name} AS stage{number}", first
        if hidden := {name: value for name, value in state.environment.items() if state.variables[name] != value}:
            text = self._set_variables(hidden)  # each stage begins with the image's variables
            yield from self._declare_variables(text, first)
        triggers = (replace(one, line=first.line) for one in split_instructions("\n".join(state.triggers)))
        for instruction in (*triggers, *instructions):
            with self._file.blame(instruction):
                text = self._translate(drop_needless_flags(instruction))
            self._state.inputs.append(text)
            yield from self._declare_variables(text, instruction)
            if instruction.keyword == "WORKDIR":
                yield f"COPY --from={EMPTY_CONTEXT} . /", instruction

    def _declare_variables(self, text: str, origin: Instruction) -> Iterator[tuple[str, Instruction]]:
        """Yield the step, after an ARG for each value that it gets by name."""
        while self._undeclared:
            yield f"ARG {self._undeclared.pop()}", origin
        if text:
            yield text, origin

    def _look_up(self, word: str) -> tuple[str, _State]:
        """Return Podman's name for a stage or an image, and the state at its end."""
        found = self._resolver.resolve(word, self._number)
        if isinstance(found, int):
            return f"stage{found}", self._states[found]
        base = self._bases.get(found if found == SCRATCH else expand_image_reference(found))
        if base is None:
            raise ValueError(f"a trigger needs the image {found}")
        environment = dict(entry.partition("=")[::2] for entry in base.settings.get("Env") or ())
        environment.setdefault("PATH", DEFAULT_PATH)
        ports, volumes, triggers = (list(base.settings.get(key) or ()) for key in ("ExposedPorts", "Volumes", "OnBuild"))
        folder = base.settings.get("WorkingDir") or "/"
        shell = base.settings.get("Shell") or ["/bin/sh", "-c"]
        return base.name, _State(environment, dict(environment), folder, shell, ports, volumes, triggers, [base.number])

    def _translate(self, instruction: Instruction) -> str:
        """Return nothing if Podman has nothing to do."""
        state = self._state
        match instruction.keyword:
            case "ARG":
                return self._set_variables(self._read_arguments(instruction))
            case "ENV":
                values = {self._expand(name): self._expand(value) for name, value in read_assignments(instruction.rest)}
                state.environment |= values
                return self._set_variables(values)
            case "EXPOSE" | "ONBUILD" | "VOLUME":
                self._record_setting(instruction)
                return ""
            case "SHELL":
                state.shell = instruction.list_words()
            case "CMD" | "ENTRYPOINT" if instruction.rest and instruction.read_list() is None:
                instruction = replace(instruction, rest=json.dumps([*state.shell, instruction.rest], ensure_ascii=False))
            case "WORKDIR":
                state.folder = posixpath.join(state.folder, self._expand(instruction.rest))
            case "RUN":
                instruction = self._translate_run(instruction)
            case "COPY" | "ADD":
                if (copy := self._translate_copy(instruction)) is None:
                    return ""
                instruction = copy
        if instruction.keyword in EXPANDING:
            instruction = replace(instruction, rest=self._replace_operators(instruction.rest))
        return instruction.format()

    def _record_setting(self, instruction: Instruction) -> None:
        if instruction.keyword == "ONBUILD":
            self._state.triggers.append("\n".join((instruction.rest, *instruction.here_documents)))
        elif instruction.keyword == "VOLUME":
            self._state.volumes += map(self._expand, instruction.list_words())
        else:
            self._state.ports += (port for word in self._expand(instruction.rest).split() for port in _list_ports(word))

    def _expand(self, word: str) -> str:
        return expand_word(word, self._state.variables)

    def _read_arguments(self, instruction: Instruction) -> dict[str, str]:
        values: dict[str, str] = {}
        for word in WORD.findall(instruction.rest):
            name, equals, default = word.partition("=")
            if name in self._given:
                values[name] = self._given[name]
            elif equals:
                values[name] = expand_word(default, self._state.variables | values)
            elif name in self._resolver.variables:
                values[name] = self._resolver.variables[name]
        return values

    def _set_variables(self, values: Mapping[str, str]) -> str:
        self._state.variables |= values
        return " ".join(("ENV", *(f"{name}={self._quote(value)}" for name, value in values.items()))) if values else ""

    def _quote(self, value: str) -> str:
        return f'"{self._pass_by_name(value)}"' if re.search(r"[\r\n]", value) else _quote_line(value)

    def _pass_by_name(self, value: str) -> str:
        """Return a variable for a value that cannot be written in place."""
        name = f"picluster_{_hash(value)}"
        self._arguments[name] = value
        self._undeclared.append(name)
        return f"${{{name}}}"

    def _replace_operators(self, text: str) -> str:
        """Podman 4.3 knows only `:-` and `:+`."""

        def replace_one(match: re.Match[str]) -> str:
            if match["quoted"] is not None:
                return '"{}"'.format("'".join(map(self._replace_operators, match["quoted"].split("'"))))
            return self._pass_by_name(self._expand(match[0])) if match["operator"] else match[0]

        return EXPANSION.sub(replace_one, text)

    def _translate_run(self, instruction: Instruction) -> Instruction:
        flags = [flag for flag in instruction.flags if not flag.startswith("--mount=")]
        inputs: list[object] = [*instruction.here_documents]
        for written in instruction.list_mounts():
            mount = {MOUNT_ALIASES.get(key, key): self._expand(value) for key, value in written.items()}
            if "from" in mount:
                mount["from"], state = self._look_up(written["from"])
                inputs.append(state.inputs)
                if isinstance(stage := self._resolver.resolve(written["from"], self._number), int):
                    # If the last step of a stage is cached, Podman 4.3 mounts the state before it.
                    self._mounted_stages.add(stage)
                    mount["from"] = f"mounted-stage{stage}"
            elif mount["type"] == "bind":
                inputs.append(self._hash_entries(mount.get("source", ".")))
            flags.append(_format_mount(mount, self._state.folder))
        if inputs:
            flags.append(f"--mount=type=secret,id=inputs-{_hash(inputs)}")
        return replace(instruction, flags=tuple(flags))

    def _translate_copy(self, instruction: Instruction) -> Instruction | None:
        """Return None if it has only patterns that match nothing, which Podman takes for a mistake."""
        sources = [self._expand(word) for word in instruction.list_words()[:-1]]
        flags = [flag for flag in instruction.flags if not flag.startswith(("--from=", "--exclude="))]
        for pattern in instruction.read_flags("exclude"):  # Docker's start at the source, and Podman's at the context
            flags += (f"--exclude={PathPattern(f'/{path}/{self._expand(pattern)}').text}" for path in sources)
        if stages := instruction.read_flags("from"):
            name, state = self._look_up(stages[0])
            flags.append(f"--from={name}")
            self._state.inputs.append(_hash(state.inputs))
        elif sources and all(WILDCARD.search(path) and not self._may_exist(path) for path in sources):
            return None
        else:
            self._state.inputs += map(self._hash_entries, sources)
        return expand_here_documents(replace(instruction, flags=tuple(flags)), self._state.variables)

    def _may_exist(self, path: str) -> bool:
        return bool(REMOTE_SOURCE.match(path) or self._select_entries(path))

    def _hash_entries(self, path: str) -> str:
        """What a URL gives may change at any time, so it counts as changed in each build."""
        if REMOTE_SOURCE.match(path):
            return self._source.digest
        return _hash([(one.path, one.mode, one.sha256, one.link) for one in self._select_entries(path)])

    def _select_entries(self, path: str) -> tuple[Entry, ...]:
        """Return what a path or a pattern may read. A symbolic link on the way may lead anywhere in the context."""
        pattern = PathPattern(f"/{path}")
        entries = self._source.entries
        links = (one.path for one in entries if one.kind is EntryKind.LINK)
        if pattern.text == "." or any(
            pattern.may_match_below(link) or (pattern.match(link) and not pattern.match(posixpath.dirname(link) or "/"))
            for link in links
        ):
            return entries
        return tuple(one for one in entries if pattern.match(one.path))


def _format_mount(mount: dict[str, str], folder: str) -> str:
    """Podman needs the type first and an absolute target, and each of its releases knows other spellings of a switch."""
    for switch, opposite in (("rw", "ro"), ("ro", "rw")):
        if mount.get(switch):
            mount[switch if mount.pop(switch).lower() == "true" else opposite] = ""
    if "target" in mount:
        mount["target"] = DECOY + posixpath.normpath(posixpath.join(folder, mount["target"]))
    if mount.get("required") == "":
        mount["required"] = "true"
    if mount.get("sharing") == "private":
        mount["sharing"] = "locked"
    options = ",".join(f"{key}={value}" if value else key for key, value in mount.items())
    return f'--mount="{options}"' if " " in options else f"--mount={options}"


def _list_ports(word: str) -> list[str]:
    if not (match := re.fullmatch(r"(?:.*:)?(\d{1,5})(?:-(\d{1,5}))?(?:/(tcp|udp|sctp)?)?", word.lower())):
        raise ValueError(f"{word} is not a port")
    return [f"{port}/{match[3] or 'tcp'}" for port in range(int(match[1]), int(match[2] or match[1]) + 1)]


def _quote_line(value: str) -> str:
    return '"{}"'.format(re.sub(r'["$\\]', r"\\\g<0>", value))


def _hash(value: object) -> str:
    return hashlib.sha256(json.dumps(value).encode()).hexdigest()[:24]
